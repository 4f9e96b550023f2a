//! The plugin PodResizeValidator, which refuses a resize that the pod's node could never carry out.

use crate::{Plugin, Request, core_object};
use keelson_kinds::objects::Objects;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use serde_json::{Value, json};
use std::sync::Arc;

/// The plugin that compares a resized pod with its node.
pub struct ResizeValidator(pub Arc<dyn Objects>);

/// Returns the cause and the message with which the node rules the resized pod out, if it does.
fn obstacle(pod: &Value, node: &Value) -> Option<(&'static str, String)> {
    let system = node["metadata"]["labels"]["kubernetes.io/os"]
        .as_str()
        .unwrap_or("linux");
    if system != "linux" {
        let name = text(&node["metadata"]["name"]);
        let message = format!("pod resize is only supported on linux nodes, node {name:?} is {system:?}");
        return Some(("UnsupportedPlatform", message));
    }
    let requests = keelson_pods::requests(pod, keelson_pods::Options::default());
    let mut shortages = Vec::new();
    for resource in ["cpu", "memory"] {
        let amount = if resource == "cpu" {
            Quantity::milli_value
        } else {
            Quantity::value
        };
        let requested = requests.get(resource).map_or(0, |(quantity, _)| amount(*quantity));
        let allocatable = Quantity::parse(text(&node["status"]["allocatable"][resource])).map_or(0, amount);
        if requested > allocatable {
            shortages.push(format!(
                "{resource}, requested: {requested}, allocatable: {allocatable}"
            ));
        }
    }
    let message = format!(
        "node didn't have enough allocatable resources: {}",
        shortages.join("; ")
    );
    (!shortages.is_empty()).then_some(("NodeCapacity", message))
}

#[async_trait::async_trait]
impl Plugin for ResizeValidator {
    fn name(&self) -> &'static str {
        "PodResizeValidator"
    }

    async fn validate(&self, request: &Request<'_>, pod: &Value) -> Result<(), ApiError> {
        if !request.is("", "pods", "resize") {
            return Ok(());
        }
        let node_name = text(&pod["spec"]["nodeName"]);
        if node_name.is_empty() || request.old.is_some_and(|old| old["spec"] == pod["spec"]) {
            return Ok(());
        }
        let Some(node) = core_object(&self.0, "nodes", "", node_name).await? else {
            return Err(request.forbidden(pod, &format!("node {node_name:?} not found")));
        };
        let Some((cause, message)) = obstacle(pod, &node) else {
            return Ok(());
        };
        let mut error = request.forbidden(pod, &message);
        if let Some(details) = &mut error.details {
            details["causes"] = json!([{"reason": cause}]);
        }
        Err(error)
    }
}
