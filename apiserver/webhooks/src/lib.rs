//! The servers that the API server calls.
//!
//! An [`Endpoint`] is a webhook that an object names by a `clientConfig`: one of admission or of conversion. A
//! [`client::WebhookClient`] is one that the operator names: of authentication, authorization or audit, or an OpenID
//! provider.
//!
//! Invariants: no lock is held during a call, every call has a deadline, and responses are bounded in size.
pub mod client;
mod credentials;
mod egress;
mod endpoint;

pub use credentials::Credentials;
pub use egress::{EgressNetwork, EgressSelector};
pub use endpoint::Endpoint;

use keelson_machinery::tree::{items, text};
use serde_json::Value;
use std::sync::Arc;

/// What `spec.service` names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    pub namespace: String,
    pub name: String,
    pub port: u16,
}

/// An address or a name, and a port.
pub type Place = (String, u16);

impl Reference {
    /// From the field `service` of a `clientConfig` or an APIService.
    pub fn read(service: &Value) -> Self {
        let port = service["port"].as_u64().and_then(|p| u16::try_from(p).ok());
        Reference {
            namespace: text(&service["namespace"]).to_owned(),
            name: text(&service["name"]).to_owned(),
            port: port.unwrap_or(443),
        }
    }

    /// What the server's certificate has to be for.
    pub fn host(&self) -> String {
        format!("{}.{}.svc", self.name, self.namespace)
    }
}

/// Finds where a Service can be called now.
#[async_trait::async_trait]
pub trait Resolver: Send + Sync {
    async fn resolve(&self, service: &Reference) -> Result<Vec<Place>, String>;
}

/// What all webhooks of a server share.
#[derive(Clone)]
pub struct Dialer {
    pub resolver: Arc<dyn Resolver>,
    pub egress: EgressSelector,
    pub metrics: keelson_metrics::Registry,
}

/// The first of a webhook's review versions that this server speaks.
pub fn review_version(offered: &Value) -> Option<&'static str> {
    items(offered)
        .iter()
        .find_map(|version| ["v1", "v1beta1"].into_iter().find(|known| version == known))
}

/// Checks that a review of version `v1` answers the one that was sent.
pub fn check_envelope(review: &Value, group: &str, kind: &str, uid: &str) -> Result<(), String> {
    let answered = text(&review["response"]["uid"]);
    if answered != uid {
        return Err(format!("expected response.uid={uid:?}, got {answered:?}"));
    }
    let (found_version, found_kind) = (text(&review["apiVersion"]), text(&review["kind"]));
    if found_version.strip_suffix("/v1") != Some(group) || found_kind != kind {
        let slash = if found_version.contains('/') { "" } else { "/" };
        return Err(format!(
            "expected webhook response of {group}/v1, Kind={kind}, got {slash}{found_version}, Kind={found_kind}"
        ));
    }
    Ok(())
}
