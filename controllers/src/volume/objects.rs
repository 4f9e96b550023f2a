//! Volumes and claims, as these controllers read them.
use crate::common::metadata::Meta;
pub use k8s_openapi::api::core::v1::PersistentVolumeClaim as Claim;
use k8s_openapi::api::core::v1::{ObjectReference, PersistentVolumeClaimSpec};
use k8s_openapi::apimachinery::pkg::api::resource;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::tree::text;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The older way to name a class. It wins over `storageClassName`.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";

type Resources = BTreeMap<String, resource::Quantity>;

/// A PersistentVolume. The generated type has a struct for each of two dozen sources; here they stay JSON.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Volume {
    pub metadata: ObjectMeta,
    pub spec: VolumeSpec,
    pub status: Map<String, Value>,
}

/// The spec of a [`Volume`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeSpec {
    pub access_modes: Vec<String>,
    pub capacity: Resources,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claim_ref: Option<ObjectReference>,
    /// An update must send these back.
    #[serde(flatten)]
    rest: Map<String, Value>,
}

impl Volume {
    fn spec_text(&self, field: &str) -> Option<&str> {
        self.spec.rest.get(field)?.as_str()
    }
    pub fn class(&self) -> &str {
        self.annotation(CLASS_ANNOTATION)
            .or(self.spec_text("storageClassName"))
            .unwrap_or_default()
    }
    pub fn attributes_class(&self) -> Option<&str> {
        self.spec_text("volumeAttributesClassName")
    }
    pub fn mode(&self) -> Option<&str> {
        self.spec_text("volumeMode")
    }
    pub fn reclaim_policy(&self) -> &str {
        self.spec_text("persistentVolumeReclaimPolicy").unwrap_or("Retain")
    }
    pub fn phase(&self) -> &str {
        self.status.get("phase").map_or("", text)
    }
    pub fn size(&self) -> Quantity {
        storage(Some(&self.spec.capacity))
    }
    /// The driver and handle of a CSI volume.
    pub fn csi(&self) -> Option<(&str, &str)> {
        let csi = self.spec.rest.get("csi")?;
        Some((csi["driver"].as_str()?, csi["volumeHandle"].as_str()?))
    }
    /// The key of the claim that the volume is bound to or reserved for.
    pub fn claim_key(&self) -> Option<String> {
        let claim = self.spec.claim_ref.as_ref()?;
        Some(format!("{}/{}", claim.namespace.as_ref()?, claim.name.as_ref()?))
    }
    /// The uid of the claim that the volume is bound to. A reservation has none.
    pub fn claim_uid(&self) -> Option<&str> {
        self.spec
            .claim_ref
            .as_ref()?
            .uid
            .as_deref()
            .filter(|uid| !uid.is_empty())
    }
    /// Whether the volume is bound to or reserved for `claim`.
    pub fn points_to(&self, claim: &Claim) -> bool {
        self.claim_key()
            .is_some_and(|key| key == crate::common::key(&claim.metadata))
            && self.claim_uid().is_none_or(|uid| uid == claim.uid())
    }
}

impl k8s_openapi::Resource for Volume {
    const API_VERSION: &'static str = "v1";
    const GROUP: &'static str = "";
    const KIND: &'static str = "PersistentVolume";
    const VERSION: &'static str = "v1";
    const URL_PATH_SEGMENT: &'static str = "persistentvolumes";
    type Scope = k8s_openapi::ClusterResourceScope;
}

impl k8s_openapi::Metadata for Volume {
    type Ty = ObjectMeta;
    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }
    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

/// Accessors for a [`Claim`].
pub trait ClaimExt {
    fn spec(&self) -> &PersistentVolumeClaimSpec;
    fn phase(&self) -> &str;
    /// The empty name asks for no class; `None` accepts the default class.
    fn class(&self) -> Option<&str>;
    fn volume_name(&self) -> Option<&str> {
        self.spec().volume_name.as_deref().filter(|name| !name.is_empty())
    }
    fn request(&self) -> Quantity {
        storage(self.spec().resources.as_ref().and_then(|r| r.requests.as_ref()))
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
        self.annotation(CLASS_ANNOTATION)
            .or(self.spec().storage_class_name.as_deref())
    }
}

/// The amount of `storage` in a list of resources; zero if absent.
pub fn storage(resources: Option<&Resources>) -> Quantity {
    resources
        .and_then(|r| Quantity::parse(&r.get("storage")?.0).ok())
        .unwrap_or_default()
}
