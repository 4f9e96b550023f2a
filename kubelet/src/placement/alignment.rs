//! The topology manager: it finds the NUMA nodes from which a container can get all that it needs.
use super::CpuSet;
use super::settings::{TopologyPolicy, TopologySettings};
use super::topology::Topology;
use crate::devices::Unavailable;

/// The search tries every combination of NUMA nodes, so their number is limited.
pub const NUMA_NODES_MAX: usize = 16;

/// A part of a resource that is close to some NUMA nodes: one device, or the CPUs or the memory of one node.
#[derive(Clone, Debug)]
pub struct Supply {
    pub numa_nodes: CpuSet,
    pub total: i64,
    pub free: i64,
}

/// How much is needed of a resource, and where the machine has it.
pub struct Demand {
    pub amount: i64,
    pub supplies: Vec<Supply>,
}

impl Demand {
    fn is_met(&self, numa_nodes: &CpuSet, measure: fn(&Supply) -> i64) -> bool {
        let close = self
            .supplies
            .iter()
            .filter(|supply| !supply.numa_nodes.is_disjoint(numa_nodes));
        close.map(measure).sum::<i64>() >= self.amount
    }
}

/// Returns the narrowest sets of NUMA nodes that `accepts`, those with the lowest numbers first.
fn narrowest(topology: &Topology, accepts: impl Fn(&CpuSet) -> bool) -> Vec<CpuSet> {
    let count = topology.numa_nodes.len().min(NUMA_NODES_MAX) as u32;
    let members = |mask: u32| {
        topology
            .numa_nodes
            .keys()
            .zip(0..count)
            .filter(|(_, bit)| mask >> bit & 1 == 1)
            .map(|(id, _)| *id)
            .collect()
    };
    let of_width = |width| {
        (1..1u32 << count)
            .filter(|mask| mask.count_ones() == width)
            .map(members)
            .filter(&accepts)
            .collect::<Vec<_>>()
    };
    (1..=count)
        .map(of_width)
        .find(|sets| !sets.is_empty())
        .unwrap_or_default()
}

/// Returns the best NUMA nodes that have room for all groups of demands, and that `is_allowed` accepts.
pub fn best_nodes(
    topology: &Topology,
    settings: TopologySettings,
    groups: &[Vec<Demand>],
    is_allowed: impl Fn(&CpuSet) -> bool,
) -> Option<CpuSet> {
    let has_room = |nodes: &CpuSet| {
        groups
            .iter()
            .flatten()
            .all(|demand| demand.is_met(nodes, |supply| supply.free))
    };
    let distance = |nodes: &CpuSet| -> u32 {
        let members = nodes.iter().filter_map(|id| topology.numa_nodes.get(id));
        members
            .flat_map(|node| nodes.iter().filter_map(|other| node.distances.get(other)))
            .sum()
    };
    let candidates = narrowest(topology, |nodes| is_allowed(nodes) && has_room(nodes));
    candidates
        .into_iter()
        .min_by_key(|nodes| settings.prefers_closest_nodes.then(|| distance(nodes)))
}

/// Applies the policy. It returns `None` if the resources may come from anywhere. The demands of one group, such as
/// memory and huge pages, always get the same nodes.
pub fn align(
    topology: &Topology,
    settings: TopologySettings,
    groups: &[Vec<Demand>],
    is_allowed: impl Fn(&CpuSet) -> bool,
) -> Result<Option<CpuSet>, Unavailable> {
    if settings.policy == TopologyPolicy::None || groups.is_empty() {
        return Ok(None);
    }
    let best = best_nodes(topology, settings, groups, is_allowed);
    let ideal_width = |group: &Vec<Demand>| {
        let when_empty = narrowest(topology, |nodes| {
            group.iter().all(|demand| demand.is_met(nodes, |supply| supply.total))
        });
        when_empty.first().map(CpuSet::len)
    };
    let width = best.as_ref().map(CpuSet::len);
    let is_admitted = match settings.policy {
        TopologyPolicy::None | TopologyPolicy::BestEffort => true,
        TopologyPolicy::Restricted => width.is_some() && groups.iter().all(|group| ideal_width(group) == width),
        TopologyPolicy::SingleNumaNode => width == Some(1),
    };
    if is_admitted {
        Ok(best)
    } else {
        Err(Unavailable::Misaligned)
    }
}
