//! The fields of storage objects that scheduling reads.
use crate::framework::Kind;
use crate::plugins::stored::{Identity, Writable, api_structs, kinds, or_empty};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use keelson_client::ObjectExt;
use keelson_machinery::labels::Selector;
use keelson_machinery::quantity::Quantity;
use keelson_volumes::{Claim, StorageClass, Volume};
use serde::Deserialize;

kinds! {
    StorageClass at "/apis/storage.k8s.io/v1/storageclasses",
    CSIDriver at "/apis/storage.k8s.io/v1/csidrivers",
    CSINode at "/apis/storage.k8s.io/v1/csinodes",
    CSIStorageCapacity at "/apis/storage.k8s.io/v1/csistoragecapacities",
    VolumeAttachment at "/apis/storage.k8s.io/v1/volumeattachments",
}

api_structs! {
    pub struct CSIDriver {
        pub spec: DriverSpec,
    }

    pub struct DriverSpec {
        pub storage_capacity: bool,
        pub prevent_pod_scheduling_if_missing: bool,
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

/// A quantity in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct Size(pub i64);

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

impl Kind for Claim {
    const KIND: &'static str = "PersistentVolumeClaim";
    const PATH: &'static str = "/api/v1/persistentvolumeclaims";
    fn trim(&mut self) {
        self.metadata.managed_fields = None;
    }
}

impl Kind for Volume {
    const KIND: &'static str = "PersistentVolume";
    const PATH: &'static str = "/api/v1/persistentvolumes";
    fn trim(&mut self) {
        self.metadata.managed_fields = None;
    }
}

impl Writable for Claim {
    fn identity(&self) -> Identity<'_> {
        Identity::from(&self.metadata)
    }
    fn path(&self) -> String {
        format!(
            "/api/v1/namespaces/{}/persistentvolumeclaims/{}",
            self.namespace(),
            self.name()
        )
    }
}

impl Writable for Volume {
    fn identity(&self) -> Identity<'_> {
        Identity::from(&self.metadata)
    }
    fn path(&self) -> String {
        format!("/api/v1/persistentvolumes/{}", self.name())
    }
}

impl CSINode {
    /// Returns whether a driver is installed on the node.
    pub fn has_driver(&self, name: &str) -> bool {
        self.spec.drivers.iter().any(|driver| driver.name == name)
    }

    /// The drivers that can attach only so many volumes to the node.
    pub fn limits(&self) -> impl Iterator<Item = (&str, usize)> {
        self.spec
            .drivers
            .iter()
            .filter_map(|driver| Some((driver.name.as_str(), driver.allocatable.count?)))
    }
}
