//! A PersistentVolume.

use crate::{Claim, Resources, annotation, storage};
use k8s_openapi::api::core::v1::{NodeSelector, ObjectReference};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::tree::{items, text};
use keelson_machinery::well_known::STORAGE_CLASS;
use keelson_pods::affinity::Term;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The older way to give mount options. It wins over `mountOptions`.
const MOUNT_OPTIONS: &str = "volume.beta.kubernetes.io/mount-options";
const GROUP: &str = "pv.beta.kubernetes.io/gid";

/// A PersistentVolume. The generated type has a struct for each of two dozen sources; here they stay JSON. It is written
/// back with every field that it was read with.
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
    #[serde(skip_serializing_if = "Option::is_none")]
    node_affinity: Option<Affinity>,
    /// The source, such as `csi`, and the fields that [`Volume`] has a method for.
    #[serde(flatten)]
    pub rest: Map<String, Value>,
}

/// Compiled when it is read, because the scheduler matches it with every node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "Value", into = "Value")]
struct Affinity {
    json: Value,
    required: Option<Vec<Term>>,
}

impl From<Value> for Affinity {
    fn from(json: Value) -> Self {
        let compile = |required| {
            let selector = NodeSelector::deserialize(required).unwrap_or_default();
            selector.node_selector_terms.iter().map(Term::new).collect()
        };
        let required = Some(&json["required"])
            .filter(|required| !required.is_null())
            .map(compile);
        Affinity { json, required }
    }
}

impl From<Affinity> for Value {
    fn from(affinity: Affinity) -> Self {
        affinity.json
    }
}

impl Volume {
    fn spec_text(&self, field: &str) -> Option<&str> {
        self.spec.rest.get(field)?.as_str()
    }

    /// The name of its StorageClass; empty for none.
    pub fn class(&self) -> &str {
        annotation(&self.metadata, STORAGE_CLASS)
            .or(self.spec_text("storageClassName"))
            .unwrap_or_default()
    }

    /// The name of its VolumeAttributesClass.
    pub fn attributes_class(&self) -> Option<&str> {
        self.spec_text("volumeAttributesClassName")
    }

    /// Whether it is a block device, and no file system.
    pub fn is_block(&self) -> bool {
        self.spec_text("volumeMode") == Some("Block")
    }

    /// What happens to it when its claim is deleted.
    pub fn reclaim_policy(&self) -> &str {
        self.spec_text("persistentVolumeReclaimPolicy").unwrap_or("Retain")
    }

    /// `status.phase`.
    pub fn phase(&self) -> &str {
        self.status.get("phase").map_or("", text)
    }

    /// Its capacity.
    pub fn size(&self) -> Quantity {
        storage(Some(&self.spec.capacity))
    }

    /// The driver and handle of a CSI volume.
    pub fn csi(&self) -> Option<(&str, &str)> {
        let csi = self.spec.rest.get("csi")?;
        Some((csi["driver"].as_str()?, csi["volumeHandle"].as_str()?))
    }

    /// The options of `mount`.
    pub fn mount_options(&self) -> Vec<String> {
        match annotation(&self.metadata, MOUNT_OPTIONS) {
            Some(list) => list.split(',').filter(|o| !o.is_empty()).map(str::to_owned).collect(),
            None => self
                .spec
                .rest
                .get("mountOptions")
                .into_iter()
                .flat_map(items)
                .map(|o| text(o).to_owned())
                .collect(),
        }
    }

    /// The supplemental group that its pods get.
    pub fn group(&self) -> Option<i64> {
        annotation(&self.metadata, GROUP)?.parse().ok()
    }

    /// The terms of which a node must match one. `None` if every node can use the volume.
    pub fn node_terms(&self) -> Option<&[Term]> {
        self.spec.node_affinity.as_ref()?.required.as_deref()
    }

    /// Whether a node with these labels can use the volume. Like upstream, it ignores `matchFields`.
    pub fn reaches<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        let matches = |term: &Term| term.labels().is_some_and(|selector| selector.matches(&label));
        self.node_terms().is_none_or(|terms| terms.iter().any(matches))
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
        let meta = &claim.metadata;
        self.spec
            .claim_ref
            .as_ref()
            .is_some_and(|to| to.name == meta.name && to.namespace == meta.namespace)
            && self.claim_uid().is_none_or(|uid| Some(uid) == meta.uid.as_deref())
    }

    /// Whether any claim may take it.
    pub fn is_free(&self) -> bool {
        self.spec.claim_ref.is_none() && self.phase() == "Available"
    }
}
