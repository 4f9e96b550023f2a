//! Pods from files, and their mirrors.
use super::{container, in_phase, until, until_runtime};
use crate::fixture::{Node, path};
use serde_json::json;

fn write_manifest(node: &Node, container: &str) {
    let folder = node.options.static_pod_path.as_ref().unwrap();
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "namespace": "x"},
        "spec": {"containers": [{"name": container, "image": "app:1"}]}});
    std::fs::create_dir_all(folder).unwrap();
    std::fs::write(folder.join("web.json"), pod.to_string()).unwrap();
}

#[tokio::test]
async fn a_static_pod_needs_no_api_server_and_is_mirrored_later() {
    let mut node = Node::start_with(|options, api| {
        options.static_pod_path = Some(options.root_dir.with_file_name("manifests"));
        api.set_down(true);
    })
    .await;
    write_manifest(&node, "v1");
    node.runtime.running("v1").await;
    write_manifest(&node, "v2");
    node.runtime.running("v2").await;
    write_manifest(&node, "v3");
    node.restart().await;
    let id = node.runtime.running("v3").await;
    let calls = node.state().calls.clone();
    let calls = calls
        .iter()
        .filter(|c| matches!(c.method, "StartContainer" | "StopContainer"));
    assert_eq!(
        calls.map(|c| &c.about).collect::<Vec<_>>(),
        ["v1", "v1", "v2", "v2", "v3"]
    );

    node.api.set_down(false);
    // A restart also ends the informers' back-off.
    node.restart().await;
    let mirror = in_phase(&node, "web-n1", "Running").await;
    assert_eq!(mirror["metadata"]["ownerReferences"][0]["uid"], "uid-n1");

    let file = node.dir.path().join("manifests/web.json");
    std::fs::write(&file, "{broken").unwrap();
    assert!(node.api.event("FailedValidation").await.contains("web.json"));
    node.api.delete(&path("web-n1"), 30);
    until(&node, &path("web-n1"), |p| {
        p["metadata"]["deletionTimestamp"].is_null() && container(p, "v3")["ready"] == true
    })
    .await;
    assert_eq!(node.runtime.running("v3").await, id);

    std::fs::remove_file(file).unwrap();
    until(&node, &path("web-n1"), |p| p.is_null()).await;
    until_runtime(&node, "nothing is left", |s| s.sandboxes.is_empty()).await;
}
