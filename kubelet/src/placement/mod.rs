//! The CPU, memory and topology managers: they give the containers of Guaranteed pods CPUs of their own, and memory
//! and devices that are close to those.
//!
//! `planner` decides, with `alignment` for the NUMA nodes and `cpus` for the CPUs. This file keeps the decisions on disk,
//! and `shared_pool` moves all other containers off the CPUs that are taken.
mod alignment;
mod cpu_set;
mod cpus;
mod planner;
pub mod settings;
pub mod shared_pool;
#[cfg(test)]
pub mod tests;
mod topology;

pub use alignment::Supply;
pub use cpu_set::{CpuSet, parse_cpu_set};
pub use planner::{Assignment, DeviceSupplies, exclusive_cpu_count};

use crate::devices::{Checkpoint, Unavailable};
use crate::node::machine::Machine;
use crate::pod::PodExt;
use crate::pod::resources::Amounts;
use crate::{Error, Options, Signal};
use k8s_openapi::api::core::v1::Pod;
use keelson_proto::cri::LinuxContainerResources;
use planner::Planner;
use settings::{MemoryAmounts, TopologyPolicy};
use std::collections::BTreeMap;
use tokio::sync::Notify;
use topology::Topology;

const DEFAULT_NUMA_NODES_MAX: usize = 8;

/// The assignments of all pods on a node that has at least one of the three managers.
pub struct Placement {
    planner: Planner,
    /// The assignments by the uid of their pod.
    state: Checkpoint<BTreeMap<String, Vec<Assignment>>>,
    /// It is notified when a container may run on other CPUs than it should.
    pub changed: Notify,
    /// It is held from a decision until the pod has its devices, so that no two pods count on the same.
    pub admitting: tokio::sync::Mutex<()>,
}

fn reserved_cpus(options: &Options, topology: &Topology) -> Result<CpuSet, String> {
    let given = &options.placement.reserved_cpus;
    if !given.is_subset(&topology.cpus) {
        return Err(format!(
            "reservedSystemCPUs must be among the CPUs that are online: {}",
            cpu_set::format(&topology.cpus)
        ));
    }
    if !given.is_empty() || options.placement.static_cpus.is_none() {
        return Ok(given.clone());
    }
    match options.reserved.cpu_milli.unsigned_abs().div_ceil(1000) {
        // The shared pool could become empty.
        0 => Err(
            "the static policy requires systemreserved.cpu + kubereserved.cpu to be greater than zero: set \
            reservedSystemCPUs, or the cpu of kubeReserved"
                .into(),
        ),
        count => Ok(cpus::choose(
            topology,
            Default::default(),
            &topology.cpus,
            count as usize,
        )),
    }
}

fn subtract_reserved_memory(options: &Options, machine: &Machine, topology: &mut Topology) -> Result<(), String> {
    let Some(reserved) = &options.placement.static_memory else {
        return Ok(());
    };
    for (id, amounts) in reserved {
        let node = topology
            .numa_nodes
            .get_mut(id)
            .ok_or_else(|| format!("reservedMemory names the NUMA node {id}, which this machine lacks"))?;
        for (resource, bytes) in amounts {
            let available = node.memory.get_mut(resource).filter(|available| **available >= *bytes);
            *available.ok_or_else(|| {
                format!("reservedMemory: the NUMA node {id} has less than {bytes} bytes of {resource}")
            })? -= bytes;
        }
    }
    // Otherwise the scheduler would count other memory than the NUMA nodes have to give.
    let given: i64 = reserved.values().filter_map(|amounts| amounts.get("memory")).sum();
    let expected = options.reserved.memory_bytes + options.eviction.margin(Signal::Memory, machine.memory_bytes);
    if given != expected {
        return Err(format!(
            "reservedMemory has {given} bytes of memory in all, and must have {expected}: the sum of kubeReserved, \
             systemReserved and the hard eviction threshold"
        ));
    }
    Ok(())
}

/// Checks the settings against the machine. It returns `None` if no manager is on.
fn planner(options: &Options, machine: &Machine) -> Result<Option<Planner>, String> {
    let settings = options.placement.clone();
    let aligns = settings.topology.policy != TopologyPolicy::None;
    if !aligns && settings.static_cpus.is_none() && settings.static_memory.is_none() {
        return Ok(None);
    }
    let mut topology = Topology::read(&options.sysfs, machine)?;
    let node_count = topology.numa_nodes.len();
    if node_count > alignment::NUMA_NODES_MAX && (aligns || settings.static_memory.is_some()) {
        return Err(format!(
            "the memory and topology managers support at most {} NUMA nodes",
            alignment::NUMA_NODES_MAX
        ));
    }
    if aligns && node_count > settings.topology.numa_nodes_max.unwrap_or(DEFAULT_NUMA_NODES_MAX) {
        return Err(format!(
            "this machine has {node_count} NUMA nodes: raise the topology manager's option max-allowable-numa-nodes"
        ));
    }
    subtract_reserved_memory(options, machine, &mut topology)?;
    Ok(Some(Planner {
        reserved_cpus: reserved_cpus(options, &topology)?,
        settings,
        topology,
    }))
}

/// Fails if the settings of the managers do not suit this machine.
pub fn check_placement(options: &Options) -> Result<(), String> {
    planner(options, &Machine::detect(options)).map(drop)
}

