//! Flows through the whole agent: an API server on one side, a container runtime on the other.
#![allow(clippy::unwrap_used)]
mod admission;
mod claims;
mod csi;
mod device_plugins;
mod dra;
mod endings;
mod eviction;
mod hung_share;
mod images;
mod isolation;
mod lifecycle;
mod limits;
mod logins;
mod node_services;
mod placement;
mod pod_resize;
mod resources;
mod restart_all;
mod restarts;
mod selinux_mount;
mod settings;
mod shutdown;
mod static_pods;
mod text;
mod volumes;

use crate::fixture::{Node, State, path};
use serde_json::{Value, json};

const NODE: &str = "/api/v1/nodes/n1";

/// Waits until `holds` is true of the object at `path`, and returns the object.
async fn until(node: &Node, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
    node.api
        .until(path, |object| holds(object).then(|| object.clone()))
        .await
}

/// Waits until `holds` is true of the runtime.
async fn until_runtime(node: &Node, what: &str, holds: impl Fn(&State) -> bool) {
    node.runtime.until(what, |state| when(holds(state))).await;
}

/// Waits until the pod is in that phase, and returns it.
async fn in_phase(node: &Node, name: &str, phase: &str) -> Value {
    until(node, &path(name), |pod| pod["status"]["phase"] == phase).await
}

/// Waits for a running container of that name, and returns its configuration.
async fn started(node: &Node, name: &str) -> keelson_proto::cri::ContainerConfig {
    let config = |state: &State| Some(state.running(name)?.config.clone());
    node.runtime.until(name, config).await
}

/// Waits for an event whose message contains `text`.
async fn reported(node: &Node, text: &str) {
    until(node, NODE, |_| node.api.events().iter().any(|(_, m)| m.contains(text))).await;
}

/// Deletes a pod, and waits until it is gone with its directory.
async fn delete(node: &Node, name: &str) {
    node.api.delete(&path(name), 1);
    until(node, &path(name), Value::is_null).await;
    assert!(!node.options.root_dir.join(format!("pods/uid-{name}")).exists());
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

/// Makes the first container of `spec` mount each of its volumes at `/<name>`.
fn mounting_all(mut spec: Value) -> Value {
    use keelson_machinery::tree::{items, text};
    let names = items(&spec["volumes"]).iter().map(|volume| text(&volume["name"]));
    let mounts = names
        .map(|name| json!({"name": name, "mountPath": format!("/{name}")}))
        .collect();
    if spec["containers"].is_null() {
        spec["containers"] = json!([{"name": "c", "image": "app:1"}]);
    }
    spec["containers"][0]["volumeMounts"] = mounts;
    spec
}
