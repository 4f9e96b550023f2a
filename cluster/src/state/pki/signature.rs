//! Signs what the control plane tells machines through the API, where many users may write.
//!
//! A signature is a JSON Web Signature by the cluster's CA. Every machine has that CA already, and replacing it revokes
//! its signatures. A signed text is never a certificate, because it does not begin as DER does.

use super::Pki;
use keelson_jwt::{Jwt, Signer};
use keelson_pki::Certificate;
use keelson_stdx::failure::{Context, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use sha2::{Digest, Sha256};

/// A type of value that the control plane signs.
pub trait Statement: Serialize + DeserializeOwned {
    /// It is signed with the value, so that a signature of one type is worthless for another.
    const PURPOSE: &'static str;
}

/// Returns the hash by which a statement refers to a longer text.
pub fn digest(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

/// Returns the statement with its signature. It fails on a machine that lacks the CA's key.
pub fn sign<S: Statement>(keys: &Pki, statement: &S) -> Result<String> {
    let signing = || format!("sign the {} with the cluster's CA", S::PURPOSE);
    let with_remedy = |error| format!("{error}: put the file back, or see `keelson status` for its repair");
    let key = keys.pair("ca").read().map_err(with_remedy).context(signing)?.key;
    let claims = json!({"purpose": S::PURPOSE, "statement": statement});
    let signer = Signer::Key(key.public().key_type.scheme(), &key);
    signer
        .sign(("typ", "keelson"), claims.to_string().as_bytes())
        .context(signing)
}

/// Returns the statement, if one of the CAs in `ca_pem` has signed it.
pub fn verify<S: Statement>(ca_pem: &[u8], signed: &str) -> Option<S> {
    let mut token = Jwt::parse(signed).filter(|token| token.claims["purpose"] == S::PURPOSE)?;
    let authorities = Certificate::all_from_pem(ca_pem).ok()?;
    let mut keys = authorities.iter().filter_map(|authority| authority.public_key.as_ref());
    if !keys.any(|key| token.is_signed_by(key)) {
        return None;
    }
    serde_json::from_value(token.claims["statement"].take()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::pki::tests::master;

    #[derive(Debug, PartialEq, Serialize, serde::Deserialize)]
    struct Greeting<const IS_POLITE: bool>(String);

    impl<const IS_POLITE: bool> Statement for Greeting<IS_POLITE> {
        const PURPOSE: &'static str = if IS_POLITE { "polite" } else { "plain" };
    }

    #[test]
    fn a_statement_holds_only_unchanged_for_its_purpose_and_in_its_cluster() {
        let [own, other] = [master(), master()];
        let [own_ca, other_ca] = [&own, &other].map(|(_, layout)| std::fs::read(Pki::of(layout).ca()).unwrap());
        let greeting = Greeting::<true>("hello".into());
        let signed = sign(&Pki::of(&own.1), &greeting).unwrap();
        assert_eq!(verify(&[&other_ca[..], &own_ca].concat(), &signed), Some(greeting));
        assert_eq!(verify::<Greeting<true>>(&other_ca, &signed), None);
        assert_eq!(verify::<Greeting<false>>(&own_ca, &signed), None);
        for (index, character) in signed.char_indices().step_by(7) {
            let mut changed = signed.clone();
            changed.replace_range(index..=index, if character == 'A' { "B" } else { "A" });
            assert_eq!(verify::<Greeting<true>>(&own_ca, &changed), None, "{changed}");
        }
    }
}
