//! Which devices a node can reach, and what is left of them.
use super::capacity::{self, Amounts};
use super::counters::Counters;
use super::kinds::{DeviceSpec, DeviceTaintRule, Nodes, ResourceClaim, ResourceSlice};
use super::ledger::Ledger;
use crate::framework::{Handle, Node, Store};
use crate::plugins::stored::Index;
use keelson_machinery::tree;
use keelson_pods::device_taints;
use keelson_upstream::{Features, Gate};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

/// One device of a slice.
#[derive(Clone)]
pub struct Device {
    /// `driver/pool/device`.
    pub id: String,
    pub slice: Arc<ResourceSlice>,
    position: usize,
    /// Whether several claims may each have a share of it.
    pub is_shareable: bool,
    /// Whether a claim has it, or a share of it.
    pub is_allocated: bool,
    /// Whether a claim has all of it.
    pub in_use: bool,
    /// The sum of its allocated shares.
    pub consumed: Amounts,
    /// The counters of its pool.
    pub counters: Arc<Counters>,
    /// Its own taints, and those of the rules that select it.
    taints: Vec<Value>,
}

impl Device {
    /// Returns whether a request with these tolerations may get it.
    pub fn admits(&self, tolerations: &[Value]) -> bool {
        !self
            .taints
            .iter()
            .any(|taint| device_taints::prevents_allocation(taint, tolerations))
    }

    pub fn json(&self) -> &Value {
        &self.slice.spec.devices[self.position].json
    }

    /// Returns the fields that allocation reads.
    pub fn spec(&self) -> &DeviceSpec {
        &self.slice.spec.devices[self.position].spec
    }

    /// Returns the nodes that reach it.
    pub fn nodes(&self) -> &Nodes {
        if self.slice.spec.per_device_node_selection {
            &self.spec().nodes
        } else {
            &self.slice.spec.nodes
        }
    }

    /// An attribute by its name with a domain.
    pub fn attribute(&self, name: &str) -> Option<&Value> {
        let (all, driver) = (&self.json()["attributes"], &self.slice.spec.driver);
        all.get(name)
            .or_else(|| all.get(name.strip_prefix(driver)?.strip_prefix('/')?))
    }
}

/// What a node can reach.
#[derive(Default)]
pub struct Reachable {
    /// The devices, ordered by pool and slice. Pools that make a binding wait come last.
    pub devices: Vec<Device>,
    /// A pool that was left out because it lacks slices.
    pub incomplete: Option<String>,
    /// A pool that was left out because it lists a device twice, or its counters do not add up.
    pub invalid: Option<String>,
}

/// Why the devices of a pool are left out.
enum PoolFault {
    Outdated,
    Incomplete,
    Invalid,
}

type Slices = Vec<Arc<ResourceSlice>>;

/// The devices of the cluster. One inventory is shared by all profiles.
pub struct Inventory {
    /// Slices that name no node are under the empty name.
    by_node: Index<ResourceSlice>,
    by_pool: Index<ResourceSlice>,
    pub ledger: Arc<Mutex<Ledger>>,
    features: Features,
    /// It is `None` while the gate of the rules is off.
    rules: Option<Store<DeviceTaintRule>>,
}

fn devices_of(slices: &Slices) -> impl Iterator<Item = &DeviceSpec> {
    slices
        .iter()
        .flat_map(|slice| &slice.spec.devices)
        .map(|device| &device.spec)
}

impl Inventory {
    pub fn new(handle: &Handle) -> Self {
        let slices = handle.store::<ResourceSlice>();
        let ledger = Arc::<Mutex<Ledger>>::default();
        let observer = ledger.clone();
        handle
            .store::<ResourceClaim>()
            .on_change(move |_, old, new| observer.lock().observe(old.as_deref(), new.as_deref()));
        Inventory {
            by_node: Index::new(&slices, |slice| slice.spec.nodes.node_name.clone()),
            by_pool: Index::new(&slices, ResourceSlice::pool_id),
            ledger,
            features: handle.features,
            rules: handle.features.has(Gate::DRADeviceTaintRules).then(|| handle.store()),
        }
    }

    fn slices_of(&self, node: &Node) -> impl Iterator<Item = Arc<ResourceSlice>> {
        let slices = self.by_node.get(&node.name).into_iter().chain(self.by_node.get(""));
        slices.filter(|slice| slice.is_reached_by(node))
    }

