//! Which volume and which class suit a claim (upstream: component-helpers/storage/volume).

use crate::{Claim, ClaimExt, StorageClass, Volume};
use keelson_machinery::labels::Selector;
use std::cmp::Reverse;
use std::sync::Arc;

/// Why a volume cannot serve a claim, in the order of the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch {
    Deleting,
    Size,
    Class,
    AttributesClass,
    VolumeMode,
    AccessModes,
}

impl Mismatch {
    /// Upstream's message.
    pub fn message(self, volume: &str) -> String {
        match self {
            Mismatch::Deleting => return format!("the volume is marked for deletion {volume:?}"),
            Mismatch::Size => "requested PV is too small",
            Mismatch::Class => "storageClassName does not match",
            Mismatch::AttributesClass => "volumeAttributesClassName does not match",
            Mismatch::VolumeMode => "incompatible volumeMode",
            Mismatch::AccessModes => "incompatible accessMode",
        }
        .to_owned()
    }
}

/// Whether both are block devices or both are file systems.
pub fn same_mode(volume: &Volume, claim: &Claim) -> bool {
    volume.is_block() == (claim.spec().volume_mode.as_deref() == Some("Block"))
}

/// Why `volume` cannot serve `claim`. The class of a reserved volume does not matter.
pub fn mismatch(volume: &Volume, claim: &Claim) -> Option<Mismatch> {
    let spec = claim.spec();
    let attributes_class = spec.volume_attributes_class_name.as_deref().unwrap_or_default();
    if volume.metadata.deletion_timestamp.is_some() {
        Some(Mismatch::Deleting)
    } else if volume.size() < claim.request() {
        Some(Mismatch::Size)
    } else if volume.class() != claim.class().unwrap_or_default() && !volume.points_to(claim) {
        Some(Mismatch::Class)
    } else if volume.attributes_class().unwrap_or_default() != attributes_class {
        Some(Mismatch::AttributesClass)
    } else if !same_mode(volume, claim) {
        Some(Mismatch::VolumeMode)
    } else {
        let mut modes = spec.access_modes.iter().flatten();
        modes
            .any(|mode| !volume.spec.access_modes.contains(mode))
            .then_some(Mismatch::AccessModes)
    }
}

/// The volumes that a claim may take.
pub struct Matcher<'a> {
    claim: &'a Claim,
    /// `None` for an invalid selector, which selects nothing.
    selector: Option<Selector>,
}

impl<'a> Matcher<'a> {
    /// Compiles the claim's selector.
    pub fn new(claim: &'a Claim) -> Self {
        let selector = claim.spec().selector.as_ref();
        let selector = selector.map_or(Some(Selector::default()), |s| Selector::from_structured(s).ok());
        Matcher { claim, selector }
    }

    /// Whether `volume` is free, selected, and can serve the claim.
    pub fn takes_free(&self, volume: &Volume) -> bool {
        volume.is_free()
            && self
                .selector
                .as_ref()
                .is_some_and(|s| s.matches_map(volume.metadata.labels.as_ref()))
            && mismatch(volume, self.claim).is_none()
    }

    /// Whether the scheduler may choose `volume`, wherever that is. Unlike the binder, upstream's scheduler looks only
    /// within the claim's class, and ignores the access modes of a reserved volume.
    pub fn may_schedule_on(&self, volume: &Volume) -> bool {
        self.takes_free(volume)
            || (volume.points_to(self.claim)
                && volume.class() == self.claim.class().unwrap_or_default()
                && matches!(mismatch(volume, self.claim), None | Some(Mismatch::AccessModes)))
    }
}

/// A volume that points to the claim, or else the free one with the fewest access modes and the smallest size.
/// With `delayed` binding the scheduler chooses among the free ones.
pub fn best_volume<'a>(claim: &Claim, volumes: &'a [Arc<Volume>], delayed: bool) -> Option<&'a Volume> {
    let matcher = Matcher::new(claim);
    volumes
        .iter()
        .map(Arc::as_ref)
        .filter(|v| (v.points_to(claim) && mismatch(v, claim).is_none()) || (!delayed && matcher.takes_free(v)))
        .min_by_key(|v| {
            (
                v.is_free(),
                v.claim_uid().is_none(),
                v.spec.access_modes.len(),
                v.size(),
                &v.metadata.name,
            )
        })
}

/// The name of the newest of the classes that are marked as default.
pub fn default_class(classes: &[Arc<StorageClass>]) -> Option<&str> {
    let defaults = classes
        .iter()
        .filter(|class| class.is_default())
        .map(|class| &class.metadata);
    defaults
        .max_by_key(|meta| (&meta.creation_timestamp, Reverse(&meta.name)))?
        .name
        .as_deref()
}
