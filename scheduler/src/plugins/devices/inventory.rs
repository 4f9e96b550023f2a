//! Which devices a node can reach, and which of them are taken.
use super::kinds::{DeviceTaintRule, ResourceClaim, ResourceSlice};
use crate::framework::{Handle, Node, NodeSelector, Store};
use crate::plugins::stored::{Index, Meta};
use keelson_pods::device_taints;
use keelson_upstream::Gate;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

/// One device of a slice.
#[derive(Clone)]
pub struct Device {
    /// `driver/pool/device`.
    pub id: String,
    pub slice: Arc<ResourceSlice>,
    position: usize,
    pub in_use: bool,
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
        &self.slice.spec.devices[self.position]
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
    /// Ordered by pool and slice.
    pub devices: Vec<Device>,
    /// A pool that was left out because it lacks slices.
    pub incomplete: Option<String>,
    /// A pool that was left out because it lists a device twice.
    pub invalid: Option<String>,
}

/// An allocation that the store of claims does not show yet.
struct Assumed {
    devices: Vec<String>,
    /// The claim's first version with the allocation, once that is written.
    written: Option<u64>,
}

#[derive(Default)]
struct Ledger {
    /// How many claims hold each device.
    holders: HashMap<String, usize>,
    /// By the claim's uid.
    assumed: HashMap<String, Assumed>,
}

impl Ledger {
    fn hold(&mut self, device: String) {
        *self.holders.entry(device).or_default() += 1;
    }

    fn release(&mut self, device: String) {
        if let Some(holders @ 2..) = self.holders.remove(&device) {
            self.holders.insert(device, holders - 1);
        }
    }

    fn forget(&mut self, uid: &str) {
        self.assumed
            .remove(uid)
            .into_iter()
            .flat_map(|a| a.devices)
            .for_each(|device| self.release(device));
    }

    fn observe(&mut self, old: Option<&ResourceClaim>, new: Option<&ResourceClaim>) {
        new.into_iter()
            .flat_map(ResourceClaim::held)
            .for_each(|device| self.hold(device));
        let Some(old) = old else { return };
        old.held().for_each(|device| self.release(device));
        let uid = &old.metadata.uid;
        let written = self.assumed.get(uid).and_then(|assumed| assumed.written);
        let is_settled = |new: &ResourceClaim| {
            new.metadata.uid != *uid
                || new.status.allocation.is_some()
                || written.is_some_and(|version| new.metadata.version() >= version)
        };
        if new.is_none_or(is_settled) {
            self.forget(uid);
        }
    }
}

/// One is shared by all profiles.
pub struct Inventory {
    /// Slices that name no node are under the empty name.
    by_node: Index<ResourceSlice>,
    by_pool: Index<ResourceSlice>,
    ledger: Arc<Mutex<Ledger>>,
    has_taints: bool,
    /// It is `None` while the gate of the rules is off.
    rules: Option<Store<DeviceTaintRule>>,
}

impl Inventory {
    pub fn new(handle: &Handle) -> Self {
        let (slices, ledger) = (handle.store::<ResourceSlice>(), Arc::<Mutex<Ledger>>::default());
        let observer = ledger.clone();
        handle
            .store::<ResourceClaim>()
            .on_change(move |_, old, new| observer.lock().observe(old.as_deref(), new.as_deref()));
        Inventory {
            by_node: Index::new(&slices, |slice| slice.spec.node_name.clone()),
            by_pool: Index::new(&slices, ResourceSlice::pool_id),
            ledger,
            has_taints: handle.features.has(Gate::DRADeviceTaints),
            rules: handle.features.has(Gate::DRADeviceTaintRules).then(|| handle.store()),
        }
    }

    pub fn reachable(&self, node: &Node) -> Reachable {
        let shared = self.by_node.get("").into_iter().filter(|slice| {
            slice.spec.all_nodes
                || slice
                    .spec
                    .node_selector
                    .as_ref()
                    .is_some_and(|s| NodeSelector::new(s).matches(node))
        });
        let mut pools = BTreeMap::<_, Vec<_>>::new();
        for slice in self.by_node.get(&node.name).into_iter().chain(shared) {
            pools.entry(slice.pool_id()).or_default().push(slice);
        }
        let mut found = Reachable::default();
        for (id, slices) in pools {
            self.add_pool(&mut found, id, slices);
        }
        found
    }

    fn add_pool(&self, found: &mut Reachable, pool: String, mut slices: Vec<Arc<ResourceSlice>>) {
        let versions = slices
            .iter()
            .map(|s| (s.spec.pool.generation, s.spec.pool.resource_slice_count));
        let (generation, count) = versions.max().unwrap_or_default();
        slices.retain(|slice| slice.spec.pool.generation == generation);
        if slices.len() != count {
            // The other slices may be for other nodes.
            let all = self.by_pool.get(&pool);
            if all.iter().any(|slice| slice.spec.pool.generation > generation) {
                return;
            }
            if all
                .iter()
                .filter(|slice| slice.spec.pool.generation == generation)
                .count()
                != count
            {
                found.incomplete = Some(pool);
                return;
            }
        }
        let rules = self.rules.as_ref().map(Store::list).unwrap_or_default();
        let (ledger, mut names, before) = (self.ledger.lock(), HashSet::new(), found.devices.len());
        for slice in &slices {
            for (position, device) in slice.spec.devices.iter().enumerate() {
                let name = device["name"].as_str().unwrap_or_default();
                if !names.insert(name) {
                    found.devices.truncate(before);
                    found.invalid = Some(pool);
                    return;
                }
                let id = format!("{pool}/{name}");
                let own_taints = device["taints"]
                    .as_array()
                    .filter(|_| self.has_taints)
                    .into_iter()
                    .flatten();
                let selecting = rules
                    .iter()
                    .filter(|rule| device_taints::selects(&rule.spec, &slice.spec.driver, &slice.spec.pool.name, name));
                // Partitionable devices are not built.
                if device.get("consumesCounters").is_none() {
                    found.devices.push(Device {
                        in_use: ledger.holders.contains_key(&id),
                        id,
                        slice: slice.clone(),
                        position,
                        taints: own_taints
                            .chain(selecting.map(|rule| &rule.spec["taint"]))
                            .cloned()
                            .collect(),
                    });
                }
            }
        }
    }

    pub fn is_assumed(&self, claim: &Meta) -> bool {
        self.ledger.lock().assumed.contains_key(&claim.uid)
    }

    /// Takes the devices until the store shows the claim allocated or gone.
    pub fn assume(&self, claim: &Meta, devices: Vec<String>) {
        let mut ledger = self.ledger.lock();
        devices.iter().for_each(|device| ledger.hold(device.clone()));
        ledger
            .assumed
            .insert(claim.uid.clone(), Assumed { devices, written: None });
    }

    /// Notes that this version of the claim is allocated.
    pub fn confirm(&self, claim: &Meta) {
        if let Some(assumed) = self.ledger.lock().assumed.get_mut(&claim.uid) {
            assumed.written.get_or_insert(claim.version());
        }
    }

    /// Frees the assumed devices, unless their allocation is written and newer than the store's version `seen`.
    pub fn abandon(&self, claim: &Meta, seen: u64) {
        let mut ledger = self.ledger.lock();
        if ledger
            .assumed
            .get(&claim.uid)
            .is_some_and(|assumed| assumed.written <= Some(seen))
        {
            ledger.forget(&claim.uid);
        }
    }
}
