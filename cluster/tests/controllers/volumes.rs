//! Binding, provisioning, expansion and protection of volumes, with their admission plugins.
use crate::world::World;
use serde_json::{Value, json};
use std::collections::HashSet;

pub const CLAIMS: &str = "persistentvolumeclaims";
pub const VOLUMES: &str = "v1/persistentvolumes";
const CLASSES: &str = "storage.k8s.io/v1/storageclasses";

pub fn claim(size: &str) -> Value {
    json!({"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}})
}

pub fn volume(size: &str) -> Value {
    json!({"spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": size},
        "csi": {"driver": "disks.example.com", "volumeHandle": "disk-1"}}})
}

pub fn using(claim: &str, node: &str) -> Value {
    json!({"nodeName": node, "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]})
}

pub fn with(mut object: Value, field: &str, value: Value) -> Value {
    object["spec"][field] = value;
    object
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn competing_claims_get_a_volume_each() {
    let w = World::start().await;
    let (claims, volumes) = (w.core(CLAIMS), w.collection(VOLUMES));
    let names = ["a", "b", "c", "d", "e", "f"];
    // Static binding needs no StorageClass of this name.
    let manual = |object| with(object, "storageClassName", json!("manual"));
    for name in names {
        claims.create(name, manual(claim("1Gi"))).await;
    }
    w.await_event("a", "ProvisioningFailed").await;
    for name in names {
        volumes.create(name, manual(volume("2Gi"))).await;
    }
    let mut taken = HashSet::new();
    for name in names {
        claims.await_eq(name, "/status/capacity/storage", json!("2Gi")).await;
        let bound = claims.get(name, "/spec/volumeName").await;
        assert_eq!(volumes.get(bound.as_str().unwrap(), "/spec/claimRef/name").await, name);
        assert!(taken.insert(bound));
    }
    let owner = volumes.get("a", "/spec/claimRef/name").await;
    volumes.delete("a").await;
    volumes.patch("a", json!({"metadata": {"finalizers": null}})).await;
    claims.await_phase(owner.as_str().unwrap(), "Lost").await;

    // A retained volume can be used again once an administrator has cleared its reference.
    claims
        .delete(volumes.get("b", "/spec/claimRef/name").await.as_str().unwrap())
        .await;
    volumes.await_phase("b", "Released").await;
    claims
        .create("heir", with(manual(claim("1Gi")), "volumeName", json!("b")))
        .await;
    assert!(w.await_event("heir", "FailedBinding").await.contains("already bound"));
    volumes.patch("b", json!({"spec": {"claimRef": null}})).await;
    claims.await_phase("heir", "Bound").await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_claim_is_provisioned_by_the_default_class_and_grows() {
    let w = World::start().await;
    let (claims, volumes, classes) = (w.core(CLAIMS), w.collection(VOLUMES), w.collection(CLASSES));
    let early = claims.create("early", claim("1Gi")).await;
    let class = json!({"provisioner": "disks.example.com", "volumeBindingMode": "WaitForFirstConsumer",
        "metadata": {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}});
    classes.create("disks", class).await;
    assert_eq!(
        claims.create("late", claim("1Gi")).await["spec"]["storageClassName"],
        "disks"
    );
    let classless = with(claim("1Gi"), "storageClassName", json!(""));
    assert_eq!(
        claims.create("classless", classless).await["spec"]["storageClassName"],
        ""
    );
    w.await_event("early", "WaitForFirstConsumer").await;
    w.create_pod("p", using("early", "")).await;
    assert_eq!(
        w.await_event("early", "WaitForPodScheduled").await,
        "waiting for pod p to be scheduled"
    );

    claims
        .patch(
            "early",
            json!({"metadata": {"annotations": {"volume.kubernetes.io/selected-node": "n"}}}),
        )
        .await;
    let provisioner = "/metadata/annotations/volume.kubernetes.io~1storage-provisioner";
    claims.await_eq("early", provisioner, json!("disks.example.com")).await;
    let reference = json!({"namespace": "default", "name": "early", "uid": early["metadata"]["uid"]});
    volumes.create("made", with(volume("1Gi"), "claimRef", reference)).await;
    claims.await_phase("early", "Bound").await;

    let refused = claims.try_patch("early", claim("2Gi")).await.unwrap_err();
    assert!(
        refused.is_forbidden() && refused.to_string().ends_with("must support resize"),
        "{refused}"
    );
    classes.patch("disks", json!({"allowVolumeExpansion": true})).await;
    claims.patch("early", claim("2Gi")).await;
    w.await_event("early", "ExternalExpanding").await;

    volumes
        .patch("made", json!({"spec": {"persistentVolumeReclaimPolicy": "Recycle"}}))
        .await;
    claims.delete("early").await;
    volumes.await_phase("made", "Failed").await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn storage_in_use_outlives_its_deletion() {
    let w = World::with_node("n").await;
    let class = json!({"driverName": "disks.example.com", "parameters": {"iops": "1"}});
    let kinds = [
        (w.collection("storage.k8s.io/v1/volumeattributesclasses"), class, "vac"),
        (w.collection(VOLUMES), volume("1Gi"), "pv"),
        (w.core(CLAIMS), claim("1Gi"), "pvc"),
    ];
    for name in ["used", "unused"] {
        for (objects, object, short) in &kinds {
            let mut object = object.clone();
            if let Some(spec) = object.get_mut("spec") {
                spec["volumeAttributesClassName"] = name.into();
            }
            let created = objects.create(name, object).await;
            assert_eq!(
                created["metadata"]["finalizers"],
                json!([format!("kubernetes.io/{short}-protection")])
            );
        }
        w.core(CLAIMS).await_phase(name, "Bound").await;
    }
    w.create_pod("p", using("used", "n")).await;
    for (objects, ..) in &kinds {
        objects.delete("used").await;
        objects.delete("unused").await;
    }
    for (objects, ..) in &kinds {
        objects.await_gone("unused").await;
        assert!(objects.get("used", "").await.is_object());
    }
    w.core("pods").delete("p").await;
    for (objects, ..) in &kinds {
        objects.await_gone("used").await;
    }
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ephemeral_volume_gets_a_claim_of_its_own() {
    let w = World::start().await;
    let claims = w.core(CLAIMS);
    claims.create("p-tmp", claim("9Gi")).await;
    let volume = json!({"name": "tmp", "ephemeral": {"volumeClaimTemplate": claim("1Gi")}});
    w.create_pod("p", json!({"volumes": [volume]})).await;
    assert!(
        w.await_event("p", "FailedBinding")
            .await
            .ends_with("(pod is not owner)")
    );
    claims.delete("p-tmp").await;
    claims
        .await_eq("p-tmp", "/spec/resources/requests/storage", json!("1Gi"))
        .await;
    w.core("pods").delete("p").await;
    claims.await_gone("p-tmp").await;
    w.stop().await;
}
