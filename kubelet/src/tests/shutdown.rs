//! Graceful shutdown, against a fake logind.
use super::{NODE, condition, in_phase, until};
use crate::Shutdown;
use crate::fixture::{Logind, Node};
use serde_json::json;
use std::time::Duration;

#[tokio::test]
async fn pods_end_by_priority_before_the_lock_is_released() {
    let dir = tempfile::tempdir().unwrap();
    let settings = Shutdown {
        bus: dir.path().join("bus"),
        logind_config_dir: dir.path().join("conf"),
        ..Shutdown::new(Duration::from_secs(300), Duration::from_secs(100), &[]).unwrap()
    };
    let logind = Logind::start(&settings.bus);
    let node = Node::start_with(|options, _| options.shutdown = settings).await;
    for (name, priority) in [("critical", 2_000_000_000), ("regular", 0)] {
        node.run(
            name,
            json!({"priority": priority, "terminationGracePeriodSeconds": 150,
            "containers": [{"name": name, "image": "app:1"}]}),
        );
        in_phase(&node, name, "Running").await;
    }
    logind.until_locks(1).await;
    let drop_in = std::fs::read_to_string(dir.path().join("conf/99-kubelet.conf")).unwrap();
    assert_eq!(drop_in, "[Login]\nInhibitDelayMaxSec=300\n");

    logind.announce(true);
    logind.until_locks(0).await;
    let mut stops = node.state().calls.clone();
    stops.retain(|call| call.method == "StopContainer");
    let stops: Vec<_> = stops.iter().map(|call| (call.about.as_str(), call.grace)).collect();
    assert!(
        matches!(stops[..], [("regular", 130..=150), ("critical", 80..=100)]),
        "{stops:?}"
    );
    assert_eq!(
        in_phase(&node, "regular", "Failed").await["status"]["reason"],
        "Terminated"
    );
    until(&node, NODE, |n| {
        condition(n, "Ready")["message"] == "node is shutting down"
    })
    .await;
    node.run("late", json!({}));
    assert_eq!(
        in_phase(&node, "late", "Failed").await["status"]["reason"],
        "NodeShutdown"
    );

    logind.announce(false);
    logind.until_locks(1).await;
    node.run("after", json!({}));
    in_phase(&node, "after", "Running").await;
}
