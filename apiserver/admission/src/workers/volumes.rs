//! A worker and PersistentVolumes. It provisions local ones, and a claim that binds to one draws its pods to the worker.

use super::{Restriction, Write};
use crate::{Operation, core_object};
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{same, text};
use keelson_machinery::well_known::SELECTED_NODE;
use serde_json::{Value, json};

const PROVISIONER: &str = "keelson.io/local";
const LOCAL_NODE: &str = "keelson.io/local-node";
const STORAGE_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";

/// Any other source could name a Secret, which the Node authorizer would then let the node read.
fn is_local_to(volume: &Value, node: &str) -> bool {
    let here = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
    let affinity = json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}});
    volume["spec"]["local"].is_object()
        && meta::annotation(volume, LOCAL_NODE) == Some(node)
        && same(&volume["spec"]["nodeAffinity"], &affinity)
}

impl Restriction {
    pub(super) async fn volume(&self, w: &Write<'_>) -> Result<(), ApiError> {
        let operation = w.request.operation;
        if !is_local_to(if operation == Operation::Create { w.new } else { w.old }, w.node) {
            return w.refuse("write this volume: a node may only write its own local volumes");
        }
        match operation {
            Operation::Create => self.new_volume(w).await,
            Operation::Update => {
                let [mut new, old] = [w.new, w.old].map(|volume| {
                    let metadata = &volume["metadata"];
                    json!([volume["spec"], metadata["labels"], metadata["annotations"]])
                });
                if !same(&new[0]["capacity"], &old[0]["capacity"]) && self.has_requested_size(w.new).await? {
                    new[0]["capacity"] = old[0]["capacity"].clone();
                }
                match same(&new, &old) {
                    true => Ok(()),
                    false => w.refuse("modify anything of a volume but its finalizers"),
                }
            }
            Operation::Delete | Operation::Connect => Ok(()),
        }
    }

    async fn claim(&self, reference: &Value) -> Result<Option<Value>, ApiError> {
        match [text(&reference["namespace"]), text(&reference["name"])] {
            ["", _] | [_, ""] => Ok(None),
            [namespace, name] => core_object(&self.objects, "persistentvolumeclaims", namespace, name).await,
        }
    }

    /// A volume may grow to what its claim requests.
    async fn has_requested_size(&self, volume: &Value) -> Result<bool, ApiError> {
        let claim = self.claim(&volume["spec"]["claimRef"]).await?.unwrap_or_default();
        Ok(claim["spec"]["volumeName"] == meta::name(volume)
            && volume["spec"]["capacity"] == json!({"storage": claim["spec"]["resources"]["requests"]["storage"]}))
    }

    /// The reference has the claim's UID, so the volume never binds to a later claim of that name.
    async fn new_volume(&self, w: &Write<'_>) -> Result<(), ApiError> {
        let reference = &w.new["spec"]["claimRef"];
        let claim = self.claim(reference).await?;
        let is_for = |claim: &Value| {
            meta::uid(claim) == text(&reference["uid"])
                && meta::name(w.new) == format!("pvc-{}", meta::uid(claim))
                && meta::annotation(claim, SELECTED_NODE) == Some(w.node)
                && meta::annotation(claim, STORAGE_PROVISIONER) == Some(PROVISIONER)
        };
        match claim.as_ref().is_some_and(is_for) {
            true => Ok(()),
            false => w.refuse("create a volume, except for a claim for which the scheduler has selected it"),
        }
    }
}
