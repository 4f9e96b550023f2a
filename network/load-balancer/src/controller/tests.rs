//! The controller over an API server in memory: which nodes a Service gets.

use keelson_testing::{Api, eventually};
use serde_json::{Value, json};
use tokio_util::sync::{CancellationToken, DropGuard};

const ENABLE: &str = "svccontroller.k3s.cattle.io/enablelb";
const POOL: &str = "svccontroller.k3s.cattle.io/lbpool";

/// Starts the controller of three nodes.
fn start(api: &Api) -> DropGuard {
    for number in 1..=3 {
        put_node(api, number, json!({}));
    }
    let stop = CancellationToken::new();
    let task = super::run(Vec::new(), api.client(), stop.clone());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    std::thread::spawn(move || runtime.block_on(task));
    stop.drop_guard()
}

fn put_node(api: &Api, number: u8, labels: Value) {
    let status = json!({
        "conditions": [{"type": "Ready", "status": "True"}],
        "addresses": [{"type": "InternalIP", "address": format!("192.0.2.{number}")}],
    });
    api.put(
        "nodes",
        &format!("n{number}"),
        json!({"metadata": {"labels": labels}, "status": status}),
    );
}

fn put_service(api: &Api, policy: &str, labels: Value) {
    let ports = json!([{"port": 8, "protocol": "UDP"}]);
    let spec = json!({"type": "LoadBalancer", "externalTrafficPolicy": policy, "ipFamilies": ["IPv4"], "ports": ports});
    api.put(
        "services",
        "default/web",
        json!({"metadata": {"labels": labels}, "spec": spec}),
    );
}

#[track_caller]
fn wait_for_nodes(api: &Api, numbers: &[u8]) {
    let expected: Vec<Value> = numbers
        .iter()
        .map(|number| format!("192.0.2.{number}").into())
        .collect();
    eventually(&format!("{expected:?}"), || {
        let service = api.get("/api/v1/namespaces/default/services/web");
        let entries = service["status"]["loadBalancer"]["ingress"].as_array()?;
        entries.iter().map(|entry| &entry["ip"]).eq(&expected).then_some(())
    });
}

#[test]
fn a_node_stays_while_its_terminating_pod_serves() {
    let api = Api::default();
    let _controller = start(&api);
    put_service(&api, "Local", json!({}));
    for (is_serving, expected) in [(true, &[1, 2][..]), (false, &[1])] {
        let conditions = json!({"ready": false, "serving": is_serving, "terminating": true});
        let endpoints = json!([
            {"addresses": [], "nodeName": "n1"},
            {"addresses": [], "nodeName": "n2", "conditions": conditions},
        ]);
        let metadata = json!({"labels": {"kubernetes.io/service-name": "web"}});
        let slice = json!({"metadata": metadata, "addressType": "IPv4", "endpoints": endpoints});
        api.put("endpointslices", "default/web", slice);
        wait_for_nodes(&api, expected);
    }
}

#[test]
fn the_labels_of_k3s_select_the_nodes() {
    let api = Api::default();
    let _controller = start(&api);
    // A pool has no effect until a node has the other label.
    put_service(&api, "Cluster", json!({POOL: "edge"}));
    wait_for_nodes(&api, &[1, 2, 3]);
    put_node(&api, 1, json!({ENABLE: "true"}));
    put_node(&api, 2, json!({ENABLE: "true", POOL: "edge"}));
    put_node(&api, 3, json!({ENABLE: "false", POOL: "edge"}));
    wait_for_nodes(&api, &[2]);
    put_service(&api, "Cluster", json!({}));
    wait_for_nodes(&api, &[1, 2]);
    for number in 1..=3 {
        put_node(&api, number, json!({}));
    }
    wait_for_nodes(&api, &[1, 2, 3]);
}