    /// Returns the devices that can be allocated on a node.
    pub fn reachable(&self, node: &Node) -> Reachable {
        let mut pools = BTreeMap::<_, Slices>::new();
        for slice in self.slices_of(node) {
            pools.entry(slice.pool_id()).or_default().push(slice);
        }
        let mut found = Reachable::default();
        let mut slow_to_bind = Vec::new();
        let has_conditions = |device: &Device| !device.spec().binding_conditions.is_empty();
        for (pool, slices) in pools {
            match self.devices_of_pool(&pool, slices, node) {
                Ok(devices) if devices.iter().any(has_conditions) => slow_to_bind.extend(devices),
                Ok(devices) => found.devices.extend(devices),
                Err(PoolFault::Outdated) => {}
                Err(PoolFault::Incomplete) => found.incomplete = Some(pool),
                Err(PoolFault::Invalid) => found.invalid = Some(pool),
            }
        }
        found.devices.extend(slow_to_bind);
        found
    }

    /// Returns all devices that are published for a node, whatever the state of their pools.
    pub fn published(&self, node: &Node) -> Vec<Device> {
        self.devices(
            &self.slices_of(node).collect(),
            node,
            Counters::default(),
            &self.ledger.lock(),
        )
    }

    fn devices_of_pool(&self, pool: &str, mut slices: Slices, node: &Node) -> Result<Vec<Device>, PoolFault> {
        let versions = slices
            .iter()
            .map(|slice| (slice.spec.pool.generation, slice.spec.pool.resource_slice_count));
        let (generation, count) = versions.max().unwrap_or_default();
        slices.retain(|slice| slice.spec.pool.generation == generation);
        // The other slices may be for other nodes.
        let mut whole_pool = if slices.len() == count {
            slices.clone()
        } else {
            self.by_pool.get(pool)
        };
        if whole_pool.iter().any(|slice| slice.spec.pool.generation > generation) {
            return Err(PoolFault::Outdated);
        }
        whole_pool.retain(|slice| slice.spec.pool.generation == generation);
        if whole_pool.len() != count {
            return Err(PoolFault::Incomplete);
        }
        let mut names = HashSet::new();
        if !devices_of(&slices).all(|device| names.insert(&device.name)) {
            return Err(PoolFault::Invalid);
        }
        let ledger = self.ledger.lock();
        let mut counters = Counters::default();
        if self.features.has(Gate::DRAPartitionableDevices) {
            let sets = whole_pool.iter().flat_map(|slice| &slice.spec.shared_counters);
            let is_allocated = |device: &DeviceSpec| !ledger.shares(&format!("{pool}/{}", device.name)).is_empty();
            counters = Counters::new(sets, devices_of(&whole_pool), is_allocated).ok_or(PoolFault::Invalid)?;
        }
        Ok(self.devices(&slices, node, counters, &ledger))
    }

    /// Returns whether a device is offered to a node that reaches its slice. Fields outlive their gate in the store.
    fn is_offered(&self, slice: &ResourceSlice, device: &DeviceSpec, node: &Node) -> bool {
        let has_own_nodes = slice.spec.per_device_node_selection;
        let is_partition = has_own_nodes || !device.consumes_counters.is_empty();
        (!is_partition || self.features.has(Gate::DRAPartitionableDevices))
            && (device.binding_conditions.is_empty() || self.features.has(Gate::DRADeviceBindingConditions))
            && (!has_own_nodes || device.nodes.contains(node))
    }

    fn devices(&self, slices: &Slices, node: &Node, counters: Counters, ledger: &Ledger) -> Vec<Device> {
        let counters = Arc::new(counters);
        let rules = self.rules.as_ref().map(Store::list).unwrap_or_default();
        let mut devices = Vec::new();
        for slice in slices {
            let pool = slice.pool_id();
            for (position, device) in slice.spec.devices.iter().enumerate() {
                if !self.is_offered(slice, &device.spec, node) {
                    continue;
                }
                let name = &device.spec.name;
                let mut taints = Vec::new();
                if self.features.has(Gate::DRADeviceTaints) {
                    taints.extend_from_slice(tree::items(&device.json["taints"]));
                }
                let selecting = rules
                    .iter()
                    .filter(|rule| device_taints::selects(&rule.spec, &slice.spec.driver, &slice.spec.pool.name, name));
                taints.extend(selecting.map(|rule| rule.spec["taint"].clone()));
                let id = format!("{pool}/{name}");
                let shares = ledger.shares(&id);
                let is_shareable =
                    device.spec.allow_multiple_allocations && self.features.has(Gate::DRAConsumableCapacity);
                devices.push(Device {
                    is_shareable,
                    is_allocated: !shares.is_empty(),
                    in_use: shares.iter().any(|share| share.is_none() || !is_shareable),
                    consumed: capacity::total(shares.iter().flatten()),
                    counters: counters.clone(),
                    id,
                    slice: slice.clone(),
                    position,
                    taints,
                });
            }
        }
        devices
    }
}
