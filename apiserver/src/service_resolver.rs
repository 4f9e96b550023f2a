//! Finds the Services of webhooks in the watch caches.

use crate::cacher::ListOptions;
use crate::registry::Registry;
use keelson_kinds::require;
use keelson_machinery::labels::Selector;
use keelson_machinery::status::ApiError;
use keelson_webhooks::{Dialer, EgressSelector, Place, Reference, Resolver};
use serde_json::Value;
use std::sync::{Arc, Weak};

struct Services {
    registry: Weak<Registry>,
    to_endpoints: bool,
}

/// `to_endpoints`: calls go to the endpoints of a Service instead of its cluster IP.
pub fn dialer(registry: &Arc<Registry>, to_endpoints: bool, egress: &EgressSelector) -> Dialer {
    let resolver = Arc::new(Services {
        registry: Arc::downgrade(registry),
        to_endpoints,
    });
    Dialer {
        resolver,
        egress: egress.clone(),
        metrics: registry.metrics.clone(),
    }
}

#[async_trait::async_trait]
impl Resolver for Services {
    async fn resolve(&self, at: &Reference) -> Result<Vec<Place>, String> {
        let (service, slices) = self.read(at).await.map_err(|e| e.message)?;
        crate::aggregation::Lookup(at).places(service.as_ref(), &slices, self.to_endpoints)
    }
}

impl Services {
    /// The Service, and its EndpointSlices if they are needed.
    async fn read(&self, at: &Reference) -> Result<(Option<Value>, Vec<Value>), ApiError> {
        let registry = self
            .registry
            .upgrade()
            .ok_or_else(|| ApiError::internal("the server is stopping"))?;
        let services = require("", "v1", "services")?;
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
                .list_trees(require("discovery.k8s.io", "v1", "endpointslices")?, options)
                .await?,
        ))
    }
}
