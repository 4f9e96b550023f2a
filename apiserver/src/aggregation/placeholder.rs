//! The APIServices of the built-in `metrics.k8s.io`, which make way for those of a real metrics server.
//!
//! Scripts wait for `v1beta1.metrics.k8s.io`, but installers expect its name to be free. So a placeholder can be patched
//! like any object, a create replaces it, and Helm does not find it.

use crate::registry::{Current, Registry, WriteRequest};
use http::HeaderMap;
use keelson_kinds::Kind;
use keelson_machinery::labels::{Operator, Requirement, Selector};
use keelson_machinery::status::ApiError;
use serde_json::Value;

/// Marks a placeholder. With upstream's label for managed APIServices, an older server would delete the object, even
/// after an installer has patched it.
pub const LABEL: &str = "keelson.io/placeholder";

/// Whether an APIService is a placeholder that no installer has taken over.
pub fn is_placeholder(api_service: &Value) -> bool {
    api_service["metadata"]["labels"][LABEL].is_string() && !api_service["spec"]["service"].is_object()
}

/// Whether an object of this kind and name may be a placeholder.
pub fn may_be(kind: &Kind, name: &str) -> bool {
    kind.is("apiregistration.k8s.io", "apiservices")
        && name
            .split_once('.')
            .is_some_and(|(_, group)| group == crate::resource_metrics::GROUP)
}

/// Returns the stored object that a request names, if it is a placeholder.
pub async fn stored(registry: &Registry, request: &WriteRequest) -> Result<Option<Current>, ApiError> {
    let current = registry.current(request).await?;
    Ok(current.filter(|current| is_placeholder(&current.value)))
}

/// Whether the client is Helm, or a program that embeds it and says so. Helm reads each object of a chart first, and
/// refuses to install one that exists without the name of its release.
pub fn is_hidden_from(headers: &HeaderMap) -> bool {
    let agent = headers
        .get(http::header::USER_AGENT)
        .and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.to_ascii_lowercase().contains("helm"))
}

/// Leaves the placeholders out of Helm's lists and watches. Its uninstall waits until it sees the object gone.
pub fn hide_from_selection(kind: &Kind, headers: &HeaderMap, labels: &mut Selector) {
    if kind.is("apiregistration.k8s.io", "apiservices") && is_hidden_from(headers) {
        labels.requirements.push(Requirement {
            key: LABEL.into(),
            operator: Operator::DoesNotExist,
            values: Vec::new(),
        });
    }
}
