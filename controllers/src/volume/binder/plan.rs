//! The next step for a claim or a volume.
use k8s_openapi::api::core::v1::PersistentVolumeClaimStatus;
use k8s_openapi::apimachinery::pkg::api::resource;
use keelson_client::ObjectExt;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::well_known::{BIND_COMPLETED, SELECTED_NODE};
use keelson_volumes::matching::{best_volume, default_class, mismatch, same_mode};
use keelson_volumes::{Claim, ClaimExt, StorageClass, Volume};
use std::sync::Arc;

const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
const MIGRATED_TO: &str = "pv.kubernetes.io/migrated-to";
const PRE_RESIZE_CAPACITY: &str = "volume.alpha.kubernetes.io/pre-resize-capacity";
/// The prefix of upstream's built-in plugins, none of which exists here.
const IN_TREE: &str = "kubernetes.io/";

/// What to do about a claim.
#[derive(Debug, PartialEq)]
pub enum ClaimStep<'a> {
    /// Makes whichever writes of the binding are missing.
    Bind(&'a Volume),
    SetClass(&'a str),
    /// Asks this external provisioner for a volume.
    Provision(&'a str),
    AwaitConsumer,
    AwaitNamedVolume,
    /// With the type, reason and message of an event.
    Pending(&'static str, &'static str, String),
    /// With the reason and message of a warning.
    Lost(&'static str, &'static str),
}

/// `volumes` must include the one that the claim names, or else all that might match it.
pub fn claim_step<'a>(claim: &Claim, volumes: &'a [Arc<Volume>], classes: &'a [Arc<StorageClass>]) -> ClaimStep<'a> {
    use ClaimStep::{AwaitNamedVolume, Bind, Lost, Pending};
    let was_bound = claim.annotation(BIND_COMPLETED).is_some();
    let Some(name) = claim.volume_name() else {
        if was_bound {
            return Lost(
                "ClaimLost",
                "Bound claim has lost reference to PersistentVolume. Data on the volume is lost!",
            );
        }
        return find_volume(claim, volumes, classes);
    };
    match (volumes.iter().find(|v| v.name() == name), was_bound) {
        (None, false) => AwaitNamedVolume,
        (None, true) => Lost(
            "ClaimLost",
            "Bound claim has lost its PersistentVolume. Data on the volume is lost!",
        ),
        (Some(v), true) if v.spec.claim_ref.is_none() || v.claim_uid() == Some(claim.uid()) => Bind(v),
        (Some(_), true) => Lost(
            "ClaimMisbound",
            "Two claims are bound to the same volume, this one is bound incorrectly",
        ),
        (Some(v), false) if v.points_to(claim) => Bind(v),
        (Some(v), false) if v.spec.claim_ref.is_some() => {
            let message = format!("volume {name:?} already bound to a different claim.");
            Pending("Warning", "FailedBinding", message)
        }
        (Some(v), false) => mismatch(v, claim).map_or(Bind(v), |why| {
            let message = format!("Cannot bind to requested volume {name:?}: {}", why.message(name));
            Pending("Warning", "VolumeMismatch", message)
        }),
    }
}

fn find_volume<'a>(claim: &Claim, volumes: &'a [Arc<Volume>], classes: &'a [Arc<StorageClass>]) -> ClaimStep<'a> {
    let class = classes.iter().find(|c| Some(c.name()) == claim.class());
    let delayed = class.is_some_and(|c| c.waits_for_consumer());
    if let Some(volume) = best_volume(claim, volumes, delayed) {
        return ClaimStep::Bind(volume);
    }
    if let (None, Some(default)) = (claim.class(), default_class(classes)) {
        return ClaimStep::SetClass(default);
    }
    if delayed && claim.annotation(SELECTED_NODE).is_none() {
        return ClaimStep::AwaitConsumer;
    }
    let failed = |message| ClaimStep::Pending("Warning", "ProvisioningFailed", message);
    let provisioner = class.map(|c| c.provisioner.as_str());
    match (claim.class().unwrap_or_default(), provisioner) {
        ("", _) => {
            let message = "no persistent volumes available for this claim and no storage class is set";
            ClaimStep::Pending("Normal", "FailedBinding", message.into())
        }
        (name, None) => failed(format!("storageclass.storage.k8s.io {name:?} not found")),
        (_, Some(plugin)) if plugin.starts_with(IN_TREE) => failed(no_plugin(plugin)),
        (_, Some(external)) => ClaimStep::Provision(external),
    }
}

fn no_plugin(name: &str) -> String {
    format!("no volume plugin matched name: {name}")
}

/// The status of a claim in `phase`, with the volume that it is bound to.
pub fn claim_status(claim: &Claim, phase: &str, volume: Option<&Volume>) -> PersistentVolumeClaimStatus {
    let mut status = claim.status.clone().unwrap_or_default();
    status.phase = Some(phase.to_owned());
    status.access_modes = volume.map(|v| v.spec.access_modes.clone());
    // Once the claim is bound, capacity and attributes class belong to the resizer.
    if volume.is_none() || claim.phase() != phase {
        status.capacity = volume.map(|v| {
            let mut capacity = v.spec.capacity.clone();
            if let Some(size) = v.annotation(PRE_RESIZE_CAPACITY).filter(|s| Quantity::parse(s).is_ok()) {
                capacity.insert("storage".into(), resource::Quantity(size.into()));
            }
            capacity
        });
    }
    if volume.is_none() || claim.phase() == "Pending" {
        status.current_volume_attributes_class_name = volume.and_then(Volume::attributes_class).map(str::to_owned);
    }
    status
}

/// What to do about a volume.
#[derive(Debug, PartialEq)]
pub enum VolumeStep {
    Nothing,
    Phase(&'static str),
    /// Its claim was bound to another volume.
    Unbind,
    ModeMismatch,
    /// Nobody can reclaim it; with the reason and message of a warning.
    Fail(&'static str, String),
}

/// `claim` is the one that has the name in the volume's `claimRef`.
pub fn volume_step(volume: &Volume, claim: Option<&Claim>) -> VolumeStep {
    let Some(uid) = volume.claim_uid() else {
        return VolumeStep::Phase("Available");
    };
    let Some(claim) = claim.filter(|c| c.uid() == uid) else {
        return release(volume);
    };
    match claim.volume_name() {
        None if same_mode(volume, claim) => VolumeStep::Nothing,
        None => VolumeStep::ModeMismatch,
        Some(name) if name == volume.name() => VolumeStep::Phase("Bound"),
        Some(_) if volume.annotation(PROVISIONED_BY).is_some() && volume.reclaim_policy() == "Delete" => {
            release(volume)
        }
        Some(_) => VolumeStep::Unbind,
    }
}

fn release(volume: &Volume) -> VolumeStep {
    match (volume.phase(), volume.reclaim_policy()) {
        ("Failed", _) | ("Released", "Retain") => VolumeStep::Nothing,
        ("Released", _) if volume.annotation(MIGRATED_TO).is_some() => VolumeStep::Nothing,
        ("Released", "Delete") => {
            missing_deleter(volume).map_or(VolumeStep::Nothing, |why| VolumeStep::Fail("VolumeFailedDelete", why))
        }
        ("Released", _) => VolumeStep::Fail("VolumeFailedRecycle", "No recycler plugin found for the volume!".into()),
        _ => VolumeStep::Phase("Released"),
    }
}

/// Why no external provisioner will delete `volume`.
fn missing_deleter(volume: &Volume) -> Option<String> {
    match volume.annotation(PROVISIONED_BY).filter(|by| !by.is_empty()) {
        Some(by) => by.starts_with(IN_TREE).then(|| no_plugin(by)),
        None if volume.csi().is_some() => None,
        None => Some(format!(
            "error getting deleter volume plugin for volume {:?}: no deletable volume plugin matched",
            volume.name()
        )),
    }
}
