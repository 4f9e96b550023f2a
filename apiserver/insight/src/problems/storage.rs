//! Claims, volumes and their classes.

use super::{Action, Evidence, Layer, NextStep, PATIENCE_SECONDS, Problem, Subject, Survey, decoder, quote};
use crate::Result;
use crate::view::{Lookup, built_in};
use keelson_machinery::meta;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::tree::{items, strings, text};
use keelson_machinery::well_known::{DEFAULT_STORAGE_CLASS, SELECTED_NODE, STORAGE_CLASS};
use serde_json::Value;

/// The number of volumes that are compared with a claim that none fits.
const COMPARED_VOLUMES_MAX: usize = 50;
/// The provisioner of a class whose volumes an administrator creates.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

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
                NextStep::new(
                    format!("Remove the annotation {} from one", DEFAULT_STORAGE_CLASS[0]),
                    Subject::from_object(first).edit(),
                ),
            ));
        }
        for volume in self.suspects("persistentvolumes").await? {
            let (subject, status) = (Subject::from_object(&volume), &volume["status"]);
            if meta::deletion_timestamp(&volume).is_some() {
                continue;
            }
            let next = NextStep::new("Save its data if you need it, and then delete it", subject.delete());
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
        if meta::deletion_timestamp(claim).is_some() {
            return Ok(None);
        }
        let name = meta::annotation(claim, STORAGE_CLASS).unwrap_or(text(&spec["storageClassName"]));
        let class = self.view.get("storageclasses", "", name).await?;
        let mut mismatch = None;
        if !matches!(&class, Lookup::Found(class) if class["provisioner"] != NO_PROVISIONER)
            || spec["volumeName"].is_string()
        {
            mismatch = self.closest_volume(claim, name).await?;
        }
        if let (Lookup::Missing, None) = (&class, &mismatch) {
            let what = format!("is pending, because StorageClass {name:.253} does not exist");
            let advice = "Create that class, or replace the claim by one of an existing class";
            let next = NextStep::new(advice, Action::list("StorageClass", "", ""));
            let mut problem = subject.warning("StorageClassMissing", what, next).caused_by(name);
            problem.uses.push(Subject::new("StorageClass", "", name));
            return Ok(Some(problem));
        }
        let class = class.into_tree();
        let is_due = meta::annotation(claim, SELECTED_NODE).is_some() || class["volumeBindingMode"] == "Immediate";
        let event = self.warning(&subject, claim, &[""]).await?;
        let evidence = event.as_ref().map(Evidence::from_event);
        if let Some((volume, why)) = mismatch {
            let next = NextStep::new("Make the claim and the volume agree", volume.manifest());
            let mut problem = subject.warning("ClaimPending", format!("is pending, because {volume} {why}"), next);
            problem.uses.push(volume);
            return Ok(Some(problem.shown_by(evidence)));
        }
        let why = match event {
            Some(event) => quote(&event["message"]),
            None if name.is_empty() => "it has no StorageClass, and no PersistentVolume fits it".into(),
            None if is_due && self.lifetime(claim) > PATIENCE_SECONDS => {
                let provisioner = quote(&class["provisioner"]);
                format!("the provisioner {provisioner} of StorageClass {name:.253} has made no volume")
            }
            None => return Ok(None),
        };
        let next = NextStep::new(
            "Give it a class whose provisioner runs, or a volume that fits",
            subject.describe(),
        );
        let problem = subject.warning("ClaimPending", format!("is pending: {why}"), next);
        Ok(Some(problem.caused_by(why).shown_by(evidence)))
    }

    /// Returns the volume that a claim was probably meant for, and why it does not fit. It is none if one does fit.
    async fn closest_volume(&self, claim: &Value, class: &str) -> Result<Option<(Subject, String)>> {
        let named = text(&claim["spec"]["volumeName"]);
        if self.view.lacks("persistentvolumes", "", named).await? {
            return Ok(Some((
                Subject::new("PersistentVolume", "", named),
                "does not exist".into(),
            )));
        }
        let decode = decoder("persistentvolumes", "metadata(name,labels),spec,status(phase)")?;
        let mut volumes = self.view.list(built_in("persistentvolumes")?).await?;
        volumes.retain(|volume| !volume.is_damaged && (named.is_empty() || *volume.meta.name == *named));
        let unbound = volumes
            .iter()
            .filter(|volume| !named.is_empty() || !volume.digest.is_well);
        let mut closest: Option<(Subject, String)> = None;
        for volume in unbound.take(COMPARED_VOLUMES_MAX).map(|volume| decode(volume)) {
            let differences = differences(claim, class, &volume);
            if differences.is_empty() {
                return Ok(None);
            }
            let has_class = text(&volume["spec"]["storageClassName"]) == class;
            if has_class || !named.is_empty() {
                closest = Some((Subject::from_object(&volume), differences.join(", and ")));
            }
        }
        Ok(closest)
    }
}

/// Returns each reason why a volume does not fit a claim, as a predicate.
fn differences(claim: &Value, class: &str, volume: &Value) -> Vec<String> {
    let wanted = &claim["spec"];
    let offered = &volume["spec"];
    let mut found = Vec::new();
    let holder = &offered["claimRef"];
    let is_holder = holder["name"] == meta::name(claim) && holder["namespace"] == meta::namespace(claim);
    if volume["status"]["phase"] == "Released" {
        found.push("is Released, and still has the claimRef of a deleted claim".into());
    } else if holder.is_object() && !is_holder {
        let holder = Subject::new(
            "PersistentVolumeClaim",
            text(&holder["namespace"]),
            text(&holder["name"]),
        );
        found.push(format!("is taken by {holder}"));
    }
    if text(&offered["storageClassName"]) != class {
        let own = quote(&offered["storageClassName"]);
        found.push(format!(
            "has the storageClassName {own:?}, where the claim has {class:.253}"
        ));
    }
    let requested = text(&wanted["resources"]["requests"]["storage"]);
    let capacity = text(&offered["capacity"]["storage"]);
    let bytes = |text| Quantity::parse(text).map_or(0.0, Quantity::as_f64);
    if bytes(capacity) < bytes(requested) {
        found.push(format!(
            "is too small: its capacity is {capacity}, and the claim requests {requested}"
        ));
    }
    let modes = items(&offered["accessModes"]);
    if let Some(mode) = items(&wanted["accessModes"]).iter().find(|mode| !modes.contains(mode)) {
        let own = strings(&offered["accessModes"]).join(", ");
        found.push(format!("lacks the access mode {}, and has {own}", text(mode)));
    }
    if offered["volumeMode"] != wanted["volumeMode"] {
        found.push(format!("has the volumeMode {}", text(&offered["volumeMode"])));
    }
    let labels = &volume["metadata"]["labels"];
    let selector = wanted.get("selector").and_then(super::selector);
    if let Some(selector) = selector.filter(|selector| !selector.matches(|key| labels[key].as_str())) {
        found.push(format!(
            "does not match the claim's selector {:.200}",
            selector.to_string()
        ));
    }
    found
}
