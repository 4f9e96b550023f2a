//! Resizes of a whole pod and of an init container, and the period of CPU quotas.
use super::{NODE, started, until, until_runtime};
use crate::fixture::{Node, State, path};
use serde_json::{Value, json};
use std::time::Duration;

fn memory(amount: &str) -> Value {
    json!({"requests": {"memory": amount}, "limits": {"memory": amount}})
}

fn memory_limit(state: &State, container: &str) -> Option<i64> {
    Some(
        state
            .running(container)?
            .config
            .linux
            .clone()?
            .resources?
            .memory_limit_in_bytes,
    )
}

#[tokio::test]
async fn a_new_limit_of_the_pod_reaches_its_containers_and_its_status() {
    let node = Node::start_newest().await;
    until(&node, NODE, |node| {
        node["status"]["declaredFeatures"]
            .to_string()
            .contains("InPlacePodLevelResourcesVerticalScaling")
    })
    .await;
    node.run("web", json!({"resources": memory("64Mi")}));
    let container_id = node.runtime.running("c").await;
    node.api
        .change(&path("web"), json!({"spec": {"resources": memory("128Mi")}}));
    until(&node, &path("web"), |pod| {
        pod["status"]["resources"]["limits"]["memory"] == "128Mi"
    })
    .await;
    until_runtime(&node, "the limit", |state| memory_limit(state, "c") == Some(128 << 20)).await;
    assert_eq!(node.runtime.running("c").await, container_id);
}

#[tokio::test]
async fn a_running_init_container_is_resized() {
    let node = Node::start_newest().await;
    let spec = |amount| json!({"initContainers": [{"name": "setup", "image": "app:1", "resources": memory(amount)}]});
    node.run("web", spec("64Mi"));
    node.runtime.running("setup").await;
    node.api.change(&path("web"), json!({"spec": spec("128Mi")}));
    until_runtime(&node, "the limit", |state| {
        memory_limit(state, "setup") == Some(128 << 20)
    })
    .await;
}

#[tokio::test]
async fn the_quota_follows_its_period() {
    for (period, quota) in [(Some(Duration::from_millis(10)), 5000), (None, 0)] {
        let node = Node::start_with(|options, _| options.cpu_quota_period = period).await;
        node.run(
            "web",
            json!({"containers": [{"name": "c", "image": "app:1", "resources": {"limits": {"cpu": "500m"}}}]}),
        );
        assert_eq!(
            started(&node, "c")
                .await
                .linux
                .unwrap()
                .resources
                .unwrap()
                .cpu_quota
                .max(0),
            quota
        );
    }
}
