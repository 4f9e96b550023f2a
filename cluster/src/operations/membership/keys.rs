//! Passes the keys that all control-plane nodes share to a new one. They are encrypted in a Secret, with a key that
//! only a control-plane token carries.

use crate::operations::objects::{self, RBAC};
use crate::state::State;
use crate::state::layout::Layout;
use crate::state::pki::keyring::Keyring;
use crate::state::pki::{SHARED_FILES as FILES, sealed};
use http::Method;
use keelson_client::Client;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::Path;

const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";

/// The keys, and the settings in which API servers must agree.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Shared {
    /// The content of each of `FILES`.
    keys: [String; FILES.len()],
    pub api_port: u16,
    pub apiserver_args: Vec<String>,
    /// The SHA-256 of each file that those flags name, by `FLAG=PATH`.
    digests: BTreeMap<String, String>,
    #[serde(default)]
    keyring: Keyring,
}

/// Returns the SHA-256 of the file that the flag makes the API server read, if there is one.
fn digest(arg: &str) -> Result<Option<String>> {
    match arg.split_once('=') {
        Some((flag, path)) if flag != "audit-log-path" && path.starts_with('/') && Path::new(path).is_file() => {
            let content = std::fs::read(path).context(|| format!("read {path}"))?;
            Ok(Some(hex::encode(Sha256::digest(content))))
        }
        _ => Ok(None),
    }
}

impl Shared {
    fn of(layout: &Layout, state: &State) -> Result<Shared> {
        crate::state::pki::check_to_share(layout, FILES.into_iter())?;
        let mut shared = Shared {
            api_port: state.api_port,
            apiserver_args: state.apiserver_args.clone(),
            keyring: Keyring::load(layout)?,
            ..Shared::default()
        };
        for (path, content) in FILES.map(|name| layout.pki().join(name)).iter().zip(&mut shared.keys) {
            *content = std::fs::read_to_string(path).context(|| format!("read {}", path.display()))?;
        }
        for arg in &state.apiserver_args {
            if let Some(digest) = digest(arg)? {
                shared.digests.insert(arg.clone(), digest);
            }
        }
        Ok(shared)
    }

    /// Reads and decrypts what was shared for this token.
    pub async fn fetch(client: &Client, token_id: &str, key: &str) -> Result<Shared> {
        let secret = client
            .json::<Value>(Method::GET, &format!("{SECRETS}/{}", name(token_id)), None)
            .await;
        let secret =
            secret.context(|| "read the masters' keys, which needs a token of `keelson token create --master`")?;
        sealed::open(secret["data"]["sealed"].as_str().unwrap_or_default(), key)
            .ok_or_else(|| Failure::new("the token's last part does not open the masters' keys: copy the whole line"))
    }

    /// Fails unless this machine has the same configuration files. Another encryption key would make Secrets
    /// unreadable.
    pub fn check_files(&self) -> Result<()> {
        for (arg, expected) in &self.digests {
            let problem = match digest(arg)? {
                Some(found) if found == *expected => continue,
                Some(_) => "differs",
                None => "is missing",
            };
            return Err(Failure::new(format!(
                "the API servers run with --{arg}, and that file {problem} here: copy it from a master"
            )));
        }
        Ok(())
    }

    /// Writes the keys into this machine's directory. A file with other content is kept beside its replacement.
    pub fn install(&self, layout: &Layout) -> Result<()> {
        for (path, content) in FILES.map(|name| layout.pki().join(name)).iter().zip(&self.keys) {
            if std::fs::read(path).is_ok_and(|old| old != content.as_bytes()) {
                crate::state::data::keep_damaged(path)?;
            }
            write_private(path, content.as_bytes())?;
        }
        self.keyring.save(layout)
    }
}

fn name(token_id: &str) -> String {
    format!("keelson-master-keys-{token_id}")
}

/// Encrypts this node's keys into a Secret for the bootstrap token with this id. Only that token may read the Secret,
/// which is deleted with it.
pub async fn share(admin: &Client, layout: &Layout, state: &State, token_id: &str, key: &str) -> Result<()> {
    let sealed = sealed::seal(&Shared::of(layout, state)?, key)?;
    let name = name(token_id);
    let owner = format!("bootstrap-token-{token_id}");
    let token = admin
        .json::<Value>(Method::GET, &format!("{SECRETS}/{owner}"), None)
        .await;
    let token = token.context(|| "read the token")?;
    let metadata = json!({
        "name": name,
        "ownerReferences": [{"apiVersion": "v1", "kind": "Secret", "name": owner, "uid": token["metadata"]["uid"]}],
    });
    let rule = json!({"apiGroups": [""], "resources": ["secrets"], "resourceNames": [name], "verbs": ["get"]});
    let binding = json!({
        "metadata": metadata,
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name},
        "subjects": [{"kind": "User", "name": format!("system:bootstrap:{token_id}")}],
    });
    let rbac = format!("{RBAC}/namespaces/kube-system");
    objects::set(
        admin,
        &format!("{rbac}/roles"),
        json!({"metadata": metadata, "rules": [rule]}),
    )
    .await?;
    objects::set(admin, &format!("{rbac}/rolebindings"), binding).await?;
    objects::set(
        admin,
        SECRETS,
        json!({"metadata": metadata, "data": {"sealed": sealed}}),
    )
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_key_opens_what_is_sealed() {
        let key = "1".repeat(64);
        let sealed = sealed::seal(&Shared::default(), &key).unwrap();
        assert!(sealed::open::<Shared>(&sealed, &key).is_some());
        for (sealed, key) in [
            (&*sealed, &*"0".repeat(64)),
            (&sealed, &key[2..]),
            (&sealed[4..], &key),
            ("", &key),
        ] {
            assert!(sealed::open::<Shared>(sealed, key).is_none(), "{sealed} {key}");
        }
    }
}
