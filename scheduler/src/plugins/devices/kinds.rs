//! The fields of resource.k8s.io's objects that allocation reads. What it only passes on stays JSON.
use super::capacity::{Amounts, Capacity};
use super::ledger::Hold;
use crate::framework::{Node, NodeSelector};
use crate::plugins::stored::{Identity, Meta, Writable, api_structs, kinds, or_empty};
use jiff::Timestamp;
use k8s_openapi::api::core::v1;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

kinds! {
    ResourceClaim at "/apis/resource.k8s.io/v1/resourceclaims",
    ResourceSlice at "/apis/resource.k8s.io/v1/resourceslices",
    DeviceClass at "/apis/resource.k8s.io/v1/deviceclasses",
    DeviceTaintRule at "/apis/resource.k8s.io/v1/devicetaintrules",
}

api_structs! {
    pub struct ResourceClaim {
        pub metadata: Meta,
        pub spec: ClaimSpec,
        pub status: ClaimStatus,
    }

    pub struct ClaimSpec {
        pub devices: DeviceClaim,
    }

    pub struct DeviceClaim {
        #[serde(deserialize_with = "or_empty")]
        pub requests: Vec<Request>,
        pub constraints: Vec<Constraint>,
        pub config: Vec<Configuration>,
    }

    pub struct Request {
        pub name: String,
        pub exactly: Option<Alternative>,
        pub first_available: Vec<Alternative>,
    }

    pub struct Alternative {
        pub name: String,
        pub device_class_name: String,
        pub selectors: Vec<Selector>,
        pub allocation_mode: String,
        pub count: Option<usize>,
        pub admin_access: bool,
        pub tolerations: Vec<Value>,
        pub capacity: CapacityRequirements,
    }

    pub struct CapacityRequirements {
        pub requests: Amounts,
    }

    pub struct DeviceTaintRule {
        pub spec: Value,
    }

    pub struct Selector {
        pub cel: Cel,
    }

    pub struct Cel {
        pub expression: String,
    }

    pub struct Constraint {
        pub requests: Vec<String>,
        pub match_attribute: String,
        pub distinct_attribute: String,
    }

    pub struct Configuration {
        pub requests: Vec<String>,
        pub opaque: Value,
    }

    pub struct ClaimStatus {
        pub allocation: Option<Allocation>,
        pub reserved_for: Vec<Consumer>,
        pub devices: Vec<DeviceStatus>,
    }

    pub struct DeviceStatus {
        #[serde(flatten)]
        pub id: SharedDeviceId,
        #[serde(deserialize_with = "or_empty")]
        pub conditions: Vec<Condition>,
    }

    pub struct Condition {
        #[serde(rename = "type")]
        pub name: String,
        pub status: String,
        pub reason: String,
        pub message: String,
    }

    /// A device, or one share of it.
    pub struct SharedDeviceId {
        driver: String,
        pool: String,
        device: String,
        #[serde(rename = "shareID")]
        share_id: Option<String>,
    }

    pub struct Consumer {
        pub uid: String,
    }

    pub struct Allocation {
        devices: Allocated,
        pub node_selector: Option<NodeSelector>,
        pub allocation_timestamp: Option<Timestamp>,
    }

    struct Allocated {
        results: Vec<AllocatedDevice>,
    }

    pub struct AllocatedDevice {
        #[serde(flatten)]
        pub id: SharedDeviceId,
        admin_access: Option<bool>,
        consumed_capacity: Amounts,
        pub binding_conditions: Vec<String>,
        pub binding_failure_conditions: Vec<String>,
    }

    pub struct DeviceClass {
        pub metadata: ClassMetadata,
        pub spec: ClassSpec,
    }

    pub struct ClassMetadata {
        pub name: String,
        pub creation_timestamp: Option<Timestamp>,
    }

    pub struct ClassSpec {
        pub extended_resource_name: String,
        pub selectors: Vec<Selector>,
        pub config: Vec<Configuration>,
    }

    pub struct ResourceSlice {
        pub spec: SliceSpec,
    }

    pub struct SliceSpec {
        pub driver: String,
        pub pool: Pool,
        #[serde(flatten)]
        pub nodes: Nodes,
        pub per_device_node_selection: bool,
        #[serde(deserialize_with = "or_empty")]
        pub devices: Vec<PublishedDevice>,
        pub shared_counters: Vec<CounterSet>,
    }

    /// The nodes that reach a slice or a device. At most one field is set.
    pub struct Nodes {
        pub node_name: String,
        pub node_selector: Option<v1::NodeSelector>,
        all_nodes: bool,
    }

    /// The counters that a pool has, or that a device takes of them.
    pub struct CounterSet {
        #[serde(alias = "counterSet")]
        pub name: String,
        pub counters: BTreeMap<String, Capacity>,
    }

    pub struct DeviceSpec {
        pub name: String,
        #[serde(flatten)]
        pub nodes: Nodes,
        pub capacity: BTreeMap<String, Capacity>,
        pub allow_multiple_allocations: bool,
        pub consumes_counters: Vec<CounterSet>,
        pub binds_to_node: bool,
        pub binding_conditions: Vec<String>,
        pub binding_failure_conditions: Vec<String>,
    }

    pub struct Pool {
        pub name: String,
        pub generation: i64,
        pub resource_slice_count: usize,
    }
}

