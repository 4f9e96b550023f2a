//! What a node on a machine of its own is configured with, and told by the control plane.
use super::{NODE, condition, until, until_runtime};
use crate::fixture::Node;
use keelson_proto::cri::security_profile::ProfileType;
use serde_json::json;

#[tokio::test]
async fn the_agent_follows_its_node() {
    let node = Node::start().await;
    node.handle.wait_ready().await;
    let change = json!({"spec": {"podCIDRs": ["10.244.1.0/24"]},
        "status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
    node.api.change(NODE, change);
    until_runtime(&node, "the pod CIDR", |s| {
        s.count("UpdateRuntimeConfig", "10.244.1.0/24") == 1
    })
    .await;
    until(&node, NODE, |n| condition(n, "Ready")["status"] == "True").await;
}

#[tokio::test]
async fn seccomp_default_confines_containers_without_a_profile() {
    let node = Node::start_with(|options, _| options.seccomp_default = true).await;
    for (name, context, expected) in [
        ("plain", json!({}), ProfileType::RuntimeDefault),
        (
            "free",
            json!({"seccompProfile": {"type": "Unconfined"}}),
            ProfileType::Unconfined,
        ),
        ("root", json!({"privileged": true}), ProfileType::Unconfined),
    ] {
        node.run(
            name,
            json!({"containers": [{"name": name, "image": "app:1", "securityContext": context}]}),
        );
        let linux = node
            .runtime
            .until(name, |s| s.running(name)?.config.linux.clone())
            .await;
        assert_eq!(
            linux.security_context.unwrap().seccomp.unwrap().profile_type(),
            expected,
            "{name}"
        );
    }
}

#[tokio::test]
async fn a_new_node_object_and_a_new_runtime_are_noticed() {
    const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n1";
    let node = Node::start_with(|options, _| {
        options.registration.lease_seconds = 1;
        options.registration.update_period = std::time::Duration::from_millis(50);
    })
    .await;
    until(&node, LEASE, |lease| lease.is_object()).await;
    node.api.put("nodes", "n1", json!({"metadata": {"uid": "new"}}));
    node.api.delete(LEASE, 0);
    node.state().version = "9";
    until(&node, LEASE, |lease| {
        lease["metadata"]["ownerReferences"][0]["uid"] == "new"
    })
    .await;
    until(&node, NODE, |n| {
        n["status"]["nodeInfo"]["containerRuntimeVersion"] == "containerd://9"
    })
    .await;
}

#[tokio::test]
async fn a_status_has_the_name_of_the_runtime_and_the_digest_of_the_image() {
    let node = Node::start().await;
    node.state().name = "cri-o";
    node.run("p", json!({}));
    let status = &super::in_phase(&node, "p", "Running").await["status"]["containerStatuses"][0];
    assert_eq!(
        status["containerID"],
        format!("cri-o://{}", node.runtime.running("c").await)
    );
    assert_eq!(status["imageID"], "app@sha256:digest");
}
