//! Decides which CPUs, memory and NUMA nodes the containers of a pod get. It does no I/O.
use super::alignment::{self, Demand, Supply};
use super::settings::{MemoryAmounts, PlacementSettings};
use super::topology::Topology;
use super::{CpuSet, cpus};
use crate::devices::Unavailable;
use crate::pod::resources::{Amounts, parse};
use crate::pod::{PodExt, huge_pages, is_sidecar};
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_pods::Qos;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The devices that are close to some NUMA nodes, by their resource.
pub type DeviceSupplies = BTreeMap<String, Vec<Supply>>;
/// Amounts by resource: whole CPUs, bytes of memory and of huge pages, and devices.
type Needs = BTreeMap<String, i64>;
type MemoryByNode = BTreeMap<u16, MemoryAmounts>;

/// What one container has for itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Assignment {
    pub container: String,
    /// Whether it ends before the next container starts, which can then have the same resources.
    pub is_short_lived: bool,
    pub cpus: CpuSet,
    /// The NUMA nodes that its memory comes from, with what it is charged on each.
    pub memory: MemoryByNode,
    /// The NUMA nodes that its devices should be close to.
    pub affinity: Option<CpuSet>,
}

/// Returns whether the managers concern themselves with a pod. They leave out those with pod-level resources.
pub fn is_eligible(pod: &Pod) -> bool {
    Qos::of(pod) == Qos::Guaranteed && Amounts::of(pod.spec().resources.as_ref()) == Amounts::default()
}

/// Returns how many CPUs a container gets for itself under the static policy.
pub fn exclusive_cpu_count(pod: &Pod, container: &Container) -> i64 {
    let milli = Amounts::of(container.resources.as_ref()).cpu_request_milli;
    if milli % 1000 == 0 && is_eligible(pod) {
        milli / 1000
    } else {
        0
    }
}

fn is_memory(resource: &str) -> bool {
    resource == "memory" || resource.starts_with(huge_pages::PREFIX)
}

/// Returns the most that containers need at one time. Each comes with whether it is short-lived, in the order of starts.
fn peak(amounts: impl Iterator<Item = (bool, i64)>) -> i64 {
    let mut running: i64 = 0;
    let mut peak = 0;
    for (is_short_lived, amount) in amounts {
        peak = running.saturating_add(amount).max(peak);
        if !is_short_lived {
            running = running.saturating_add(amount);
        }
    }
    peak
}

/// The machine without what is reserved, and the rules by which it is divided.
pub struct Planner {
    pub settings: PlacementSettings,
    /// The memory of its NUMA nodes is what pods may have.
    pub topology: Topology,
    pub reserved_cpus: CpuSet,
}

/// What is still to be had.
#[derive(Clone)]
struct Free {
    cpus: CpuSet,
    memory: MemoryByNode,
    /// The sets of NUMA nodes from which containers take memory. They must not overlap in part, since nobody knows
    /// which of its nodes a container really uses.
    memory_groups: Vec<CpuSet>,
    devices: DeviceSupplies,
}

impl Free {
    /// Subtracts the assignments of one pod.
    fn subtract(&mut self, assignments: &[Assignment]) {
        for assignment in assignments {
            self.cpus = &self.cpus - &assignment.cpus;
            self.memory_groups.push(assignment.memory.keys().copied().collect());
        }
        for (node, amounts) in &mut self.memory {
            for (resource, free) in amounts {
                let charged = |assignment: &Assignment| assignment.memory.get(node)?.get(resource).copied();
                *free -= peak(
                    assignments
                        .iter()
                        .map(|assignment| (assignment.is_short_lived, charged(assignment).unwrap_or(0))),
                );
            }
        }
    }

    fn subtract_devices(&mut self, needs: &Needs, affinity: &CpuSet) {
        for (resource, supplies) in &mut self.devices {
            let close = supplies
                .iter_mut()
                .filter(|supply| supply.free > 0 && !supply.numa_nodes.is_disjoint(affinity));
            close
                .take(needs.get(resource).map_or(0, |count| *count as usize))
                .for_each(|supply| supply.free = 0);
        }
    }

