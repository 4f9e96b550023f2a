//! The node's side of CSI, as a driver sees it.
use super::claims::{CLAIM, as_device, bind, run};
use super::{NODE, delete, reported, started, until};
use crate::fixture::Node;
use crate::fixture::csi::{Driver, NAME};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;
use tonic::Code;

const CSI_NODE: &str = "/apis/storage.k8s.io/v1/csinodes/n1";
const CSI_DRIVER: &str = "/apis/storage.k8s.io/v1/csidrivers/fake.csi";

/// A node with a registered driver whose CSIDriver has this spec.
async fn start(spec: Value) -> (Node, Driver) {
    let node = Node::start_with(|options, api| {
        options.sync_frequency = Duration::from_millis(200);
        api.create(CSI_DRIVER, json!({"metadata": {"name": NAME}, "spec": spec}));
        api.create(
            "/api/v1/namespaces/x/secrets",
            json!({"metadata": {"name": "s"}, "data": {"key": "b3Blbg=="}}),
        );
    })
    .await;
    let driver = Driver::start(&node, "a");
    driver
        .until(|s| s.registration.iter().any(|r| r.plugin_registered))
        .await;
    (node, driver)
}

#[tokio::test]
async fn a_driver_is_registered_while_its_socket_exists() {
    let (node, driver) = start(json!({})).await;
    let entry = json!({"name": NAME, "nodeID": "id-1", "topologyKeys": ["zone"], "allocatable": {"count": 3}});
    assert_eq!(node.api.get(CSI_NODE)["spec"]["drivers"], json!([entry]));
    let ids = || node.api.get(NODE)["metadata"]["annotations"]["csi.volume.kubernetes.io/nodeid"].clone();
    assert_eq!(ids(), r#"{"fake.csi":"id-1"}"#);

    let moved = Driver::start(&node, "b");
    moved
        .until(|s| {
            s.registration
                .iter()
                .any(|r| r.error.contains("topology value collision"))
        })
        .await;
    node.api.change(NODE, json!({"metadata": {"labels": {"zone": null}}}));
    moved
        .until(|s| s.registration.iter().any(|r| r.plugin_registered))
        .await;
    assert_eq!(node.api.get(NODE)["metadata"]["labels"]["zone"], "b");

    std::fs::remove_file(driver.socket).unwrap();
    until(&node, CSI_NODE, |n| n["spec"]["drivers"] == json!([])).await;
    assert_eq!(ids(), Value::Null);
}

#[tokio::test]
async fn a_volume_is_staged_once_and_in_use_until_it_is_unstaged() {
    let (mut node, driver) = start(json!({})).await;
    let csi = json!({"driver": NAME, "volumeHandle": "h", "fsType": "xfs", "volumeAttributes": {"a": "b"},
        "nodeStageSecretRef": {"namespace": "x", "name": "s"}});
    bind(&node, json!({"csi": csi, "mountOptions": ["noatime"]}));
    run(&node, "a", json!({"securityContext": {"fsGroup": 5}}));
    run(&node, "b", json!({}));
    let id = "kubernetes.io/csi/fake.csi^h";
    let in_use = |n: &Value| n["status"]["volumesInUse"] == json!([id]);
    until(&node, NODE, |n| in_use(n)).await;
    let attachment = json!({"metadata": {"name": format!("csi-{}", hex::encode(Sha256::digest("hfake.csin1")))},
        "status": {"attached": true, "attachmentMetadata": {"lun": "4"}}});
    node.api.create("/apis/storage.k8s.io/v1/volumeattachments", attachment);
    node.api.change(
        NODE,
        json!({"status": {"volumesAttached": [{"name": id, "devicePath": ""}]}}),
    );
    std::fs::write(format!("{}/file", started(&node, "a").await.mounts[0].host_path), "").unwrap();
    started(&node, "b").await;
    let staged = driver.state.borrow().staged.clone();
    let sent = [
        &staged.publish_context["lun"],
        &staged.secrets["key"],
        &staged.volume_context["a"],
    ];
    assert_eq!(sent, ["4", "open", "b"]);
    assert_eq!(
        staged.volume_capability.unwrap().mount.unwrap().mount_flags,
        ["noatime"]
    );
    assert_eq!(
        driver.state.borrow().published.staging_target_path,
        staged.staging_target_path
    );
    let published = driver.state.borrow().published.target_path.clone();
    for mount in [&staged.staging_target_path, &published] {
        let data = std::fs::read_to_string(Path::new(mount).with_file_name("vol_data.json")).unwrap();
        let data: Value = data.parse().unwrap();
        assert!(data["driverName"] == NAME && data["volumeHandle"] == "h", "{data}");
    }
    let used = r#"kubelet_volume_stats_used_bytes{namespace="x",persistentvolumeclaim="p-v"} 300"#;
    // A measurement that takes long is missing from the first answer.
    let measured = async { while node.ask("/metrics").await.matches(used).count() != 1 {} };
    tokio::time::timeout(Duration::from_secs(20), measured).await.unwrap();

    node.restart().await;
    delete(&node, "a").await;
    assert_eq!(driver.calls(), ["stage", "publish", "publish", "unpublish"]);
    driver.fail(&[("unstage", Code::Internal)]);
    delete(&node, "b").await;
    driver.until(|s| s.calls.ends_with(&["unstage", "unstage"])).await;
    assert!(in_use(&node.api.get(NODE)));

    // The next agent finishes from its records alone.
    node.api.delete(CLAIM, 0);
    node.restart().await;
    driver.fail(&[]);
    until(&node, NODE, |n| n["status"]["volumesInUse"].is_null()).await;
    assert!(!Path::new(&staged.staging_target_path).parent().unwrap().exists());
    assert_eq!(driver.data.join("file").metadata().unwrap().gid(), 5);
}

#[tokio::test]
async fn only_a_call_with_an_open_outcome_is_undone() {
    for (call, code, undone) in [
        ("stage", Code::InvalidArgument, &[][..]),
        ("stage", Code::DeadlineExceeded, &["unstage"]),
        ("publish", Code::Internal, &["unstage"]),
        ("publish", Code::Aborted, &["unpublish", "unstage"]),
    ] {
        let (node, driver) = start(json!({"attachRequired": false})).await;
        driver.fail(&[(call, code)]);
        bind(&node, json!({"csi": {"driver": NAME, "volumeHandle": "h"}}));
        run(&node, "p", json!({}));
        reported(&node, &format!("failed for volume \"pv\" : rpc error: code = {code:?}")).await;
        delete(&node, "p").await;
        driver.until(|s| s.calls.ends_with(undone)).await;
        let calls: Vec<_> = driver.calls().into_iter().filter(|c| c.starts_with("un")).collect();
        assert_eq!(calls, undone, "{call} {code:?}");
    }
}

#[tokio::test]
async fn an_inline_volume_gets_the_pods_identity_and_is_republished() {
    let spec = json!({"podInfoOnMount": true, "requiresRepublish": true, "tokenRequests": [{"audience": "vault"}]});
    let (node, driver) = start(spec).await;
    let csi = json!({"driver": NAME, "readOnly": true, "nodePublishSecretRef": {"name": "s"},
        "volumeAttributes": {"csi.storage.k8s.io/pod.name": "other"}});
    run(&node, "p", json!({"volumes": [{"name": "v", "csi": csi}]}));
    reported(&node, "volume mode \"Ephemeral\" not supported").await;
    node.api
        .change(CSI_DRIVER, json!({"spec": {"volumeLifecycleModes": ["Ephemeral"]}}));
    assert!(started(&node, "p").await.mounts[0].readonly);
    let request = driver.state.borrow().published.clone();
    let context = |key: &str| &request.volume_context[&format!("csi.storage.k8s.io/{key}")];
    assert_eq!(["pod.name", "ephemeral"].map(context), ["p", "true"]);
    assert_eq!(
        context("serviceAccount.tokens").parse::<Value>().unwrap()["vault"]["token"],
        "vault"
    );
    assert!(request.readonly && request.secrets["key"] == "open");

    driver.fail(&[("publish", Code::Internal)]);
    reported(&node, "as planned").await;
    assert!(crate::volumes::mounts::is_mounted(Path::new(&request.target_path)));
    delete(&node, "p").await;
    let mut calls = driver.calls();
    calls.dedup();
    assert_eq!(calls, ["publish", "unpublish"]);
}

#[tokio::test]
async fn a_block_volume_grows_while_it_is_used() {
    let (node, driver) = start(json!({"attachRequired": false})).await;
    bind(
        &node,
        json!({"volumeMode": "Block", "csi": {"driver": NAME, "volumeHandle": "h"}}),
    );
    run(&node, "p", as_device());
    let device = started(&node, "p").await.devices.remove(0);
    assert_eq!(device.host_path, driver.state.borrow().published.target_path);

    driver.fail(&[("expand", Code::OutOfRange)]);
    let pending = json!({"status": {"allocatedResourceStatuses": {"storage": "NodeResizePending"}}});
    node.api.change(
        "/api/v1/persistentvolumes/pv",
        json!({"spec": {"capacity": {"storage": "2Ki"}}}),
    );
    node.api.change(CLAIM, pending.clone());
    until(&node, CLAIM, |c| {
        c["status"]["allocatedResourceStatuses"]["storage"] == "NodeResizeInfeasible"
    })
    .await;
    driver.fail(&[]);
    node.api.change(CLAIM, pending);
    until(&node, CLAIM, |c| c["status"]["capacity"]["storage"] == "2Ki").await;
    assert_eq!(node.api.get(CLAIM)["status"]["conditions"], json!([]));
    assert_eq!(
        driver.state.borrow().expanded.capacity_range.unwrap().required_bytes,
        2048
    );
    delete(&node, "p").await;
    assert!(!Path::new(&device.host_path).exists());
}

#[tokio::test]
async fn a_new_pod_takes_over_a_volume_that_could_not_be_unstaged() {
    let (node, driver) = start(json!({"attachRequired": false})).await;
    driver.fail(&[("unstage", Code::Internal)]);
    bind(&node, json!({"csi": {"driver": NAME, "volumeHandle": "h"}}));
    run(&node, "a", json!({}));
    started(&node, "a").await;
    delete(&node, "a").await;
    run(&node, "b", json!({}));
    started(&node, "b").await;
    driver.fail(&[]);
    delete(&node, "b").await;
    driver
        .until(|s| {
            s.calls
                .ends_with(&["unstage", "stage", "publish", "unpublish", "unstage"])
        })
        .await;
}
