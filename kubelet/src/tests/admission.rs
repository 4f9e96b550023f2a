//! Admission by the Node's labels, taints and extended resources, and preemption.
use super::{NODE, condition, in_phase, until};
use crate::fixture::{Node, path};
use serde_json::json;

#[tokio::test]
async fn the_node_object_decides() {
    let node = Node::start().await;
    node.handle.wait_ready().await;
    let change = json!({"metadata": {"labels": {"zone": "a"}},
        "status": {"capacity": {"example.com/dongle": "1"}, "allocatable": {"example.com/dongle": "1"}},
        "spec": {"taints": [{"key": "t", "effect": "NoExecute"}, {"key": "u", "effect": "NoSchedule"}]}});
    node.api.change(NODE, change);
    let cases = [
        ("elsewhere", "b", "t", Some("NodeAffinity")),
        ("intolerant", "a", "u", Some("TaintToleration")),
        ("one", "a", "t", None),
        ("two", "a", "t", Some("OutOfexample.com/dongle")),
    ];
    for (name, zone, tolerated, _) in cases {
        let requests = json!({"example.com/dongle": "1", "example.com/unlisted": "1"});
        node.run(
            name,
            json!({"nodeSelector": {"zone": zone}, "tolerations": [{"key": tolerated, "operator": "Exists"}],
            "containers": [{"name": "c", "image": "app:1", "resources": {"requests": requests}}]}),
        );
    }
    for (name, _, _, reason) in cases {
        let pod = in_phase(&node, name, reason.map_or("Running", |_| "Failed")).await;
        assert_eq!(pod["status"]["reason"].as_str(), reason);
    }
}

#[tokio::test]
async fn a_critical_pod_preempts_and_a_restart_does_not_undo_that() {
    let mut node = Node::start_with(|options, _| options.pods_max = 1).await;
    node.run(
        "victim",
        json!({"containers": [{"name": "stubborn", "image": "app:1"}]}),
    );
    in_phase(&node, "victim", "Running").await;
    node.run("critical", json!({"priority": 2_000_000_000}));
    until(&node, &path("victim"), |p| p["status"]["reason"] == "Preempting").await;
    assert_eq!(node.api.get(&path("victim"))["status"]["phase"], "Running");
    assert_eq!(node.state().count("RunPodSandbox", "critical"), 0);

    node.runtime.exit_unseen("stubborn", 0);
    node.restart().await;
    let victim = in_phase(&node, "victim", "Failed").await;
    assert_eq!(condition(&victim, "DisruptionTarget")["reason"], "TerminationByKubelet");
    in_phase(&node, "critical", "Running").await;
    assert_eq!(node.state().count("StartContainer", "stubborn"), 1);

    node.run("equal", json!({"priority": 2_000_000_000}));
    assert_eq!(
        in_phase(&node, "equal", "Failed").await["status"]["reason"],
        "UnexpectedAdmissionError"
    );
}

#[tokio::test]
async fn a_pod_that_cannot_be_read_is_no_orphan_after_a_restart() {
    let mut node = Node::start().await;
    node.run("p", json!({}));
    in_phase(&node, "p", "Running").await;
    node.api.change(&path("p"), json!({"spec": {"priority": "no number"}}));
    // The logs of orphans are the last that the agent removes.
    let orphan = node.options.pod_logs_dir.join("x_gone_uid-gone");
    std::fs::create_dir(&orphan).unwrap();
    node.restart().await;
    let removed = async {
        while orphan.exists() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), removed)
        .await
        .unwrap();
    assert!(node.state().running("c").is_some());
    assert!(node.api.event("Unreadable").await.contains("no number"));
}
