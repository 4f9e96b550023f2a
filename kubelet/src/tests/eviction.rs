//! Eviction under pressure and for storage limits.
use super::{NODE, condition, container, in_phase, until, until_runtime};
use crate::fixture::{Node, State, path};
use crate::{Amount, Signal, Threshold};
use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

fn hard(signal: Signal, units: i64) -> Vec<Threshold> {
    vec![Threshold {
        signal,
        amount: Amount::Units(units),
        grace: Duration::ZERO,
        minimum_reclaim: Amount::Units(0),
    }]
}

async fn start(thresholds: Vec<Threshold>) -> Node {
    Node::start_with(|options, _| {
        options.eviction.thresholds = thresholds;
        options.eviction.interval = Duration::from_millis(50);
        options.image_gc.age_min = Duration::ZERO;
    })
    .await
}

/// Returns the file that holds the usage.
fn use_memory(node: &Node, group: &str, bytes: &str) -> PathBuf {
    for (file, text) in [
        ("cpuacct.usage", "1"),
        ("memory.stat", ""),
        ("memory.limit_in_bytes", "1000"),
    ] {
        std::fs::write(node.cgroup_file(group, file), text).unwrap();
    }
    let usage = node.cgroup_file(group, "memory.usage_in_bytes");
    std::fs::write(&usage, bytes).unwrap();
    usage
}

#[tokio::test]
async fn memory_pressure_costs_the_largest_pod() {
    let node = start(hard(Signal::Memory, 100)).await;
    for (name, priority, bytes) in [("a", 0, "50"), ("b", 0, "300"), ("critical", 2_000_000_000, "600")] {
        let hook = json!({"preStop": {"exec": {"command": ["x"]}}});
        node.run(
            name,
            json!({"priority": priority, "containers": [{"name": name, "image": "app:1", "lifecycle": hook}]}),
        );
        in_phase(&node, name, "Running").await;
        use_memory(&node, &format!("kubepods/besteffort/poduid-{name}"), bytes);
    }
    let total = use_memory(&node, "kubepods", "950");
    node.state().exec = Arc::new(move |_, _| Ok(std::fs::write(&total, "650").map(|()| 0)?));

    let evicted = in_phase(&node, "b", "Failed").await;
    let message = "The node was low on resource: memory. Threshold quantity: 100, available: 50. \
        Container b was using 1Mi, request is 0, has larger consumption of memory. ";
    assert_eq!(evicted["status"]["message"], message);
    assert_eq!(condition(&evicted, "DisruptionTarget")["message"], message);
    until(&node, NODE, |n| condition(n, "MemoryPressure")["status"] == "True").await;
    until_runtime(&node, "it is removed", |s| s.containers.len() == 2).await;

    node.run("late", json!({}));
    let refused = in_phase(&node, "late", "Failed").await;
    assert_eq!(
        refused["status"]["message"],
        "Pod was rejected: The node had condition: [MemoryPressure]. "
    );
    let metrics = node.ask("/metrics").await;
    assert!(
        metrics.contains("kubelet_evictions{eviction_signal=\"allocatableMemory.available\"} 1\n"),
        "{metrics}"
    );
}

#[tokio::test]
async fn images_go_before_pods_and_critical_pods_stay() {
    for (signal, expected) in [(Signal::NodeFs, &["old", "a"][..]), (Signal::Pids, &["a"])] {
        let mut node = start(Vec::new()).await;
        node.state().unused_images = vec!["old".into()];
        for (name, priority) in [("a", 0), ("critical", 2_000_000_000)] {
            node.run(
                name,
                json!({"priority": priority, "containers": [{"name": name, "image": "app:1"}]}),
            );
            in_phase(&node, name, "Running").await;
        }
        node.options.eviction.thresholds = hard(signal, i64::MAX);
        node.restart().await;
        assert_eq!(in_phase(&node, "a", "Failed").await["status"]["reason"], "Evicted");
        until_runtime(&node, "it is removed", |s| s.containers.len() == 1).await;
        let state = node.state();
        let calls = state
            .calls
            .iter()
            .filter(|c| matches!(c.method, "RemoveImage" | "StopContainer"));
        assert_eq!(calls.map(|c| &c.about).collect::<Vec<_>>(), expected);
    }
}

#[tokio::test]
async fn an_empty_dir_keeps_to_its_size_limit() {
    let node = start(Vec::new()).await;
    node.run(
        "p",
        json!({"volumes": [{"name": "v", "emptyDir": {"sizeLimit": "64Ki"}}],
        "containers": [{"name": "c", "image": "app:1", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}]}),
    );
    in_phase(&node, "p", "Running").await;
    let file = node.volume_path("p", "empty-dir/v/data");
    std::fs::write(&file, vec![1; 128 << 10]).unwrap();
    let pod = in_phase(&node, "p", "Failed").await;
    assert_eq!(
        pod["status"]["message"],
        "Usage of EmptyDir volume \"v\" exceeds the limit \"64Ki\". "
    );
    assert!(condition(&pod, "DisruptionTarget").is_null());
    until_runtime(&node, "it is removed", |s| s.containers.is_empty()).await;
    assert!(!file.exists());
}

#[tokio::test]
async fn only_the_disk_under_pressure_is_cleaned() {
    for (layers_are_with_kubelet, signal, expected) in [
        (true, Signal::NodeFs, &["container"][..]),
        (true, Signal::ImageFs, &["image"]),
        (false, Signal::NodeFs, &[]),
        (false, Signal::ImageFs, &["container", "image"]),
    ] {
        let mut node = start(Vec::new()).await;
        node.run("web", json!({"priority": 2_000_000_000}));
        node.runtime.running("c").await;
        node.runtime.exit("c", 1);
        until(&node, &path("web"), |pod| container(pod, "c")["restartCount"] == 1).await;
        node.state().unused_images = vec!["old".into()];
        node.state().container_disk = layers_are_with_kubelet.then(|| node.dir.path().display().to_string());
        node.state().image_disk = Some("/dev/shm".into());
        node.options.eviction.thresholds = hard(signal, i64::MAX);
        node.restart().await;
        node.api.event("EvictionThresholdMet").await;

        let removals = |state: &State| {
            let container = (state.containers.len() == 1).then_some("container");
            let image = state
                .calls
                .iter()
                .any(|call| call.method == "RemoveImage")
                .then_some("image");
            Vec::from_iter(container.into_iter().chain(image))
        };
        until_runtime(&node, "the removals", |state| removals(state).len() >= expected.len()).await;
        assert_eq!(
            removals(&node.state()),
            expected,
            "{layers_are_with_kubelet} {signal:?}"
        );
    }
}
