//! Logins of registries: from a pod's imagePullSecrets, the node's own files and credential providers, in this order
//! (upstream: pkg/credentialprovider).
mod docker_config;
mod pattern;
mod provider;
mod provider_config;

pub use docker_config::docker_config_files;
pub use provider::Provider;
pub use provider_config::CredentialProvider;

use crate::agent::Agent;
use crate::objects::{Object, ObjectKey, Source};
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_proto::cri as pb;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The logins that are tried of a pod's secrets, of the node, and of each provider.
const LOGINS_MAX: usize = 16;

/// Logins, each with the pattern of its images.
type Keyring = Vec<(String, pb::AuthConfig)>;

/// One Secret or ServiceAccount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectId {
    uid: String,
    namespace: String,
    name: String,
}

impl From<&ObjectMeta> for ObjectId {
    fn from(meta: &ObjectMeta) -> Self {
        let [uid, namespace, name] = [&meta.uid, &meta.namespace, &meta.name].map(|f| f.clone().unwrap_or_default());
        ObjectId { uid, namespace, name }
    }
}

/// Whose a login is. It decides which pods may use the images that it has pulled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    Node,
    Secret(ObjectId),
    ServiceAccount(ObjectId),
}

/// One login.
#[derive(Clone, Debug)]
pub struct Login {
    pub auth: pb::AuthConfig,
    pub owner: Owner,
}

impl Login {
    /// The same for the same login, whatever secret it is from.
    pub fn hash(&self) -> String {
        let mut h = Sha256::new();
        for part in [&self.auth.username, &self.auth.password, &self.auth.identity_token] {
            h.update(part.len().to_le_bytes());
            h.update(part.as_bytes());
        }
        hex::encode(h.finalize())
    }
}

/// Returns the pod's pull secrets, and the names of those that are missing.
async fn pull_secrets<'a>(agent: &Agent, pod: &'a Pod) -> (Vec<Arc<Secret>>, Vec<&'a str>) {
    // Charts write `- name: ""` when no secret is configured.
    let (mut found, mut missing, mut seen) = (Vec::new(), Vec::new(), BTreeSet::from([""]));
    for reference in pod.spec().image_pull_secrets.iter().flatten() {
        if seen.insert(&reference.name) {
            match agent
                .objects
                .get(&ObjectKey::new(Source::Secret, pod.namespace(), &reference.name))
                .await
            {
                Ok(Some(Object::Secret(secret))) => found.push(secret),
                _ => missing.push(&*reference.name),
            }
        }
    }
    (found, missing)
}

/// Records an Event if some of the pod's pull secrets are missing, which may explain a failed pull.
pub async fn report_missing_secrets(agent: &Agent, pod: &Pod) {
    let (_, missing) = pull_secrets(agent, pod).await;
    if !missing.is_empty() {
        report(agent, pod, &missing.join(", "));
    }
}

fn report(agent: &Agent, pod: &Pod, which: &str) {
    let message =
        format!("Unable to retrieve some image pull secrets ({which}); attempting to pull the image may not succeed.");
    agent.warning(pod, None, "FailedToRetrieveImagePullSecret", message);
}

/// The logins that the pod has for a repository, in the order in which to try them.
pub async fn logins(agent: &Agent, pod: &Pod, repository: &str) -> Vec<Login> {
    let mut found = Vec::new();
    let (secrets, _) = pull_secrets(agent, pod).await;
    for secret in secrets {
        let id = ObjectId::from(&secret.metadata);
        match keyring_of(&secret) {
            Ok(keyring) => found = select(found, keyring, &Owner::Secret(id), repository),
            Err(why) => report(agent, pod, &format!("{}: {why}", id.name)),
        }
    }
    let of_node = docker_config::read_first(&agent.options.root_dir, &agent.options.docker_config_files);
    found.extend(select(Vec::new(), of_node, &Owner::Node, repository));
    for provider in &agent.credential_providers {
        if let Some((keyring, owner)) = Box::pin(provider.provide(agent, pod, repository)).await {
            found.extend(select(Vec::new(), keyring, &owner, repository));
        }
    }
    found.into_iter().map(|(_, login)| login).collect()
}

/// The logins of a pull secret. Its type decides which key holds them, and other types hold none.
fn keyring_of(secret: &Secret) -> Result<Keyring, String> {
    let mut why = "it has no key .dockerconfigjson".to_owned();
    for (key, kind, is_legacy) in [
        (".dockerconfigjson", "kubernetes.io/dockerconfigjson", false),
        (".dockercfg", "kubernetes.io/dockercfg", true),
    ] {
        let Some(file) = secret.data.as_ref().and_then(|data| data.get(key)) else {
            continue;
        };
        if secret.type_.as_deref().is_none_or(|own| own == kind) {
            return docker_config::parse(&file.0, is_legacy);
        }
        why = format!("its type is not {kind}");
    }
    Err(why)
}

/// Adds the matching logins of `keyring` to `found`, and keeps the most specific ones.
fn select(mut found: Vec<(String, Login)>, keyring: Keyring, owner: &Owner, repository: &str) -> Vec<(String, Login)> {
    for (key, auth) in keyring.into_iter().filter(|(key, _)| pattern::matches(key, repository)) {
        found.push((
            key,
            Login {
                auth,
                owner: owner.clone(),
            },
        ));
    }
    found.sort_by(|(a, _), (b, _)| pattern::split(b).cmp(&pattern::split(a)));
    found.truncate(LOGINS_MAX);
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::ByteString;

    #[test]
    fn the_type_of_a_secret_decides_which_key_counts() {
        let new = (".dockerconfigjson", r#"{"auths": {"new": {"username": "u"}}}"#);
        let old = (".dockercfg", r#"{"old": {"username": "u"}}"#);
        for (kind, files, expected) in [
            ("kubernetes.io/dockerconfigjson", &[new, old][..], "new"),
            ("kubernetes.io/dockercfg", &[new, old], "old"),
            ("Opaque", &[new], "its type is not kubernetes.io/dockerconfigjson"),
            ("Opaque", &[old], "its type is not kubernetes.io/dockercfg"),
            ("Opaque", &[], "it has no key .dockerconfigjson"),
        ] {
            let data = files
                .iter()
                .map(|&(key, text)| (key.to_owned(), ByteString(text.into())));
            let secret = Secret {
                type_: Some(kind.into()),
                data: Some(data.collect()),
                ..Default::default()
            };
            let outcome = keyring_of(&secret).map_or_else(|why| why, |keyring| keyring[0].0.clone());
            assert_eq!(outcome, expected, "{kind}");
        }
    }
}
