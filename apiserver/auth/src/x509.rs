//! Users of client certificates: the common name is the user, each organization a group
//! (upstream: apiserver/pkg/authentication/request/x509).
use keelson_api_common::UserInfo;
use keelson_pki::{Attribute, Certificate};
use sha2::{Digest, Sha256};

/// The attribute of a subject that Kubernetes has registered for the UID.
const UID_OID: &str = "1.3.6.1.4.1.57683.2";

/// The user of a verified certificate. `None` if it names nobody.
pub fn user_of(certificate: &Certificate) -> Option<UserInfo> {
    let subject = &certificate.subject;
    let uid = match subject.by_oid(UID_OID)[..] {
        [] => "",
        [uid] if !uid.is_empty() => uid,
        _ => return None,
    };
    let id = format!("X509SHA256={}", hex::encode(Sha256::digest(&certificate.der)));
    let user = UserInfo {
        name: subject.common_name().to_owned(),
        uid: uid.to_owned(),
        groups: subject
            .values(Attribute::Organization)
            .into_iter()
            .map(str::to_owned)
            .collect(),
        extra: [("authentication.kubernetes.io/credential-id".into(), vec![id])].into(),
        impersonating_node: None,
    };
    Some(user).filter(|user| !user.name.is_empty())
}
