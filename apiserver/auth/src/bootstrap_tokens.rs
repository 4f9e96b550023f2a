//! Tokens with which new nodes join: Secrets in `kube-system`
//! (upstream: plugin/pkg/auth/authenticator/token/bootstrap).
use keelson_api_common::UserInfo;

use base64::Engine;
use keelson_kinds::objects::Objects;
use keelson_machinery::{meta, status::ApiError};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::sync::Arc;

const GROUP: &str = "system:bootstrappers";
const ID_LEN: usize = 6;
const SECRET_LEN: usize = 16;

/// `abcdef.0123456789abcdef`: id and secret.
fn parse(token: &str) -> Option<(&str, &str)> {
    let (id, secret) = token.split_once('.')?;
    let plain = |s: &str| s.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
    (id.len() == ID_LEN && secret.len() == SECRET_LEN && plain(id) && plain(secret)).then_some((id, secret))
}

/// The user of a bootstrap token; `None` where the token is none, or is not good now.
pub async fn user(objects: &Arc<dyn Objects>, token: &str) -> Result<Option<UserInfo>, ApiError> {
    let Some((id, secret)) = parse(token) else {
        return Ok(None);
    };
    let row = keelson_kinds::require("", "v1", "secrets")?;
    let found = objects
        .get(row, "kube-system", &format!("bootstrap-token-{id}"))
        .await?;
    Ok(found.and_then(|s| of_secret(&s, id, secret)))
}

fn of_secret(stored: &Value, id: &str, secret: &str) -> Option<UserInfo> {
    let data = |key: &str| -> String {
        let value = stored["data"][key].as_str().unwrap_or_default();
        let bytes = base64::engine::general_purpose::STANDARD
            .decode(value)
            .unwrap_or_default();
        String::from_utf8(bytes).unwrap_or_default()
    };
    // Digests: how long the comparison takes tells nothing about the secret.
    let same = Sha256::digest(data("token-secret")) == Sha256::digest(secret);
    let expires = data("expiration");
    let expired = !expires.is_empty()
        && keelson_machinery::time::parse_deadline(&expires).map_or(true, |at| at <= jiff::Timestamp::now());
    let good = same
        && !expired
        && stored["type"] == "bootstrap.kubernetes.io/token"
        && meta::deletion_timestamp(stored).is_none()
        && data("token-id") == id
        && data("usage-bootstrap-authentication") == "true";
    if !good {
        return None;
    }
    let mut groups = vec![GROUP.to_owned()];
    let extra = data("auth-extra-groups");
    for group in extra.split(',').filter(|g| !g.is_empty()) {
        // One that is not below the token's own group makes the token worthless.
        let name = group.strip_prefix(GROUP)?.strip_prefix(':')?;
        let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b':' | b'-');
        let ends = name.bytes().last().is_some_and(|b| b.is_ascii_alphanumeric());
        if !ends || !name.bytes().all(plain) {
            return None;
        }
        groups.push(group.to_owned());
    }
    groups.sort();
    groups.dedup();
    Some(UserInfo {
        name: format!("system:bootstrap:{id}"),
        groups,
        ..UserInfo::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_kinds::objects::memory::Memory;
    use serde_json::json;

    #[tokio::test]
    async fn a_secret_lets_a_node_join_until_it_expires() {
        let memory = Arc::new(Memory::default());
        let put = |field: &str, value: &str| {
            let b64 = |s: &str| base64::engine::general_purpose::STANDARD.encode(s);
            let mut data = json!({"token-id": b64("abcdef"), "token-secret": b64("0123456789abcdef"),
                "usage-bootstrap-authentication": b64("true"),
                "auth-extra-groups": b64("system:bootstrappers:kubeadm:default-node-token")});
            if !field.is_empty() {
                data[field] = b64(value).into();
            }
            memory.put(
                "",
                "secrets",
                json!({"metadata": {"name": "bootstrap-token-abcdef", "namespace": "kube-system"},
                    "type": "bootstrap.kubernetes.io/token", "data": data}),
            );
        };
        let objects: Arc<dyn Objects> = memory.clone();
        let good = "abcdef.0123456789abcdef";
        assert_eq!(user(&objects, good).await.unwrap(), None);
        put("", "");
        let u = user(&objects, good).await.unwrap().unwrap();
        assert_eq!(u.name, "system:bootstrap:abcdef");
        assert_eq!(u.groups, [GROUP, "system:bootstrappers:kubeadm:default-node-token"]);
        assert_eq!(user(&objects, "abcdef.0123456789abcdee").await.unwrap(), None);
        for (field, value) in [
            ("expiration", "2020-01-01T00:00:00Z"),
            ("usage-bootstrap-authentication", "false"),
            ("auth-extra-groups", "system:masters"),
        ] {
            put(field, value);
            assert_eq!(user(&objects, good).await.unwrap(), None, "{field}");
        }
        put("expiration", "2120-01-01T00:00:00Z");
        assert!(user(&objects, good).await.unwrap().is_some());
    }
}
