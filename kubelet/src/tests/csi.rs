//! The node's side of CSI, as a driver sees it.
use super::claims::{CLAIM, as_device, bind, run};
use super::{NODE, delete, in_phase, mounting_all, reported, started, until};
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
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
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
        assert_eq!(undoing_calls(&driver), undone, "{call} {code:?}");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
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
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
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

/// The calls that undo a step.
fn undoing_calls(driver: &Driver) -> Vec<&'static str> {
    driver
        .calls()
        .into_iter()
        .filter(|call| call.starts_with("un"))
        .collect()
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_final_error_settles_the_calls_before_it() {
    for (call, is_mounted, expected) in [
        ("stage", false, &[][..]),
        ("publish", false, &["unstage"]),
        ("publish", true, &["unpublish", "unstage"]),
    ] {
        let (node, driver) = start(json!({"attachRequired": false})).await;
        driver.fail(&[(call, Code::Unavailable)]);
        bind(&node, json!({"csi": {"driver": NAME, "volumeHandle": "h"}}));
        run(&node, "p", json!({}));
        reported(&node, "code = Unavailable").await;
        if is_mounted {
            let target = node.volume_path("p", "csi/pv/mount");
            std::fs::create_dir(&target).unwrap();
            rustix::mount::mount_bind(&driver.data, &target).unwrap();
        }
        driver.fail(&[(call, Code::NotFound)]);
        reported(&node, "code = NotFound").await;
        delete(&node, "p").await;
        driver.until(|s| s.calls.ends_with(expected)).await;
        assert_eq!(undoing_calls(&driver), expected, "{call} {is_mounted}");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_claim_that_a_pod_names_twice_is_published_once() {
    let (node, driver) = start(json!({"attachRequired": false})).await;
    bind(&node, json!({"csi": {"driver": NAME, "volumeHandle": "h"}}));
    let volumes = ["data", "logs"].map(|name| json!({"name": name, "persistentVolumeClaim": {"claimName": "p-v"}}));
    node.run("p", mounting_all(json!({"volumes": volumes})));
    let mounts = started(&node, "c").await.mounts;
    assert_eq!(mounts[0].host_path, mounts[1].host_path);
    delete(&node, "p").await;
    driver.until(|s| s.calls.ends_with(&["unstage"])).await;
    assert_eq!(driver.calls(), ["stage", "publish", "unpublish", "unstage"]);
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn republished_files_get_the_pods_group() {
    let (node, driver) =
        start(json!({"attachRequired": false, "requiresRepublish": true, "fsGroupPolicy": "File"})).await;
    bind(&node, json!({"csi": {"driver": NAME, "volumeHandle": "h"}}));
    run(&node, "p", json!({"securityContext": {"fsGroup": 5}}));
    started(&node, "p").await;
    let file = driver.data.join("renewed");
    std::fs::write(&file, "").unwrap();
    std::os::unix::fs::chown(&file, None, Some(0)).unwrap();
    // The second call from now follows a refresh that began after the file was there.
    let calls = driver.calls().len();
    driver.until(|s| s.calls.len() >= calls + 2).await;
    assert_eq!(file.metadata().unwrap().gid(), 5);
}

#[tokio::test]
async fn what_a_driver_leaves_of_a_staged_block_volume_is_removed() {
    let (node, driver) = start(json!({"attachRequired": false})).await;
    bind(
        &node,
        json!({"volumeMode": "Block", "csi": {"driver": NAME, "volumeHandle": "h"}}),
    );
    run(&node, "p", as_device());
    started(&node, "p").await;
    let staged = std::path::PathBuf::from(&driver.state.borrow().staged.staging_target_path);
    std::fs::write(staged.join("notes.json"), "{}").unwrap();
    delete(&node, "p").await;
    let mut poll = tokio::time::interval(Duration::from_millis(5));
    let removed = async {
        while staged.exists() {
            poll.tick().await;
        }
    };
    tokio::time::timeout(keelson_testing::PATIENCE, removed).await.unwrap();
}

#[tokio::test]
async fn a_device_needs_an_absolute_path() {
    let (node, _driver) = start(json!({"attachRequired": false})).await;
    bind(
        &node,
        json!({"volumeMode": "Block", "csi": {"driver": NAME, "volumeHandle": "h"}}),
    );
    let mut spec = as_device();
    spec["containers"][0]["volumeDevices"][0]["devicePath"] = "dev/v".into();
    run(&node, "p", spec);
    reported(&node, "DevicePath `dev/v` must be an absolute path").await;
}

#[tokio::test]
async fn a_pod_is_rejected_if_the_node_can_attach_no_more() {
    let (node, _driver) = start(json!({"nodeAllocatableUpdatePeriodSeconds": 600})).await;
    let attachment = json!({"metadata": {"name": format!("csi-{}", hex::encode(Sha256::digest("hfake.csin1")))},
        "status": {"attached": false, "attachError": {"errorCode": 8}}});
    node.api.create("/apis/storage.k8s.io/v1/volumeattachments", attachment);
    bind(&node, json!({"csi": {"driver": NAME, "volumeHandle": "h"}}));
    run(&node, "p", json!({}));
    let pod = in_phase(&node, "p", "Failed").await;
    assert_eq!(pod["status"]["reason"], "VolumeAttachmentLimitExceeded");
    until(&node, NODE, |n| n["status"]["volumesInUse"].is_null()).await;
}

#[tokio::test]
async fn a_new_node_does_not_inherit_the_drivers_of_an_earlier_one() {
    let node = Node::start_with(|_, api| {
        let owner = json!({"apiVersion": "v1", "kind": "Node", "name": "n1", "uid": "earlier"});
        let old = json!({"metadata": {"name": "n1", "ownerReferences": [owner]},
            "spec": {"drivers": [{"name": "gone.csi", "nodeID": "id-0"}]}});
        api.create(CSI_NODE, old);
    })
    .await;
    let found = until(&node, CSI_NODE, |n| {
        n["metadata"]["ownerReferences"][0]["uid"] != "earlier"
    })
    .await;
    assert_eq!(found["spec"]["drivers"], json!([]));
}
