//! A PersistentVolumeClaim.

use crate::{annotation, storage};
pub use k8s_openapi::api::core::v1::PersistentVolumeClaim as Claim;
use k8s_openapi::api::core::v1::PersistentVolumeClaimSpec;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::well_known::{BIND_COMPLETED, SELECTED_NODE, STORAGE_CLASS};
use std::sync::LazyLock;

/// Accessors for a [`Claim`].
pub trait ClaimExt {
    /// The spec, or an empty one.
    fn spec(&self) -> &PersistentVolumeClaimSpec;
    /// `status.phase`.
    fn phase(&self) -> &str;
    /// The empty name asks for no class; `None` accepts the default class.
    fn class(&self) -> Option<&str>;
    /// Whether the volume controller has finished binding it.
    fn is_bound(&self) -> bool;
    /// The node for which the scheduler wants a volume provisioned.
    fn selected_node(&self) -> Option<&str>;
    /// The size that it has been given.
    fn capacity(&self) -> Quantity;
    /// The volume that it names.
    fn volume_name(&self) -> Option<&str> {
        self.spec().volume_name.as_deref().filter(|name| !name.is_empty())
    }
    /// The size that it requests.
    fn request(&self) -> Quantity {
        storage(self.spec().resources.as_ref().and_then(|r| r.requests.as_ref()))
    }
    /// Whether it requests this access mode.
    fn has_mode(&self, mode: &str) -> bool {
        self.spec().access_modes.iter().flatten().any(|m| m == mode)
    }
}

impl ClaimExt for Claim {
    fn spec(&self) -> &PersistentVolumeClaimSpec {
        static EMPTY: LazyLock<PersistentVolumeClaimSpec> = LazyLock::new(Default::default);
        self.spec.as_ref().unwrap_or(&EMPTY)
    }
    fn phase(&self) -> &str {
        self.status
            .as_ref()
            .and_then(|s| s.phase.as_deref())
            .unwrap_or("Pending")
    }
    fn class(&self) -> Option<&str> {
        annotation(&self.metadata, STORAGE_CLASS).or(self.spec().storage_class_name.as_deref())
    }
    fn is_bound(&self) -> bool {
        self.volume_name().is_some() && annotation(&self.metadata, BIND_COMPLETED).is_some()
    }
    fn selected_node(&self) -> Option<&str> {
        annotation(&self.metadata, SELECTED_NODE)
    }
    fn capacity(&self) -> Quantity {
        storage(self.status.as_ref().and_then(|s| s.capacity.as_ref()))
    }
}
