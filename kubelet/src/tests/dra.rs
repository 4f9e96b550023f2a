//! ResourceClaims on the node.
use super::{delete, in_phase, reported, started, until};
use crate::fixture::devices::Vendor;
use crate::fixture::{Node, path};
use keelson_proto_node::pod_resources::{PodName, pod_resources_lister_client::PodResourcesListerClient};
use serde_json::json;

const DRIVER: &str = "dra.example.com";
const CLAIMS: &str = "/apis/resource.k8s.io/v1/namespaces/x/resourceclaims";
const SLICES: &str = "/apis/resource.k8s.io/v1/resourceslices";

async fn driver(node: &Node, version: &'static str) -> Vendor {
    let vendor = Vendor::start(
        node,
        &format!("plugins_registry/{version}.sock"),
        "DRAPlugin",
        DRIVER,
        version,
    );
    vendor.called("Notify", 1).await;
    vendor
}

/// With the claim `shared`, which is reserved for the pods `a` and `b`.
async fn node() -> Node {
    let node = Node::start().await;
    let claim = json!({"metadata": {"name": "shared"}, "status": {"reservedFor": [{"uid": "uid-a"}, {"uid": "uid-b"}],
        "allocation": {"devices": {"results": [{"driver": DRIVER}]}}}});
    node.api.create(CLAIMS, claim);
    node
}

fn run(node: &Node, name: &str, request: &str) {
    let spec = json!({"resourceClaims": [{"name": "r", "resourceClaimName": "shared"}],
        "containers": [{"name": name, "image": "app:1", "resources": {"claims": [{"name": "r", "request": request}]}}]});
    node.run(name, spec);
}

async fn cdi_devices(node: &Node, name: &str) -> Vec<String> {
    let config = started(node, name).await;
    config
        .cdi_devices
        .iter()
        .map(|d| d.name.replace("example.com/device=", ""))
        .collect()
}

#[tokio::test]
async fn a_shared_claim_is_prepared_once_and_unprepared_after_its_last_pod() {
    let node = node().await;
    let vendor = driver(&node, "v1.DRAPlugin").await;
    run(&node, "a", "");
    run(&node, "b", "nic");
    assert_eq!(cdi_devices(&node, "a").await, ["gpu", "nic"]);
    assert_eq!(cdi_devices(&node, "b").await, ["nic"]);
    assert_eq!(vendor.calls("Prepare"), ["shared"]);

    let channel = keelson_grpc::unix_channel(node.options.root_dir.join("pod-resources/kubelet.sock"));
    let (name, namespace) = ("b".into(), "x".into());
    let answer = PodResourcesListerClient::new(channel)
        .get(PodName { name, namespace })
        .await;
    let pod = answer.unwrap().into_inner().pod.unwrap();
    assert_eq!(pod.containers[0].claims[0].devices[0].name, "nic");

    delete(&node, "a").await;
    assert_eq!(vendor.calls("Unprepare"), [""; 0]);
    in_phase(&node, "b", "Running").await;
    *vendor.error.lock() = "busy";
    node.api.delete(&path("b"), 1);
    vendor.called("Unprepare", 3).await;
    assert_eq!(node.api.get(&path("b"))["status"]["phase"], "Running");
    *vendor.error.lock() = "";
    until(&node, &path("b"), |p| p.is_null()).await;
}

#[tokio::test]
async fn a_pod_waits_until_its_claim_is_prepared() {
    let node = node().await;
    run(&node, "stranger", "");
    reported(&node, "is not allowed to use ResourceClaim shared").await;
    run(&node, "b", "");
    reported(&node, "DRA driver dra.example.com is not registered").await;
    delete(&node, "b").await;
    assert!(driver(&node, "v9.DRAPlugin").await.calls("Notify")[0].contains("none of services"));

    let vendor = driver(&node, "v1beta1.DRAPlugin").await;
    *vendor.error.lock() = "warming up";
    run(&node, "a", "gpu");
    reported(
        &node,
        "NodePrepareResources failed for ResourceClaim shared: warming up",
    )
    .await;
    assert!(node.state().sandboxes.is_empty());
    *vendor.error.lock() = "";
    assert_eq!(cdi_devices(&node, "a").await, ["gpu"]);
}

#[tokio::test]
async fn a_runtime_without_cdi_starts_no_container_that_needs_it() {
    let node = node().await;
    node.with_runtime(|s| s.version = "1.6.20");
    driver(&node, "v1.DRAPlugin").await;
    run(&node, "a", "");
    reported(&node, "containerd 1.6.20 does not support CDI").await;
    assert!(node.state().containers.is_empty());
}

#[tokio::test]
async fn a_new_agent_unprepares_the_claim_of_a_pod_that_is_gone() {
    let mut node = node().await;
    let vendor = driver(&node, "v1.DRAPlugin").await;
    run(&node, "a", "");
    node.runtime.running("a").await;
    node.api = crate::fixture::Api::default();
    node.restart().await;
    vendor.called("Unprepare", 1).await;
    assert!(node.state().running("a").is_none());
}

#[tokio::test]
async fn slices_are_deleted_after_the_last_instance_of_their_driver() {
    let node = node().await;
    let old = driver(&node, "v1beta1.DRAPlugin").await;
    for (name, on, driver) in [("own", "n1", DRIVER), ("far", "n2", DRIVER), ("other", "n1", "other")] {
        node.api.create(
            SLICES,
            json!({"metadata": {"name": name}, "spec": {"nodeName": on, "driver": driver}}),
        );
    }
    driver(&node, "v1.DRAPlugin").await.killed.cancel();
    run(&node, "a", "");
    old.called("Prepare", 1).await;
    let exists = |name| !node.api.get(&format!("{SLICES}/{name}")).is_null();
    assert!(exists("own"));
    std::fs::remove_file(&old.socket).unwrap();
    until(&node, &format!("{SLICES}/own"), |slice| slice.is_null()).await;
    assert!(exists("far") && exists("other"));
}
