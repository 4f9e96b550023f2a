//! The fields of resource.k8s.io's objects that allocation reads. What it only passes on stays JSON.
use crate::framework::NodeSelector;
use crate::plugins::stored::{Identity, Meta, Writable, api_structs, kinds, or_empty};
use k8s_openapi::api::core::v1;
use serde_json::Value;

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
    }

    pub struct Configuration {
        pub requests: Vec<String>,
        pub opaque: Value,
    }

    pub struct ClaimStatus {
        pub allocation: Option<Allocation>,
        pub reserved_for: Vec<Consumer>,
    }

    pub struct Consumer {
        pub uid: String,
    }

    pub struct Allocation {
        devices: Allocated,
        pub node_selector: Option<NodeSelector>,
    }

    struct Allocated {
        results: Vec<AllocatedDevice>,
    }

    struct AllocatedDevice {
        driver: String,
        pool: String,
        device: String,
        admin_access: Option<bool>,
    }

    pub struct DeviceClass {
        pub spec: ClassSpec,
    }

    pub struct ClassSpec {
        pub selectors: Vec<Selector>,
        pub config: Vec<Configuration>,
    }

    pub struct ResourceSlice {
        pub spec: SliceSpec,
    }

    pub struct SliceSpec {
        pub driver: String,
        pub pool: Pool,
        pub node_name: String,
        pub node_selector: Option<v1::NodeSelector>,
        pub all_nodes: bool,
        #[serde(deserialize_with = "or_empty")]
        pub devices: Vec<Value>,
    }

    pub struct Pool {
        pub name: String,
        pub generation: i64,
        pub resource_slice_count: usize,
    }
}

impl ResourceClaim {
    /// The devices that no other claim can have, each as `driver/pool/device`.
    pub fn held(&self) -> impl Iterator<Item = String> {
        let results = self
            .status
            .allocation
            .iter()
            .flat_map(|allocation| &allocation.devices.results);
        results
            .filter(|r| r.admin_access != Some(true))
            .map(|r| format!("{}/{}/{}", r.driver, r.pool, r.device))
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
    /// `driver/pool`.
    pub fn pool_id(&self) -> String {
        format!("{}/{}", self.spec.driver, self.spec.pool.name)
    }
}
