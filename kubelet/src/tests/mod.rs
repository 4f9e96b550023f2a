//! Flows through the whole agent: an API server on one side, a container runtime on the other.
#![allow(clippy::unwrap_used)]
mod admission;
mod claims;
mod csi;
mod device_plugins;
mod dra;
mod endings;
mod eviction;
mod images;
mod isolation;
mod lifecycle;
mod limits;
mod resources;
mod restarts;
mod settings;
mod shutdown;
mod static_pods;
mod text;

use crate::fixture::{Node, path};
use serde_json::Value;

const NODE: &str = "/api/v1/nodes/n1";

/// Waits until the pod is in that phase, and returns it.
async fn in_phase(node: &Node, name: &str, phase: &str) -> Value {
    node.api
        .until(&path(name), |pod| {
            (pod["status"]["phase"] == phase).then(|| pod.clone())
        })
        .await
}

/// The status of the container `c`, once `state` holds one.
fn container<'a>(pod: &'a Value, name: &str) -> &'a Value {
    let statuses = pod["status"]["containerStatuses"].as_array();
    let found = statuses.into_iter().flatten().find(|s| s["name"] == name);
    found.unwrap_or(&Value::Null)
}

fn condition<'a>(pod: &'a Value, kind: &str) -> &'a Value {
    let conditions = pod["status"]["conditions"].as_array();
    let found = conditions.into_iter().flatten().find(|c| c["type"] == kind);
    found.unwrap_or(&Value::Null)
}

/// For [`crate::fixture::Api::until`]: something, when it is so.
fn when(is: bool) -> Option<()> {
    is.then_some(())
}