impl Placement {
    /// Reads the topology and the assignments. It returns `None` if no manager is on.
    pub fn open(options: &Options, machine: &Machine) -> crate::Result<Option<Placement>> {
        let Some(planner) = planner(options, machine).map_err(Error::Config)? else {
            return Ok(None);
        };
        let file = options.root_dir.join("cpu-and-memory-assignments.json");
        // Unlike a device, a CPU can be taken from a running container, so a damaged file need not stop the start.
        let state = Checkpoint::open(file.clone()).or_else(|_| {
            tracing::warn!(file = %file.display(), "the file is damaged; CPUs and memory are assigned again");
            std::fs::remove_file(&file).map_err(Error::io(format!("remove {}", file.display())))?;
            Checkpoint::open(file)
        })?;
        let placement = Placement {
            planner,
            state,
            changed: Notify::new(),
            admitting: Default::default(),
        };
        // After a change of the machine or the settings, a pod that no longer fits is placed again.
        let cpus = placement.allocatable_cpus();
        let memory = placement.allocatable_memory();
        let fits = |assignment: &Assignment| {
            assignment.cpus.is_subset(&cpus) && assignment.memory.keys().all(|node| memory.contains_key(node))
        };
        placement
            .state
            .lock()
            .retain(|_, assignments| assignments.iter().all(fits));
        Ok(Some(placement))
    }

    /// Decides what a pod's containers get, unless that is decided already.
    pub fn admit(&self, pod: &Pod, devices: DeviceSupplies) -> Result<(), Unavailable> {
        if self.state.lock().contains_key(pod.uid()) {
            return Ok(());
        }
        let assignments = self.planner.place(pod, self.state.lock().values(), devices)?;
        if !assignments.is_empty() {
            self.state
                .commit(|state| state.insert(pod.uid().to_owned(), assignments))
                .map_err(Unavailable::Failed)?;
            self.changed.notify_one();
        }
        Ok(())
    }

    /// Frees what a pod has. The next admission writes that down; after a crash before it, it is freed again.
    pub fn release(&self, uid: &str) {
        if self.state.lock().remove(uid).is_some() {
            self.changed.notify_one();
        }
    }

    /// Returns the uids of the pods that have an assignment.
    pub fn pods(&self) -> Vec<String> {
        self.state.lock().keys().cloned().collect()
    }

    /// Returns what a container has for itself.
    pub fn assignment(&self, uid: &str, container: &str) -> Option<Assignment> {
        self.state
            .lock()
            .get(uid)?
            .iter()
            .find(|assignment| assignment.container == container)
            .cloned()
    }

    /// Returns the CPUs that containers can get for themselves, whether they are taken or not.
    pub fn allocatable_cpus(&self) -> CpuSet {
        let planner = &self.planner;
        planner
            .settings
            .static_cpus
            .map(|_| &planner.topology.cpus - &planner.reserved_cpus)
            .unwrap_or_default()
    }

    /// Returns the memory of each NUMA node that containers can get, whether it is taken or not.
    pub fn allocatable_memory(&self) -> BTreeMap<u16, MemoryAmounts> {
        let nodes = self
            .planner
            .topology
            .numa_nodes
            .iter()
            .filter(|_| self.planner.settings.static_memory.is_some());
        nodes.map(|(id, node)| (*id, node.memory.clone())).collect()
    }

    /// Sets the CPUs and the NUMA nodes that a container may use now.
    pub fn confine(&self, uid: &str, container: &str, resources: &mut LinuxContainerResources) {
        let Assignment { mut cpus, memory, .. } = self.assignment(uid, container).unwrap_or_default();
        if let Some(options) = self.planner.settings.static_cpus
            && cpus.is_empty()
        {
            let taken = self
                .state
                .lock()
                .values()
                .flatten()
                .flat_map(|assignment| assignment.cpus.clone())
                .collect();
            cpus = &self.planner.topology.cpus - &taken;
            // An empty set would mean all CPUs, so the reserved ones are the last resort.
            if options.strict_reservation && cpus != self.planner.reserved_cpus {
                cpus = &cpus - &self.planner.reserved_cpus;
            }
        }
        resources.cpuset_cpus = cpu_set::format(&cpus);
        resources.cpuset_mems = cpu_set::format(&memory.into_keys().collect());
    }

    /// Returns why a pod cannot be resized, if the resize would change what it has for itself.
    pub fn resize_obstacle(&self, current: &Pod, wanted: &Pod) -> Option<&'static str> {
        let changes = |measure: fn(Amounts) -> i64| {
            let mut pairs = current.containers().zip(wanted.containers());
            planner::is_eligible(current) != planner::is_eligible(wanted)
                || planner::is_eligible(current)
                    && pairs.any(|(old, new)| {
                        measure(Amounts::of(old.resources.as_ref())) != measure(Amounts::of(new.resources.as_ref()))
                    })
        };
        let settings = &self.planner.settings;
        if settings.static_cpus.is_some() && changes(|amounts| amounts.cpu_request_milli) {
            return Some(r#"Resize is infeasible for Guaranteed Pods alongside CPU Manager policy "static""#);
        }
        if settings.static_memory.is_some() && changes(|amounts| amounts.memory_request) {
            return Some(r#"Resize is infeasible for Guaranteed Pods alongside Memory Manager policy "Static""#);
        }
        None
    }
}