    fn allows_memory_group(&self, nodes: &CpuSet) -> bool {
        self.memory_groups
            .iter()
            .all(|group| group == nodes || group.is_disjoint(nodes))
    }
}

impl Planner {
    /// Returns the assignments of a pod's containers, given those of all other pods.
    pub fn place<'a>(
        &self,
        pod: &Pod,
        others: impl Iterator<Item = &'a Vec<Assignment>>,
        devices: DeviceSupplies,
    ) -> Result<Vec<Assignment>, Unavailable> {
        let mut free = Free {
            cpus: &self.topology.cpus - &self.reserved_cpus,
            memory: self
                .topology
                .numa_nodes
                .iter()
                .map(|(id, node)| (*id, node.memory.clone()))
                .collect(),
            memory_groups: Vec::new(),
            devices,
        };
        others.for_each(|assignments| free.subtract(assignments));
        let init = pod
            .init_containers()
            .iter()
            .map(|container| (container, !is_sidecar(container)));
        let all = init.chain(pod.spec().containers.iter().map(|container| (container, false)));
        let containers: Vec<_> = all
            .map(|(container, is_short_lived)| (container, is_short_lived, self.needs(pod, container, &free)))
            .collect();
        let mut pod_affinity = None;
        if self.settings.topology.has_pod_scope {
            let total = |resource: &String| {
                peak(
                    containers
                        .iter()
                        .map(|(_, is_short_lived, needs)| (*is_short_lived, needs.get(resource).copied().unwrap_or(0))),
                )
            };
            let resources = containers.iter().flat_map(|(_, _, needs)| needs.keys());
            pod_affinity = self.align(
                &resources.map(|resource| (resource.clone(), total(resource))).collect(),
                &free,
            )?;
        }
        let mut assignments = Vec::new();
        let mut reusable_cpus = CpuSet::new();
        for (container, is_short_lived, needs) in containers.into_iter().filter(|(_, _, needs)| !needs.is_empty()) {
            let affinity = if pod_affinity.is_some() {
                pod_affinity.clone()
            } else {
                self.align(&needs, &free)?
            };
            let assignment = Assignment {
                container: container.name.clone(),
                is_short_lived,
                cpus: self.choose_cpus(&needs, &free, affinity.as_ref(), &reusable_cpus)?,
                memory: self.choose_memory(&needs, &free, affinity.as_ref())?,
                affinity,
            };
            if is_short_lived {
                reusable_cpus.extend(&assignment.cpus);
            } else {
                free.subtract(std::slice::from_ref(&assignment));
                assignment
                    .affinity
                    .iter()
                    .for_each(|nodes| free.subtract_devices(&needs, nodes));
            }
            assignments.push(assignment);
        }
        Ok(assignments)
    }

    fn needs(&self, pod: &Pod, container: &Container, free: &Free) -> Needs {
        let has_own_memory = self.settings.static_memory.is_some() && is_eligible(pod);
        let limits = container
            .resources
            .iter()
            .flat_map(|resources| resources.limits.iter().flatten());
        let managed = limits
            .filter(|(resource, _)| free.devices.contains_key(*resource) || has_own_memory && is_memory(resource));
        let mut needs: Needs = managed
            .map(|(resource, amount)| (resource.clone(), parse(amount).value()))
            .collect();
        if self.settings.static_cpus.is_some() {
            needs.insert("cpu".into(), exclusive_cpu_count(pod, container));
        }
        needs.retain(|_, amount| *amount > 0);
        needs
    }

    /// Returns the free CPUs that the options allow a container to get.
    fn usable_cpus(&self, free: &Free) -> CpuSet {
        if !self.settings.static_cpus.is_some_and(|options| options.full_cores_only) {
            return free.cpus.clone();
        }
        self.topology
            .cores
            .iter()
            .filter(|core| core.is_subset(&free.cpus))
            .flatten()
            .copied()
            .collect()
    }

    fn demand(&self, resource: &str, amount: i64, free: &Free) -> Demand {
        let bytes = |amounts: &MemoryAmounts| amounts.get(resource).copied().unwrap_or(0);
        let of_nodes = self.topology.numa_nodes.iter().map(|(id, node)| {
            let (total, free) = match resource {
                "cpu" => (
                    node.cpus.len() as i64,
                    (&node.cpus & &self.usable_cpus(free)).len() as i64,
                ),
                _ => (bytes(&node.memory), free.memory.get(id).map_or(0, bytes)),
            };
            Supply {
                numa_nodes: CpuSet::from([*id]),
                total,
                free,
            }
        });
        let supplies = free
            .devices
            .get(resource)
            .cloned()
            .unwrap_or_else(|| of_nodes.collect());
        Demand { amount, supplies }
    }

    fn memory_demands(&self, needs: &Needs, free: &Free) -> Vec<Demand> {
        let memory = needs.iter().filter(|(resource, _)| is_memory(resource));
        memory
            .map(|(resource, amount)| self.demand(resource, *amount, free))
            .collect()
    }

    fn align(&self, needs: &Needs, free: &Free) -> Result<Option<CpuSet>, Unavailable> {
        let others = needs.iter().filter(|(resource, _)| !is_memory(resource));
        let mut groups: Vec<_> = others
            .map(|(resource, amount)| vec![self.demand(resource, *amount, free)])
            .collect();
        let memory = self.memory_demands(needs, free);
        let needs_memory = !memory.is_empty();
        if needs_memory {
            groups.push(memory);
        }
        alignment::align(&self.topology, self.settings.topology, &groups, |nodes| {
            !needs_memory || free.allows_memory_group(nodes)
        })
    }

    fn choose_cpus(
        &self,
        needs: &Needs,
        free: &Free,
        affinity: Option<&CpuSet>,
        reusable: &CpuSet,
    ) -> Result<CpuSet, Unavailable> {
        let Some((options, count)) = self
            .settings
            .static_cpus
            .zip(needs.get("cpu").map(|count| *count as usize))
        else {
            return Ok(CpuSet::new());
        };
        let threads = self.topology.threads_per_core();
        if options.full_cores_only && !count.is_multiple_of(threads) {
            return Err(Unavailable::PartialCores(format!(
                "requested {count} cpus not multiple cpus per core = {threads}"
            )));
        }
        let mut usable = self.usable_cpus(free);
        if let Some(nodes) = affinity {
            usable = &usable & &self.topology.cpus_of(nodes);
        }
        let available = usable.len();
        if available < count && free.cpus.len() >= count {
            return Err(Unavailable::PartialCores(format!(
                "not enough free physical CPUs: available physical CPUs = {available}, requested CPUs = {count}, \
                 CPUs per core = {threads}"
            )));
        }
        if available < count {
            return Err(Unavailable::Held(format!(
                "not enough cpus available to satisfy request: requested={count}, available={available}"
            )));
        }
        // The pod keeps the CPUs of its init containers anyway, and the scheduler counts them only once.
        let mut chosen = cpus::choose(&self.topology, options, &(&usable & reusable), count);
        chosen.extend(cpus::choose(
            &self.topology,
            options,
            &(&usable - &chosen),
            count - chosen.len(),
        ));
        Ok(chosen)
    }

    fn choose_memory(
        &self,
        needs: &Needs,
        free: &Free,
        affinity: Option<&CpuSet>,
    ) -> Result<MemoryByNode, Unavailable> {
        let demands = self.memory_demands(needs, free);
        if demands.is_empty() {
            return Ok(MemoryByNode::new());
        }
        let anywhere = || {
            alignment::best_nodes(&self.topology, self.settings.topology, &[demands], |nodes| {
                free.allows_memory_group(nodes)
            })
        };
        let Some(nodes) = affinity.cloned().or_else(anywhere) else {
            return Err(Unavailable::Held(
                "no NUMA nodes with enough memory is available".into(),
            ));
        };
        let mut charges = MemoryByNode::new();
        for (resource, amount) in needs.iter().filter(|(resource, _)| is_memory(resource)) {
            let mut missing = *amount;
            for (node, amounts) in free.memory.iter().filter(|(node, _)| nodes.contains(node)) {
                let charge = amounts.get(resource).map_or(0, |free| missing.min(*free).max(0));
                charges.entry(*node).or_default().insert(resource.clone(), charge);
                missing -= charge;
            }
        }
        Ok(charges)
    }
}
