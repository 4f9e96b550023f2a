//! The Lease in `kube-system` by which each API server shows that it runs.
use crate::registry::Registry;
use jiff::{SignedDuration, Timestamp};
use keelson_api_common::DeleteOptions;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use keelson_machinery::{meta, time};
use serde_json::json;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;

const NAMESPACE: &str = "kube-system";
const COMPONENT_LABEL: &str = "apiserver.kubernetes.io/identity";
const COMPONENT: &str = "kube-apiserver";
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
const LEASE_SECONDS: i64 = 3600;

/// The Lease of this server.
pub struct IdentityLease {
    registry: Arc<Registry>,
    hostname: String,
    name: String,
    /// It differs after each start.
    holder: String,
}

/// Returns the name that upstream's server has on this machine, so that either takes over the other's Lease.
fn lease_name(hostname: &str) -> String {
    let mut hash = Sha256::new();
    for part in [hostname, COMPONENT] {
        hash.update((part.len() as u16).to_be_bytes());
        hash.update(part);
    }
    format!(
        "apiserver-{}",
        data_encoding::BASE32_NOPAD
            .encode(&hash.finalize()[..16])
            .to_lowercase()
    )
}

impl IdentityLease {
    /// Writes the Lease for the first time. The server serves without it too, so a failure is only logged.
    pub async fn acquire(registry: Arc<Registry>) -> Self {
        let hostname = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let name = lease_name(&hostname);
        let holder = format!("{name}_{}", uuid::Uuid::new_v4());
        let lease = IdentityLease {
            registry,
            hostname,
            name,
            holder,
        };
        if let Err(error) = lease.renew().await {
            tracing::warn!(%error, "cannot write the API server's Lease");
        }
        lease
    }

    /// Renews the Lease, and removes those that other servers have left behind.
    pub async fn run(self) {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            // Servers on one machine share a Lease, and a datastore that takes no writes is reported elsewhere.
            if let Err(error) = self.renew().await {
                tracing::debug!(%error, "cannot renew the API server's Lease");
            }
        }
    }

    async fn renew(&self) -> Result<(), ApiError> {
        let kind = keelson_kinds::require("coordination.k8s.io", "v1", "leases")?;
        let objects = self.registry.objects();
        let now = Timestamp::now();
        let leases = objects.list(kind, NAMESPACE).await?;
        let spec = json!({"holderIdentity": self.holder, "leaseDurationSeconds": LEASE_SECONDS, "renewTime": time::format_micro(now)});
        if let Some(mut own) = leases.iter().find(|lease| meta::name(lease) == self.name).cloned() {
            own["spec"] = spec;
            objects.update(kind, NAMESPACE, &self.name, own).await?;
        } else {
            let labels = json!({COMPONENT_LABEL: COMPONENT, "kubernetes.io/hostname": self.hostname});
            let metadata = json!({"name": self.name, "labels": labels});
            let own = json!({"apiVersion": kind.api_version(), "kind": "Lease", "metadata": metadata, "spec": spec});
            objects.create(kind, NAMESPACE, own).await?;
        }
        for lease in leases
            .iter()
            .filter(|lease| lease["metadata"]["labels"][COMPONENT_LABEL] == COMPONENT)
        {
            let renewed_at = text(&lease["spec"]["renewTime"]).parse().unwrap_or_default();
            let duration = SignedDuration::from_secs(lease["spec"]["leaseDurationSeconds"].as_i64().unwrap_or(0));
            if meta::name(lease) != self.name && now.duration_since(renewed_at) > duration {
                let options = DeleteOptions {
                    resource_version: Some(text(&lease["metadata"]["resourceVersion"]).into()),
                    ..DeleteOptions::default()
                };
                self.registry
                    .delete(&Registry::internal(kind, NAMESPACE, meta::name(lease)), &options)
                    .await?;
            }
        }
        Ok(())
    }
}
