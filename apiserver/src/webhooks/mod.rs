//! Calls of the webhooks that API objects name by a `clientConfig`: those of admission and of conversion.
//!
//! Each webhook has its own pool of HTTP/1.1 connections. No lock is held during a call, every call has a deadline, and
//! answers are bounded in size.
mod credentials;
mod endpoint;

pub use credentials::Credentials;
pub use endpoint::Endpoint;

use crate::aggregation::Reference;
use crate::kinds::{self, Kind};
use crate::registry::Registry;
use crate::storage::cacher::ListOptions;
use keelson_machinery::labels::Selector;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, text};
use serde_json::Value;
use std::sync::{Arc, Weak};

/// What all webhooks of a server share.
#[derive(Clone)]
pub struct Dialer {
    registry: Weak<Registry>,
    /// Whether calls go to the endpoints of a Service instead of its cluster IP.
    to_endpoints: bool,
    pub metrics: keelson_metrics::Registry,
}

impl Dialer {
    pub fn new(registry: &Arc<Registry>, to_endpoints: bool) -> Self {
        Dialer {
            registry: Arc::downgrade(registry),
            to_endpoints,
            metrics: registry.metrics.clone(),
        }
    }

    /// The hosts and ports where a Service can be called now.
    async fn resolve(&self, at: &Reference) -> Result<Vec<(String, u16)>, String> {
        let (service, slices) = self.read(at).await.map_err(|e| e.message)?;
        at.places(service.as_ref(), &slices, self.to_endpoints)
    }

    /// The Service, and its EndpointSlices if they are needed.
    async fn read(&self, at: &Reference) -> Result<(Option<Value>, Vec<Value>), ApiError> {
        let registry = self
            .registry
            .upgrade()
            .ok_or_else(|| ApiError::internal("the server is stopping"))?;
        let services = kind("", "services")?;
        let found = registry.cacher(services)?.get(&at.namespace, &at.name, "0").await?;
        let service = found.map(|o| o.tree(services)).transpose()?;
        if !self.to_endpoints && service.as_ref().is_none_or(|s| s["spec"]["clusterIP"] != "None") {
            return Ok((service, Vec::new()));
        }
        let options = ListOptions {
            namespace: at.namespace.clone(),
            labels: Selector::parse(&format!("kubernetes.io/service-name={}", at.name))
                .map_err(ApiError::bad_request)?,
            resource_version: "0".into(),
            ..ListOptions::default()
        };
        Ok((
            service,
            registry
                .list_trees(kind("discovery.k8s.io", "endpointslices")?, options)
                .await?,
        ))
    }
}

fn kind(group: &str, plural: &str) -> Result<&'static Arc<Kind>, ApiError> {
    kinds::find(group, "v1", plural).ok_or_else(|| ApiError::internal(format!("no such resource: {plural}")))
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
