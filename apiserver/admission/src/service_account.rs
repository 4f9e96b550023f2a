//! ServiceAccount: every pod runs as one, and finds its token, the cluster's CA and its namespace in a
//! projected volume (upstream: plugin/pkg/admission/serviceaccount).
use super::{Operation, Plugin, Request, mountable_secrets};
use keelson_auth::node::references;
use keelson_auth::tokens::WARN_ONLY_LIFETIME_SECONDS;

use keelson_kinds::objects::{Change, Objects};
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{child, items, set, text};
use rand::Rng;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const VOLUME_PREFIX: &str = "kube-api-access-";
const MIRROR_ANNOTATION: &str = "kubernetes.io/config.mirror";
/// How long a pod in a namespace just made waits for its default account.
const DEFAULT_ACCOUNT_WAIT: Duration = Duration::from_secs(2);

pub struct ServiceAccount {
    objects: Arc<dyn Objects>,
}

impl ServiceAccount {
    pub fn new(objects: Arc<dyn Objects>) -> Self {
        ServiceAccount { objects }
    }

    async fn account_of(&self, r: &Request<'_>, pod: &Value) -> Result<Arc<Value>, ApiError> {
        let (namespace, name) = (r.namespace, text(&pod["spec"]["serviceAccountName"]));
        self.account(namespace, name).await?.ok_or_else(|| {
            let why = format!("error looking up service account {namespace}/{name}: serviceaccount {name:?} not found");
            r.forbidden(pod, &why)
        })
    }

    async fn check_secrets(&self, r: &Request<'_>, pod: &Value) -> Result<(), ApiError> {
        let references = mountable_secrets::references(&pod["spec"], r.subresource == "ephemeralcontainers");
        if references.is_empty() {
            return Ok(());
        }
        let account = self.account_of(r, pod).await?;
        let refusal = mountable_secrets::refusal(&account, &references);
        refusal.map_or(Ok(()), |why| Err(r.forbidden(pod, &why)))
    }

    async fn account(&self, namespace: &str, name: &str) -> Result<Option<Arc<Value>>, ApiError> {
        let resource = keelson_kinds::require("", "v1", "serviceaccounts")?;
        let found = self.objects.get_known(resource, namespace, name).await?;
        if found.is_some() || name != "default" {
            return Ok(found);
        }
        // The controller that makes it may be a moment behind: its watch tells when it is there.
        let mut changes = self.objects.watch(resource).await?;
        let wanted = |o: &Value| text(&o["metadata"]["namespace"]) == namespace && text(&o["metadata"]["name"]) == name;
        let wait = async {
            while let Some(c) = changes.recv().await {
                let candidates = match c {
                    Change::Reset(list) => list,
                    Change::Put(o) => vec![o],
                    Change::Deleted(_) => continue,
                };
                if let Some(o) = candidates.into_iter().find(&wanted) {
                    return Some(Arc::new(o));
                }
            }
            None
        };
        Ok(tokio::time::timeout(DEFAULT_ACCOUNT_WAIT, wait).await.ok().flatten())
    }
}

fn is_mirror(pod: &Value) -> bool {
    pod["metadata"]["annotations"][MIRROR_ANNOTATION].is_string()
}

