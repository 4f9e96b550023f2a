//! Attaching and detaching. The tests play the CSI driver and the kubelet.
use crate::volumes::{CLAIMS, VOLUMES, claim, using, volume, with};
use crate::world::World;
use serde_json::{Value, json};

const ATTACHMENTS: &str = "storage.k8s.io/v1/volumeattachments";
const UNIQUE_NAME: &str = "kubernetes.io/csi/disks.example.com^disk-1";
/// The SHA-256 of handle, driver and node.
const ON_A: &str = "csi-a75f46f3a894e4b573feff7f1f7abee91a85f6723ec6886c822ebdde38d1b0e1";
const ON_B: &str = "csi-87279e5020c9da82d4853172a33168e461a6e757090c905c7ea4ef2447c5f812";

/// Two nodes and a claim, which a pod on the first node uses.
async fn start(access_mode: &str) -> World {
    let w = World::start().await;
    for node in ["a", "b"] {
        w.node(node).await;
        let managed = json!({"volumes.kubernetes.io/controller-managed-attach-detach": "true"});
        w.collection("v1/nodes")
            .patch(node, json!({"metadata": {"annotations": managed}}))
            .await;
    }
    let moded = |object| with(object, "accessModes", json!([access_mode]));
    w.collection(VOLUMES).create("disk", moded(volume("1Gi"))).await;
    w.core(CLAIMS).create("data", moded(claim("1Gi"))).await;
    w.create_pod("first", using("data", "a")).await;
    w
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exclusive_volume_moves_only_after_it_is_unmounted_and_detached() {
    let w = start("ReadWriteOnce").await;
    let (attachments, nodes) = (w.collection(ATTACHMENTS), w.collection("v1/nodes"));
    let spec = json!({"attacher": "disks.example.com", "nodeName": "a", "source": {"persistentVolumeName": "disk"}});
    attachments.await_eq(ON_A, "/spec", spec).await;
    attachments
        .patch(ON_A, json!({"metadata": {"finalizers": ["example.com/driver"]}}))
        .await;
    let status = format!("{ON_A}/status");
    attachments
        .patch(&status, json!({"status": {"attachError": {"message": "busy"}}}))
        .await;
    assert!(w.await_event("first", "FailedAttachVolume").await.ends_with("busy"));
    assert_eq!(nodes.get("a", "/status/volumesAttached").await, Value::Null);
    attachments
        .patch(&status, json!({"status": {"attached": true, "attachError": null}}))
        .await;
    nodes
        .await_eq("a", "/status/volumesAttached/0/name", json!(UNIQUE_NAME))
        .await;
    nodes
        .patch("a/status", json!({"status": {"volumesInUse": [UNIQUE_NAME]}}))
        .await;

    w.create_pod("second", using("data", "b")).await;
    assert!(
        w.await_event("second", "FailedAttachVolume")
            .await
            .ends_with("already used by pod(s) first")
    );
    w.core("pods").delete("first").await;
    // This pod's event shows that the controller has seen the deletion.
    w.create_pod("third", using("data", "b")).await;
    w.await_event("third", "FailedAttachVolume").await;
    assert_eq!(attachments.get(ON_A, "/metadata/deletionTimestamp").await, Value::Null);

    nodes.patch("a/status", json!({"status": {"volumesInUse": null}})).await;
    attachments.await_set(ON_A, "/metadata/deletionTimestamp").await;
    assert_eq!(nodes.get("a", "/status/volumesAttached").await, Value::Null);
    assert_eq!(attachments.get(ON_B, "").await, Value::Null);
    attachments.patch(ON_A, json!({"metadata": {"finalizers": null}})).await;
    attachments.await_set(ON_B, "/spec").await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_volume_is_attached_everywhere_unless_its_driver_needs_no_attaching() {
    let w = start("ReadWriteMany").await;
    let attachments = w.collection(ATTACHMENTS);
    w.create_pod("second", using("data", "b")).await;
    attachments.await_set("", "/items/1").await;
    let drivers = w.collection("storage.k8s.io/v1/csidrivers");
    drivers
        .create("disks.example.com", json!({"spec": {"attachRequired": false}}))
        .await;
    attachments.await_eq("", "/items", json!([])).await;
    w.stop().await;
}
