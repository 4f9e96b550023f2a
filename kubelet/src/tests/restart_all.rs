//! The restart rule `RestartAllContainers`.
use super::{condition, container, in_phase, until};
use crate::fixture::{Node, path};
use serde_json::json;

#[tokio::test]
async fn a_matching_exit_starts_the_pod_again_in_its_sandbox() {
    let mut node = Node::start_newest().await;
    let rule = json!({"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [42]}});
    node.run(
        "job",
        json!({"restartPolicy": "Never",
            "initContainers": [{"name": "setup", "image": "app:1"}],
            "containers": [{"name": "worker", "image": "app:1"},
                {"name": "watcher", "image": "app:1", "restartPolicy": "Never", "restartPolicyRules": [rule]}]}),
    );
    node.runtime.running("setup").await;
    node.runtime.exit("setup", 0);
    node.runtime.running("watcher").await;
    node.runtime.exit("watcher", 42);

    node.runtime.running("setup").await;
    assert!(node.state().running("worker").is_none());
    // The next kubelet must not take the old exit for a new one.
    node.restart().await;
    node.runtime.exit("setup", 0);
    let pod = until(&node, &path("job"), |pod| {
        container(pod, "watcher")["restartCount"] == 1 && condition(pod, "Ready")["status"] == "True"
    })
    .await;
    assert_eq!(container(&pod, "worker")["restartCount"], 1);
    assert_eq!(condition(&pod, "AllContainersRestarting")["status"], "False");
    assert_eq!(node.state().sandboxes.len(), 1);

    node.runtime.exit("watcher", 1);
    node.runtime.exit("worker", 0);
    in_phase(&node, "job", "Failed").await;
}