#[async_trait::async_trait]
impl Plugin for ServiceAccount {
    fn name(&self) -> &'static str {
        "ServiceAccount"
    }

    async fn mutate(&self, r: &Request<'_>, pod: &mut Value) -> Result<(), ApiError> {
        if !r.is("", "pods", "") || r.operation != Operation::Create {
            return Ok(());
        }
        if is_mirror(pod) {
            return self.validate(r, pod).await;
        }
        if text(&pod["spec"]["serviceAccountName"]).is_empty() {
            let name = match text(&pod["spec"]["serviceAccount"]) {
                "" => "default",
                older => older,
            };
            set(pod, "spec", "serviceAccountName", name.to_owned().into());
        }
        let name = text(&pod["spec"]["serviceAccountName"]).to_owned();
        // The deprecated field mirrors the one in use.
        set(pod, "spec", "serviceAccount", name.as_str().into());
        let account = self.account_of(r, pod).await?;
        let automount = pod["spec"]["automountServiceAccountToken"]
            .as_bool()
            .or_else(|| account["automountServiceAccountToken"].as_bool())
            .unwrap_or(true);
        if automount {
            mount_token(pod);
        }
        if items(&pod["spec"]["imagePullSecrets"]).is_empty() && !items(&account["imagePullSecrets"]).is_empty() {
            set(pod, "spec", "imagePullSecrets", account["imagePullSecrets"].clone());
        }
        Ok(())
    }

    async fn validate(&self, r: &Request<'_>, pod: &Value) -> Result<(), ApiError> {
        if r.is("", "pods", "ephemeralcontainers") {
            return self.check_secrets(r, pod).await;
        }
        if !r.is("", "pods", "") || r.operation != Operation::Create {
            return Ok(());
        }
        let account = text(&pod["spec"]["serviceAccountName"]);
        if !is_mirror(pod) {
            if account.is_empty() {
                let name = text(&pod["metadata"]["name"]);
                let why = format!("no service account specified for pod {}/{name}", r.namespace);
                return Err(r.forbidden(pod, &why));
            }
            return self.check_secrets(r, pod).await;
        }
        if !account.is_empty() {
            return Err(r.forbidden(pod, "a mirror pod may not reference service accounts"));
        }
        if references::of_pod(pod)
            .iter()
            .any(|(kind, _)| *kind == references::Kind::Secret)
        {
            return Err(r.forbidden(pod, "a mirror pod may not reference secrets"));
        }
        let projects_token = |v: &Value| {
            items(&v["projected"]["sources"])
                .iter()
                .any(|s| s["serviceAccountToken"].is_object())
        };
        if items(&pod["spec"]["volumes"]).iter().any(projects_token) {
            let why = "a mirror pod may not use ServiceAccountToken volume projections";
            return Err(r.forbidden(pod, why));
        }
        Ok(())
    }
}

/// Five characters without vowels and look-alikes, as upstream's name generator.
pub fn random_suffix() -> String {
    const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
    let mut rng = rand::rng();
    let one = |_| {
        char::from(
            ALPHABET
                .get(rng.random_range(0..ALPHABET.len()))
                .copied()
                .unwrap_or(b'x'),
        )
    };
    (0..5).map(one).collect()
}

const VOLUME_NAME_BYTES_MAX: usize = 63;

fn mount_token(pod: &mut Value) {
    let existing = items(&pod["spec"]["volumes"])
        .iter()
        .map(|v| text(&v["name"]))
        // A longer name is refused later, and would be copied for each container.
        .find(|n| n.starts_with(VOLUME_PREFIX) && n.len() <= VOLUME_NAME_BYTES_MAX)
        .map(str::to_owned);
    let has_volume = existing.is_some();
    let name = existing.unwrap_or_else(|| format!("{VOLUME_PREFIX}{}", random_suffix()));
    let mut needed = false;
    for list in ["initContainers", "containers"] {
        let Some(containers) = pod
            .get_mut("spec")
            .and_then(|s| s.get_mut(list))
            .and_then(Value::as_array_mut)
        else {
            continue;
        };
        for c in containers {
            if items(&c["volumeMounts"])
                .iter()
                .any(|m| text(&m["mountPath"]) == MOUNT_PATH)
            {
                continue;
            }
            let mut mounts = items(&c["volumeMounts"]).to_vec();
            mounts.push(json!({"name": name, "readOnly": true, "mountPath": MOUNT_PATH}));
            if let Some(c) = c.as_object_mut() {
                c.insert("volumeMounts".into(), mounts.into());
                needed = true;
            }
        }
    }
    if has_volume || !needed {
        return;
    }
    let volume = json!({"name": name, "projected": {"defaultMode": 0o644, "sources": [
        {"serviceAccountToken": {"expirationSeconds": WARN_ONLY_LIFETIME_SECONDS, "path": "token"}},
        {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
        {"downwardAPI": {"items": [
            {"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}}]}},
    ]}});
    let mut volumes = items(&pod["spec"]["volumes"]).to_vec();
    volumes.push(volume);
    if let Some(spec) = child(pod, "spec") {
        spec.insert("volumes".into(), volumes.into());
    }
}