/// One device of a slice.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(try_from = "Value")]
pub struct PublishedDevice {
    pub spec: DeviceSpec,
    /// The whole device, as selectors read it.
    pub json: Value,
}

impl TryFrom<Value> for PublishedDevice {
    type Error = serde_json::Error;

    fn try_from(json: Value) -> Result<Self, Self::Error> {
        let spec = DeviceSpec::deserialize(&json)?;
        Ok(PublishedDevice { spec, json })
    }
}

impl Nodes {
    /// Returns whether the node is one of them.
    pub fn contains(&self, node: &Node) -> bool {
        let selects = |selector| NodeSelector::new(selector).matches(node);
        self.all_nodes || self.node_name == *node.name || self.node_selector.as_ref().is_some_and(selects)
    }
}

impl ResourceClaim {
    /// Returns the devices of its allocation.
    pub fn allocated_devices(&self) -> &[AllocatedDevice] {
        self.status
            .allocation
            .as_ref()
            .map_or(&[], |allocation| &allocation.devices.results)
    }

    /// Returns the devices and shares that no other claim can have.
    pub fn holds(&self) -> impl Iterator<Item = Hold> {
        let results = self.allocated_devices().iter();
        results
            .filter(|result| result.admin_access != Some(true))
            .map(|result| Hold {
                device: format!("{}/{}/{}", result.id.driver, result.id.pool, result.id.device),
                share: result.id.share_id.is_some().then(|| result.consumed_capacity.clone()),
            })
    }

    pub fn is_reserved_for(&self, uid: &str) -> bool {
        self.status.reserved_for.iter().any(|consumer| consumer.uid == uid)
    }
}

impl Writable for ResourceClaim {
    fn identity(&self) -> Identity<'_> {
        let Meta {
            name,
            uid,
            resource_version,
            ..
        } = &self.metadata;
        Identity {
            name,
            uid,
            resource_version,
        }
    }
    fn path(&self) -> String {
        let Meta { namespace, name, .. } = &self.metadata;
        format!("/apis/resource.k8s.io/v1/namespaces/{namespace}/resourceclaims/{name}")
    }
}

impl ResourceSlice {
    /// Returns whether a node reaches the slice, or one of its devices.
    pub fn is_reached_by(&self, node: &Node) -> bool {
        if self.spec.per_device_node_selection {
            return self.spec.devices.iter().any(|device| device.spec.nodes.contains(node));
        }
        self.spec.nodes.contains(node)
    }

    /// `driver/pool`.
    pub fn pool_id(&self) -> String {
        format!("{}/{}", self.spec.driver, self.spec.pool.name)
    }
}
