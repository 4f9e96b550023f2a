//! Stands in for the provisioner of every StorageClass: it creates, grows and deletes volumes that hold no data.

use crate::{Outcome, SIMULATED_LABEL, Simulation, WORKERS, create_once, delete_now, is_manual, patch_version};
use http::Method;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use keelson_client::{Client, Error, ListParams, Store, untyped};
use keelson_machinery::tree::text;
use keelson_machinery::well_known::SELECTED_NODE;
use keelson_machinery::{meta, quantity};
use serde_json::{Value, json};

const VOLUMES: &str = "/api/v1/persistentvolumes";
/// The annotation with which the controller manager requests a volume for a claim.
const PROVISIONER_ANNOTATION: &str = "volume.kubernetes.io/storage-provisioner";

/// Returns the default StorageClass of a cluster with simulated nodes.
pub fn default_storage_class() -> Value {
    json!({
        "metadata": {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": SIMULATED_LABEL,
        "allowVolumeExpansion": true,
    })
}

pub async fn run(simulation: &Simulation) {
    let (claims, claim_queue) = simulation.watch::<PersistentVolumeClaim>(ListParams::default()).await;
    let (volumes, volume_queue) = simulation
        .watch::<PersistentVolume>(ListParams::labels(SIMULATED_LABEL))
        .await;
    let client = simulation.client.clone();
    let store = volumes.store();
    let provisioning = claim_queue.run(WORKERS, move |key| {
        serve_claim(client.clone(), json!(claims.store().get(&key)), store.clone())
    });
    let client = simulation.client.clone();
    let reclaiming = volume_queue.run(WORKERS, move |name| {
        reclaim(client.clone(), json!(volumes.store().get(&name)))
    });
    tokio::join!(provisioning, reclaiming);
}

async fn serve_claim(client: Client, claim: Value, volumes: Store<PersistentVolume>) -> Outcome {
    if is_manual(&claim) || meta::deletion_timestamp(&claim).is_some() {
        return Ok(None);
    }
    let volume_name = text(&claim["spec"]["volumeName"]);
    let requested = text(&claim["spec"]["resources"]["requests"]["storage"]);
    let capacity = json!({"storage": requested});
    let must_grow =
        quantity::compare(requested, text(&claim["status"]["capacity"]["storage"])).is_some_and(|order| order.is_gt());
    if volume_name.is_empty() && meta::annotation(&claim, PROVISIONER_ANNOTATION).is_some() {
        provision(&client, &claim, &capacity).await?;
    } else if must_grow && volumes.contains(volume_name) {
        let patch = json!({"spec": {"capacity": capacity}});
        untyped::send(
            &client,
            Method::PATCH,
            &format!("{VOLUMES}/{volume_name}"),
            Some(&patch),
        )
        .await?;
        let path = format!(
            "/api/v1/namespaces/{}/persistentvolumeclaims/{}/status",
            meta::namespace(&claim),
            meta::name(&claim)
        );
        patch_version(&client, &path, &claim, json!({"status": {"capacity": capacity}})).await?;
    }
    Ok(None)
}

async fn provision(client: &Client, claim: &Value, capacity: &Value) -> Result<(), Error> {
    let spec = &claim["spec"];
    let class_name =
        meta::annotation(claim, "volume.beta.kubernetes.io/storage-class").unwrap_or(text(&spec["storageClassName"]));
    let class_path = format!("/apis/storage.k8s.io/v1/storageclasses/{}", untyped::escape(class_name));
    let class = untyped::send(client, Method::GET, &class_path, None).await?;
    if class["volumeBindingMode"] == "WaitForFirstConsumer" && meta::annotation(claim, SELECTED_NODE).is_none() {
        return Ok(());
    }
    let name = format!("pvc-{}", meta::uid(claim));
    let volume = json!({
        "metadata": {
            "name": name,
            "labels": {SIMULATED_LABEL: "true"},
            "annotations": {"pv.kubernetes.io/provisioned-by": class["provisioner"]},
        },
        "spec": {
            "capacity": capacity,
            "accessModes": spec["accessModes"],
            "volumeMode": spec["volumeMode"],
            "storageClassName": class_name,
            "persistentVolumeReclaimPolicy": class["reclaimPolicy"],
            "hostPath": {"path": format!("/simulated/{name}")},
            "claimRef": {
                "apiVersion": "v1", "kind": "PersistentVolumeClaim",
                "namespace": meta::namespace(claim), "name": meta::name(claim), "uid": meta::uid(claim),
            },
        },
    });
    create_once(client, VOLUMES, &volume).await
}

async fn reclaim(client: Client, volume: Value) -> Outcome {
    let is_released = matches!(text(&volume["status"]["phase"]), "Released" | "Failed");
    if is_released
        && volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
        && meta::deletion_timestamp(&volume).is_none()
    {
        delete_now(&client, &format!("{VOLUMES}/{}", meta::name(&volume)), &volume).await?;
    }
    Ok(None)
}
