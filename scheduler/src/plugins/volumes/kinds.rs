//! The fields of storage objects that scheduling reads.
use crate::framework::{Labels, NodeSelector};
use crate::plugins::stored::{Meta, Writable, api_structs, kinds, or_empty};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use keelson_machinery::labels::Selector;
use keelson_machinery::quantity::Quantity;
use serde::Deserialize;

/// On a claim: tells the provisioner where the volume is needed.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// Overrides `spec.storageClassName`.
const LEGACY_CLASS: &str = "volume.beta.kubernetes.io/storage-class";

kinds! {
    PersistentVolumeClaim at "/api/v1/persistentvolumeclaims",
    PersistentVolume at "/api/v1/persistentvolumes",
    StorageClass at "/apis/storage.k8s.io/v1/storageclasses",
    CSIDriver at "/apis/storage.k8s.io/v1/csidrivers",
    CSINode at "/apis/storage.k8s.io/v1/csinodes",
    CSIStorageCapacity at "/apis/storage.k8s.io/v1/csistoragecapacities",
    VolumeAttachment at "/apis/storage.k8s.io/v1/volumeattachments",
}

api_structs! {
    pub struct PersistentVolumeClaim {
        pub metadata: Meta,
        pub spec: ClaimSpec,
        pub status: Status,
    }

    pub struct ClaimSpec {
        pub access_modes: Vec<String>,
        pub resources: Resources,
        pub selector: Option<Matcher>,
        storage_class_name: String,
        pub volume_attributes_class_name: String,
        pub volume_mode: Mode,
        pub volume_name: String,
    }

    pub struct Resources {
        pub requests: Amounts,
    }

    pub struct Amounts {
        pub storage: Size,
    }

    pub struct Status {
        pub phase: String,
    }

    pub struct PersistentVolume {
        pub metadata: Meta,
        pub spec: VolumeSpec,
        pub status: Status,
    }

    pub struct VolumeSpec {
        pub access_modes: Vec<String>,
        pub capacity: Amounts,
        pub claim_ref: Option<ClaimRef>,
        pub csi: Option<CsiSource>,
        node_affinity: Affinity,
        storage_class_name: String,
        pub volume_attributes_class_name: String,
        pub volume_mode: Mode,
    }

    pub struct ClaimRef {
        pub namespace: String,
        pub name: String,
        pub uid: String,
    }

    pub struct CsiSource {
        pub driver: String,
        pub volume_handle: String,
    }

    struct Affinity {
        required: Option<NodeSelector>,
    }

    pub struct StorageClass {
        pub provisioner: String,
        volume_binding_mode: String,
        allowed_topologies: Vec<Topology>,
    }

    struct Topology {
        match_label_expressions: Vec<Expression>,
    }

    struct Expression {
        key: String,
        values: Vec<String>,
    }

    pub struct CSIDriver {
        pub spec: DriverSpec,
    }

    pub struct DriverSpec {
        pub storage_capacity: bool,
    }

    pub struct CSIStorageCapacity {
        pub storage_class_name: String,
        pub node_topology: Option<Matcher>,
        pub capacity: Option<Size>,
        pub maximum_volume_size: Option<Size>,
    }

    pub struct CSINode {
        spec: NodeSpec,
    }

    struct NodeSpec {
        #[serde(deserialize_with = "or_empty")]
        drivers: Vec<NodeDriver>,
    }

    struct NodeDriver {
        name: String,
        allocatable: Limit,
    }

    struct Limit {
        count: Option<usize>,
    }

    pub struct VolumeAttachment {
        pub spec: AttachmentSpec,
    }

    pub struct AttachmentSpec {
        pub attacher: String,
        pub node_name: String,
        pub source: AttachmentSource,
    }

    pub struct AttachmentSource {
        pub persistent_volume_name: String,
    }
}

#[derive(Debug, Default, PartialEq, Deserialize)]
pub enum Mode {
    Block,
    #[default]
    Filesystem,
}

/// A quantity in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct Size(i64);

impl TryFrom<String> for Size {
    type Error = String;
    fn try_from(text: String) -> Result<Size, String> {
        Quantity::parse(&text).map(|quantity| Size(quantity.value()))
    }
}

/// A compiled label selector. An invalid one matches nothing.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(from = "LabelSelector")]
pub struct Matcher(Option<Selector>);

impl From<LabelSelector> for Matcher {
    fn from(selector: LabelSelector) -> Matcher {
        Matcher(Selector::from_structured(&selector).ok())
    }
}

impl Matcher {
    pub fn matches<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.0.as_ref().is_some_and(|selector| selector.matches(label))
    }
}

impl PersistentVolumeClaim {
    pub fn class(&self) -> &str {
        self.metadata
            .annotations
            .get(LEGACY_CLASS)
            .unwrap_or(&self.spec.storage_class_name)
    }

    pub fn size(&self) -> Size {
        self.spec.resources.requests.storage
    }

    pub fn is_bound(&self) -> bool {
        !self.spec.volume_name.is_empty() && self.metadata.annotations.contains_key(BIND_COMPLETED)
    }

    pub fn selected_node(&self) -> Option<&str> {
        self.metadata.annotations.get(SELECTED_NODE).map(String::as_str)
    }
}

impl Writable for PersistentVolumeClaim {
    fn meta(&self) -> &Meta {
        &self.metadata
    }
    fn path(&self) -> String {
        let Meta { namespace, name, .. } = &self.metadata;
        format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}")
    }
}

impl PersistentVolume {
    pub fn class(&self) -> &str {
        self.metadata
            .annotations
            .get(LEGACY_CLASS)
            .unwrap_or(&self.spec.storage_class_name)
    }

    /// Whether a node with these labels can use the volume.
    pub fn reaches(&self, node: &Labels) -> bool {
        self.spec
            .node_affinity
            .required
            .as_ref()
            .is_none_or(|terms| terms.matches_labels(node))
    }

    pub fn is_reserved_for(&self, claim: &Meta) -> bool {
        self.spec.claim_ref.as_ref().is_some_and(|to| {
            to.name == claim.name && to.namespace == claim.namespace && (to.uid.is_empty() || to.uid == claim.uid)
        })
    }
}

impl Writable for PersistentVolume {
    fn meta(&self) -> &Meta {
        &self.metadata
    }
    fn path(&self) -> String {
        format!("/api/v1/persistentvolumes/{}", self.metadata.name)
    }
}

impl StorageClass {
    pub fn waits_for_consumer(&self) -> bool {
        self.volume_binding_mode == "WaitForFirstConsumer"
    }

    /// Whether the class can make a volume for a node with these labels.
    pub fn provisions_for(&self, node: &Labels) -> bool {
        let holds = |e: &Expression| {
            node.get(&e.key)
                .is_some_and(|value| e.values.iter().any(|v| v == value))
        };
        let mut terms = self.allowed_topologies.iter().map(|term| &term.match_label_expressions);
        !matches!(self.provisioner.as_str(), "" | "kubernetes.io/no-provisioner")
            && (self.allowed_topologies.is_empty() || terms.any(|all| !all.is_empty() && all.iter().all(holds)))
    }
}

impl CSINode {
    /// The drivers that can attach only so many volumes to the node.
    pub fn limits(&self) -> impl Iterator<Item = (&str, usize)> {
        self.spec
            .drivers
            .iter()
            .filter_map(|driver| Some((driver.name.as_str(), driver.allocatable.count?)))
    }
}
