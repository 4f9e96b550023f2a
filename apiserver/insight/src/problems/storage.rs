//! Claims, volumes and their classes.

use super::{Layer, PATIENCE_SECONDS, Problem, Subject, Survey, quote};
use crate::Result;
use crate::view::Lookup;
use keelson_machinery::meta;
use keelson_machinery::tree::text;
use keelson_machinery::well_known::{DEFAULT_STORAGE_CLASS, SELECTED_NODE, STORAGE_CLASS};
use serde_json::Value;

/// The claim behind a volume of a pod.
pub fn claim_name(pod: &str, volume: &Value) -> Option<String> {
    let named = volume["persistentVolumeClaim"]["claimName"].as_str().map(String::from);
    named.or_else(|| {
        volume
            .get("ephemeral")
            .map(|_| format!("{pod}-{}", text(&volume["name"])))
    })
}

impl Survey<'_> {
    pub(super) async fn storage(&mut self) -> Result<()> {
        let is_default = |class: &Value| {
            DEFAULT_STORAGE_CLASS
                .iter()
                .any(|key| meta::annotation(class, key) == Some("true"))
        };
        if let [first, second, ..] = &Vec::from_iter(self.suspects("storageclasses").await?.filter(is_default))[..] {
            let what = format!(
                "is a default class, and so is {}: new claims get the newer one",
                meta::name(second)
            );
            self.add(Subject::from_object(first).warning(
                "TwoDefaultStorageClasses",
                what,
                format!("Remove the annotation {} from one", DEFAULT_STORAGE_CLASS[0]),
            ));
        }
        for volume in self.suspects("persistentvolumes").await? {
            let (subject, status) = (Subject::from_object(&volume), &volume["status"]);
            let next = format!("Save its data if you need it, and then {}", subject.kubectl("delete"));
            let is_kept = volume["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
                || self.age(&status["lastPhaseTransitionTime"]) > PATIENCE_SECONDS;
            self.add(match text(&status["phase"]) {
                "Failed" => subject.warning(
                    "VolumeFailed",
                    format!("cannot be reclaimed: {}", quote(&status["message"])),
                    next,
                ),
                "Released" if is_kept => {
                    subject.info("VolumeReleased", "has lost its claim, and no other can bind it", next)
                }
                _ => continue,
            });
        }
        for claim in self.suspects("persistentvolumeclaims").await? {
            if let Some(problem) = self.claim(&claim).await? {
                let problem = self.add(problem.at(Layer::Storage)).clone();
                self.unbound_claims
                    .insert((meta::namespace(&claim).into(), meta::name(&claim).into()), problem);
            }
        }
        Ok(())
    }

    async fn claim(&mut self, claim: &Value) -> Result<Option<Problem>> {
        let (subject, spec) = (Subject::from_object(claim), &claim["spec"]);
        if claim["status"]["phase"] == "Lost" {
            let what = format!("has lost its PersistentVolume {}", quote(&spec["volumeName"]));
            return Ok(Some(subject.critical(
                "ClaimLost",
                what,
                "Create the PersistentVolume again, or replace the claim",
            )));
        }
        let name = meta::annotation(claim, STORAGE_CLASS).unwrap_or(text(&spec["storageClassName"]));
        let class = self.view.get("storageclasses", "", name).await?;
        if let Lookup::Missing = class {
            let what = format!("is pending, because StorageClass {name:.253} does not exist");
            let next = "Create that class, or create the claim again with one from `kubectl get storageclasses`";
            return Ok(Some(subject.warning("StorageClassMissing", what, next).caused_by(name)));
        }
        let is_due =
            meta::annotation(claim, SELECTED_NODE).is_some() || class.into_tree()["volumeBindingMode"] == "Immediate";
        let why = match self.warning(&subject, claim, &[""]).await? {
            Some(event) => quote(&event["message"]),
            None if name.is_empty() => "it has no StorageClass, and no PersistentVolume fits it".into(),
            None if is_due && self.lifetime(claim) > PATIENCE_SECONDS => {
                format!("the provisioner of StorageClass {name:.253} has made no volume")
            }
            None => return Ok(None),
        };
        let next = format!(
            "Give it a class whose provisioner runs, or a volume that fits: {}",
            subject.kubectl("describe")
        );
        Ok(Some(
            subject
                .warning("ClaimPending", format!("is pending: {why}"), next)
                .caused_by(why),
        ))
    }
}
