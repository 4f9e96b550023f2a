//! Logins of registries, from a pod's imagePullSecrets (upstream: pkg/credentialprovider).
use crate::agent::Agent;
use crate::objects::{Object, ObjectKey, Source};
use crate::pod::PodExt;
use base64::Engine;
use k8s_openapi::api::core::v1::{Pod, Secret};
use keelson_proto::cri as pb;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// Both names of the registry that images without one come from; a login for one is a login for the other.
const DOCKER_HUB: [&str; 2] = ["docker.io", "index.docker.io"];
/// Tried one after another.
const LOGINS_MAX: usize = 16;

/// One login, and the secret that it is from.
#[derive(Clone, Debug, Default)]
pub struct Login {
    pub auth: pb::AuthConfig,
    pub secret_uid: String,
    pub secret_namespace: String,
    pub secret_name: String,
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

#[derive(Deserialize, Default)]
struct Entry {
    #[serde(default)]
    username: String,
    #[serde(default)]
    password: String,
    #[serde(default)]
    auth: String,
    #[serde(default)]
    identitytoken: String,
}

#[derive(Deserialize, Default)]
struct DockerConfig {
    #[serde(default)]
    auths: BTreeMap<String, Entry>,
}

/// The pod's logins that fit the image, in the order in which to try them.
pub async fn logins(agent: &Agent, pod: &Pod, image: &str) -> Vec<Login> {
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    for reference in pod.spec().image_pull_secrets.iter().flatten() {
        if !seen.insert(&reference.name) {
            continue;
        }
        let key = ObjectKey::new(Source::Secret, pod.namespace(), &reference.name);
        match agent.objects.get(&key).await {
            Ok(Some(Object::Secret(secret))) => {
                let fitting = entries(&secret)
                    .into_iter()
                    .filter(|(registry, _)| fits(registry, image));
                found.extend(fitting.map(|(registry, entry)| (registry, login(&secret, entry))));
                // The most specific path first.
                found.sort_by_key(|(registry, _)| std::cmp::Reverse(registry.len()));
                found.truncate(LOGINS_MAX);
            }
            Ok(_) => agent.warning(
                pod,
                None,
                "FailedToRetrieveImagePullSecret",
                format!(
                    "Unable to retrieve some image pull secrets ({}); attempting to pull the image may not succeed.",
                    reference.name
                ),
            ),
            Err(e) => tracing::warn!(secret = reference.name, error = %e, "read an image pull secret"),
        }
    }
    found.into_iter().map(|(_, l)| l).collect()
}

fn entries(secret: &Secret) -> BTreeMap<String, Entry> {
    let get = |key: &str| secret.data.as_ref().and_then(|d| d.get(key)).map(|b| b.0.as_slice());
    match (get(".dockerconfigjson"), get(".dockercfg")) {
        (Some(json), _) => serde_json::from_slice::<DockerConfig>(json).unwrap_or_default().auths,
        (None, Some(json)) => serde_json::from_slice(json).unwrap_or_default(),
        (None, None) => BTreeMap::new(),
    }
}

fn login(secret: &Secret, entry: Entry) -> Login {
    let decoded = base64::engine::general_purpose::STANDARD
        .decode(entry.auth.trim())
        .unwrap_or_default();
    let decoded = String::from_utf8(decoded).unwrap_or_default();
    let (user, password) = decoded.split_once(':').unwrap_or_default();
    let or = |own: String, other: &str| if own.is_empty() { other.to_owned() } else { own };
    let of = |field: &Option<String>| field.clone().unwrap_or_default();
    Login {
        auth: pb::AuthConfig {
            username: or(entry.username, user),
            password: or(entry.password, password),
            identity_token: entry.identitytoken,
            ..Default::default()
        },
        secret_uid: of(&secret.metadata.uid),
        secret_namespace: of(&secret.metadata.namespace),
        secret_name: of(&secret.metadata.name),
    }
}

/// Host and path; an image without a host is one of Docker Hub's.
fn split(image: &str) -> (&str, &str) {
    match image.split_once('/') {
        Some((host, path)) if DOCKER_HUB.contains(&host) => (DOCKER_HUB[0], path),
        Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => (host, path),
        _ => (DOCKER_HUB[0], image),
    }
}

/// `registry` is a key of the secret: a host, perhaps with a path, perhaps as a URL of the registry's API.
fn fits(registry: &str, image: &str) -> bool {
    let bare = registry.trim_start_matches("https://").trim_start_matches("http://");
    let (pattern, path) = bare.split_once('/').unwrap_or((bare, ""));
    let path = match path.split_once('/').unwrap_or((path, "")) {
        ("v1" | "v2", rest) => rest,
        _ => path,
    };
    let (host, image_path) = split(image);
    let hub = host == DOCKER_HUB[0] && DOCKER_HUB.contains(&pattern);
    (hub || host_fits(pattern, host)) && image_path.starts_with(path.trim_end_matches('/'))
}

/// Each part of a host's name is a pattern of its own: `*.dkr.ecr.*.amazonaws.com`, `reg*.example.com`.
fn host_fits(pattern: &str, host: &str) -> bool {
    let (pattern, pattern_port) = pattern.split_once(':').unwrap_or((pattern, ""));
    let (host, port) = host.split_once(':').unwrap_or((host, ""));
    let (patterns, parts): (Vec<_>, Vec<_>) = (pattern.split('.').collect(), host.split('.').collect());
    let fit = |(p, part): (&&str, &&str)| glob(p.as_bytes(), part.as_bytes());
    pattern_port == port && patterns.len() == parts.len() && patterns.iter().zip(&parts).all(fit)
}

/// `*` is any text, `?` any character.
fn glob(pattern: &[u8], text: &[u8]) -> bool {
    let (mut p, mut t) = (0, 0);
    // The last star, and how far its text reaches: at a mismatch it takes one more.
    let mut star: Option<(usize, usize)> = None;
    while let Some(c) = text.get(t) {
        match pattern.get(p) {
            Some(b'*') => {
                star = Some((p, t));
                p += 1;
            }
            Some(own) if *own == b'?' || own == c => (p, t) = (p + 1, t + 1),
            _ => {
                let Some((at, end)) = star else { return false };
                star = Some((at, end + 1));
                (p, t) = (at + 1, end + 1);
            }
        }
    }
    pattern.iter().skip(p).all(|c| *c == b'*')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn which_login_fits() {
        for (registry, image) in [
            ("https://index.docker.io/v1/", "busybox"),
            ("https://index.docker.io/v1/", "docker.io/org/private:1"),
            ("docker.io", "index.docker.io/org/private:1"),
            ("ghcr.io", "ghcr.io/a/b:1"),
            ("ghcr.io/a", "ghcr.io/a/b:1"),
            ("https://ghcr.io/v2/", "ghcr.io/a/b:1"),
            ("*.azurecr.io", "x.azurecr.io/a"),
            ("*.dkr.ecr.*.amazonaws.com", "123.dkr.ecr.eu-west-1.amazonaws.com/a"),
            ("reg*.example.com", "registry.example.com/a"),
            ("localhost:5000", "localhost:5000/a"),
            ("*.io", "busybox"),
            ("a*b*c.io", "abxbbc.io/x"),
        ] {
            assert!(fits(registry, image), "{registry} {image}");
        }
        for (registry, image) in [
            ("ghcr.io/other", "ghcr.io/a/b"),
            ("ghcr.io", "busybox"),
            ("a*b*c.io", "abxbb.io/x"),
            ("*.azurecr.io", "a.b.azurecr.io/x"),
            ("localhost:5000", "localhost:5001/a"),
            ("localhost", "localhost:5000/a"),
        ] {
            assert!(!fits(registry, image), "{registry} {image}");
        }
    }
}
