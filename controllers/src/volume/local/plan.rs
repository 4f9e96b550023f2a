//! Which claims get a local volume, what it looks like, and when its data is deleted.
use keelson_client::ObjectExt;
use keelson_client::events::object_ref;
use keelson_machinery::well_known::SELECTED_NODE;
use keelson_volumes::{Claim, ClaimExt, StorageClass, Volume};
use serde_json::json;
use std::path::Path;

/// The `provisioner` of StorageClasses whose volumes are directories on a node.
pub const LOCAL_PROVISIONER: &str = "keelson.io/local";
/// Names the node that has the volume's directory.
pub const NODE: &str = "keelson.io/local-node";
pub const FINALIZER: &str = "keelson.io/local-volume";
const STORAGE_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";

/// Which claims a node provisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claims {
    /// Those for which the scheduler has selected the node. A worker must not choose whose pods come to it.
    Placed,
    /// Also those of a class that binds at once.
    AlsoUnplaced,
}

/// The default class of k3s. It is created only for a claim, since its own provisioner could not be installed over it.
pub const ALIAS: &str = "local-path";

/// A StorageClass of local volumes.
pub fn local_class(name: &str) -> serde_json::Value {
    json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name},
        "provisioner": LOCAL_PROVISIONER, "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": true,
    })
}

/// Whether the claim may be waiting for the class [`ALIAS`], which a master creates.
pub fn needs_alias(claim: &Claim, claims: Claims) -> bool {
    claims == Claims::AlsoUnplaced
        && claim.class() == Some(ALIAS)
        && claim.volume_name().is_none()
        && claim.annotation(STORAGE_PROVISIONER).is_none()
}

pub fn volume_name(claim: &Claim) -> String {
    format!("pvc-{}", claim.uid())
}

/// Whether the binder has asked for a local volume, and the scheduler has not chosen another node.
pub fn waits_for(claim: &Claim, node: &str, claims: Claims) -> bool {
    claim.volume_name().is_none()
        && claim.annotation(STORAGE_PROVISIONER) == Some(LOCAL_PROVISIONER)
        && claim
            .annotation(SELECTED_NODE)
            .map_or(claims == Claims::AlsoUnplaced, |selected| selected == node)
}

/// The volume for `claim`, `None` while the scheduler has to choose a node, or why there can be none.
pub fn volume(claim: &Claim, class: &StorageClass, node: &str, path: &Path) -> Result<Option<Volume>, String> {
    let placed = claim.annotation(SELECTED_NODE).is_some();
    if class.provisioner != LOCAL_PROVISIONER || (!placed && class.waits_for_consumer()) {
        return Ok(None);
    }
    let spec = claim.spec();
    let refusals = [
        (
            spec.access_modes.iter().flatten().any(|m| m.ends_with("Many")),
            "access modes other than ReadWriteOnce and ReadWriteOncePod",
        ),
        (spec.volume_mode.as_deref() == Some("Block"), "volumeMode Block"),
        (
            spec.data_source.is_some() || spec.data_source_ref.is_some(),
            "a data source",
        ),
        (spec.selector.is_some(), "a selector"),
        (
            spec.volume_attributes_class_name.iter().any(|n| !n.is_empty()),
            "a VolumeAttributesClass",
        ),
        (!class.parameters.is_empty(), "parameters"),
        (
            !placed && class.has_topologies(),
            "allowedTopologies without WaitForFirstConsumer",
        ),
    ];
    if let Some((_, what)) = refusals.iter().find(|(refused, _)| *refused) {
        return Err(format!("local volumes do not support {what}"));
    }
    let here = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
    let volume = json!({
        "metadata": {
            "name": volume_name(claim),
            "annotations": {"pv.kubernetes.io/provisioned-by": LOCAL_PROVISIONER, NODE: node},
            "finalizers": [FINALIZER],
        },
        "spec": {
            "accessModes": spec.access_modes,
            "capacity": {"storage": spec.resources.as_ref().and_then(|r| r.requests.as_ref()?.get("storage"))},
            "claimRef": object_ref(claim),
            "local": {"path": path.to_string_lossy()},
            "mountOptions": class.mount_options,
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
            "persistentVolumeReclaimPolicy": class.reclaim_policy,
            "storageClassName": claim.class(),
        },
    });
    keelson_client::json::from_value(volume)
        .map(Some)
        .map_err(|e| e.to_string())
}

/// What to do about an existing volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reclaim {
    Keep,
    /// Delete the data, and then the object.
    Delete,
    /// Let the deleted object go, and keep the data.
    Forget,
}

pub fn reclaim(volume: &Volume, node: &str) -> Reclaim {
    let deletes = volume.reclaim_policy() == "Delete" && volume.claim_uid().is_some();
    let finished = volume.is_deleting() && !volume.has_finalizer(FINALIZER);
    match volume.phase() {
        _ if finished || volume.annotation(NODE) != Some(node) => Reclaim::Keep,
        "Released" | "Failed" if deletes => Reclaim::Delete,
        _ if volume.is_deleting() && !deletes => Reclaim::Forget,
        _ => Reclaim::Keep,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::untyped::patched;

    #[test]
    fn only_a_released_volume_of_this_node_loses_its_data() {
        let deleted = json!({"deletionTimestamp": "2024-01-01T00:00:00Z"});
        let retain = json!({"persistentVolumeReclaimPolicy": "Retain"});
        for (change, expected) in [
            (json!({}), Reclaim::Delete),
            (json!({"metadata": deleted}), Reclaim::Delete),
            (
                json!({"metadata": deleted, "status": {"phase": "Bound"}}),
                Reclaim::Keep,
            ),
            (json!({"metadata": deleted, "spec": retain}), Reclaim::Forget),
            (json!({"spec": retain}), Reclaim::Keep),
            (json!({"spec": {"claimRef": null}}), Reclaim::Keep),
            (json!({"metadata": {"annotations": {NODE: "other"}}}), Reclaim::Keep),
        ] {
            let released = json!({"metadata": {"annotations": {NODE: "n"}, "finalizers": [FINALIZER]},
                "spec": {"persistentVolumeReclaimPolicy": "Delete", "claimRef": {"uid": "u"}},
                "status": {"phase": "Released"}});
            assert_eq!(reclaim(&patched(released, &change), "n"), expected, "{change}");
        }
    }
}
