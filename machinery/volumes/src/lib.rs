//! PersistentVolumes, claims and classes, and when they suit each other.
//!
//! The volume controllers, the scheduler and the kubelet read these objects through the same types, and binder and
//! scheduler match them by the same rule. It does no I/O.

mod claim;
mod class;
pub mod matching;
mod volume;

pub use claim::{Claim, ClaimExt};
pub use class::StorageClass;
pub use volume::{Volume, VolumeSpec};

use k8s_openapi::apimachinery::pkg::api::resource;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_machinery::quantity::Quantity;
use std::collections::BTreeMap;

type Resources = BTreeMap<String, resource::Quantity>;

/// The amount of `storage` in a list of resources; zero if absent.
pub fn storage(resources: Option<&Resources>) -> Quantity {
    resources
        .and_then(|r| Quantity::parse(&r.get("storage")?.0).ok())
        .unwrap_or_default()
}

fn annotation<'a>(meta: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    meta.annotations.as_ref()?.get(key).map(String::as_str)
}

/// Makes a struct with a field `metadata` a cluster-scoped kind, which the client can list and write.
macro_rules! cluster_scoped {
    ($type:ty, $api_version:literal, $group:literal, $kind:literal, $plural:literal) => {
        impl k8s_openapi::Resource for $type {
            const API_VERSION: &'static str = $api_version;
            const GROUP: &'static str = $group;
            const KIND: &'static str = $kind;
            const VERSION: &'static str = "v1";
            const URL_PATH_SEGMENT: &'static str = $plural;
            type Scope = k8s_openapi::ClusterResourceScope;
        }

        impl k8s_openapi::Metadata for $type {
            type Ty = ObjectMeta;
            fn metadata(&self) -> &ObjectMeta {
                &self.metadata
            }
            fn metadata_mut(&mut self) -> &mut ObjectMeta {
                &mut self.metadata
            }
        }
    };
}
cluster_scoped!(Volume, "v1", "", "PersistentVolume", "persistentvolumes");
cluster_scoped!(
    StorageClass,
    "storage.k8s.io/v1",
    "storage.k8s.io",
    "StorageClass",
    "storageclasses"
);
