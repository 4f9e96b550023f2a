//! Which volume and which class suit a claim.
use crate::common::metadata::Meta;
use crate::volume::objects::{Claim, ClaimExt, Volume};
use keelson_client::DynamicObject;
use keelson_machinery::labels::Selector;
use std::cmp::Reverse;
use std::sync::Arc;

const DEFAULT_MARKS: [&str; 2] = [
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
];

/// Whether both are block devices or both are file systems.
pub fn same_mode(volume: &Volume, claim: &Claim) -> bool {
    (volume.mode() == Some("Block")) == (claim.spec().volume_mode.as_deref() == Some("Block"))
}

/// Why `volume` cannot serve `claim`. The class of a reserved volume does not matter.
pub fn mismatch(volume: &Volume, claim: &Claim) -> Option<String> {
    let spec = claim.spec();
    let attributes_class = spec.volume_attributes_class_name.as_deref().unwrap_or_default();
    let why = if volume.is_deleting() {
        return Some(format!("the volume is marked for deletion {:?}", volume.name()));
    } else if volume.size() < claim.request() {
        "requested PV is too small"
    } else if volume.class() != claim.class().unwrap_or_default() && !volume.points_to(claim) {
        "storageClassName does not match"
    } else if volume.attributes_class().unwrap_or_default() != attributes_class {
        "volumeAttributesClassName does not match"
    } else if !same_mode(volume, claim) {
        "incompatible volumeMode"
    } else if !spec
        .access_modes
        .iter()
        .flatten()
        .all(|m| volume.spec.access_modes.contains(m))
    {
        "incompatible accessMode"
    } else {
        return None;
    };
    Some(why.to_owned())
}

/// Whether any claim may take `volume`.
pub fn is_free(volume: &Volume) -> bool {
    volume.spec.claim_ref.is_none() && volume.phase() == "Available"
}

/// A volume that points to the claim, or else the free one with the fewest access modes and the smallest size.
/// With `delayed` binding the scheduler chooses among the free ones.
pub fn best_volume<'a>(claim: &Claim, volumes: &'a [Arc<Volume>], delayed: bool) -> Option<&'a Volume> {
    let selector = claim.spec().selector.as_ref().map(Selector::from_structured);
    let selected = |v: &Volume| match &selector {
        Some(parsed) => parsed.as_ref().is_ok_and(|s| s.matches_map(v.metadata.labels.as_ref())),
        None => true,
    };
    volumes
        .iter()
        .map(Arc::as_ref)
        .filter(|v| v.points_to(claim) || (!delayed && is_free(v) && selected(v)))
        .filter(|v| mismatch(v, claim).is_none())
        .min_by_key(|v| {
            (
                is_free(v),
                v.claim_uid().is_none(),
                v.spec.access_modes.len(),
                v.size(),
                v.name(),
            )
        })
}

/// The newest of the classes that are marked as default.
pub fn default_class(classes: &[Arc<DynamicObject>]) -> Option<&str> {
    classes
        .iter()
        .filter(|c| DEFAULT_MARKS.iter().any(|m| c.annotation(m) == Some("true")))
        .max_by_key(|c| (&c.metadata.creation_timestamp, Reverse(c.name())))
        .map(|c| c.name())
}
