//! What the kubelet offers to a node's tools: system logs, checkpoints and the local API of pods.
use super::{delete, in_phase};
use crate::fixture::Node;
use keelson_proto_node::pods::{Change, Empty, pods_client::PodsClient};
use serde_json::json;
use std::os::unix::fs::{MetadataExt, symlink};

#[tokio::test]
async fn no_request_for_logs_leaves_their_directory() {
    let node = Node::start_with(|options, _| {
        options.serving.system_log_directory = options.root_dir.with_file_name("system-logs")
    })
    .await;
    let directory = &node.options.serving.system_log_directory;
    std::fs::create_dir(directory).unwrap();
    std::fs::write(directory.join("<b>.log"), "a line").unwrap();
    symlink(&node.options.tls_key, directory.join("link")).unwrap();
    symlink(node.dir.path(), directory.join("parent")).unwrap();
    assert!(node.ask("/logs/").await.contains(">%3Cb%3E.log<"));
    assert!(node.ask("/logs/%3Cb%3E.log").await.contains("a line"));
    for path in ["link", "parent/key", "parent/", "../key", "..%2Fkey", "?query=../key"] {
        let response = node.ask(&format!("/logs/{path}")).await;
        assert!(response.starts_with("HTTP/1.1 40"), "{path}: {response}");
    }
}

#[tokio::test]
async fn only_root_can_read_a_checkpoint() {
    let node = Node::start().await;
    node.run("web", json!({}));
    in_phase(&node, "web", "Running").await;
    let response = node.request("POST", "/checkpoint/x/web/c").await;
    let directory = node.options.root_dir.join("checkpoints");
    let archive = directory.read_dir().unwrap().next().unwrap().unwrap().path();
    assert!(response.contains(archive.to_str().unwrap()), "{response}");
    assert_eq!(directory.metadata().unwrap().mode() & 0o077, 0);
    assert!(
        node.request("POST", "/checkpoint/x/web/other")
            .await
            .starts_with("HTTP/1.1 404")
    );
}

#[tokio::test]
async fn a_local_watch_follows_a_pod_to_its_deletion() {
    let node = Node::start_newest().await;
    node.run("web", json!({}));
    in_phase(&node, "web", "Running").await;
    let mut client = PodsClient::new(keelson_grpc::unix_channel(
        node.options.root_dir.join("pods-api/pods-api.sock"),
    ));
    let mut events = client.watch_pods(Empty {}).await.unwrap().into_inner();
    let mut next_change = async || {
        let event = tokio::time::timeout(std::time::Duration::from_secs(20), events.message()).await;
        event.unwrap().unwrap().unwrap().change()
    };
    assert_eq!(next_change().await, Change::Added);
    assert_eq!(next_change().await, Change::InitialSyncComplete);
    delete(&node, "web").await;
    while next_change().await != Change::Deleted {}
    assert!(client.list_pods(Empty {}).await.unwrap().get_ref().pods.is_empty());
}
