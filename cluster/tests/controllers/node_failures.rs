//! What becomes of the taints and pods of nodes that fail.
use crate::plain::{get, patch, post, shows};
use crate::world::{World, until};
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};
use std::time::Duration;

const NODES: &str = "/api/v1/nodes";
const PODS: &str = "/api/v1/namespaces/default/pods";

fn with_ready(name: &str, ready: &str) -> Value {
    json!({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}})
}

async fn report(w: &World, node: &str, ready: &str) {
    patch(w, &format!("{NODES}/{node}/status"), with_ready(node, ready)).await;
}

/// Waits until the node has exactly these effects of one taint.
async fn tainted(w: &World, node: &str, key: &str, effects: &[&str]) {
    until(&format!("{node} is {key}: {effects:?}"), || async {
        let node = get(w, &format!("{NODES}/{node}")).await;
        let taints = items(&node["spec"]["taints"])
            .iter()
            .filter(|t| text(&t["key"]).ends_with(key));
        (taints.map(|t| text(&t["effect"])).collect::<Vec<_>>() == effects).then_some(())
    })
    .await;
}

async fn add_pod(w: &World, name: &str, node: &str, status: Value) {
    w.objects::<ServiceAccount>().await_present("default").await;
    let spec = json!({"nodeName": node, "containers": [{"name": "c", "image": "v1"}]});
    post(w, PODS, json!({"metadata": {"name": name}, "spec": spec})).await;
    patch(w, &format!("{PODS}/{name}/status"), status).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_eviction_goes_on_until_all_nodes_have_failed() {
    let settings = keelson_controllers::Options {
        node_monitor_grace_period: Duration::from_secs(3600),
        ..Default::default()
    };
    let world = World::start_with(settings).await;
    let (w, both) = (&world, &["NoSchedule", "NoExecute"]);
    post(w, NODES, with_ready("a", "True")).await;
    tainted(w, "a", "not-ready", &[]).await;
    add_pod(w, "p", "a", with_ready("p", "True")).await;
    report(w, "a", "False").await;
    tainted(w, "a", "not-ready", &["NoSchedule"]).await;
    post(w, NODES, with_ready("healthy", "True")).await;
    tainted(w, "a", "not-ready", both).await;
    // The pod is its kubelet's business for as long as that reports.
    let (pod, ready) = (format!("{PODS}/p"), "/status/conditions/0/status");
    shows(w, &pod, ready, json!("True")).await;

    // Three of four: the zone is unhealthy.
    post(w, NODES, with_ready("b", "False")).await;
    post(w, NODES, with_ready("c", "False")).await;
    report(w, "a", "Unknown").await;
    tainted(w, "a", "unreachable", both).await;
    shows(w, &pod, ready, json!("False")).await;

    report(w, "healthy", "False").await;
    tainted(w, "a", "unreachable", &["NoSchedule"]).await;
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_taint_evicts_finished_pods_too() {
    let w = World::start().await;
    add_pod(&w, "done", "a", json!({"status": {"phase": "Succeeded"}})).await;
    post(
        &w,
        NODES,
        json!({"metadata": {"name": "a"}, "spec": {"taints": [{"key": "k", "effect": "NoExecute"}]}}),
    )
    .await;
    w.objects::<Pod>().await_gone("done").await;
    w.stop().await;
}
