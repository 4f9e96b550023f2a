//! The settings of the CPU, memory and topology managers.
use super::CpuSet;
use std::collections::BTreeMap;

/// Bytes by the name of a resource: `memory`, or a size of huge pages.
pub type MemoryAmounts = BTreeMap<String, i64>;

/// Whether and how Guaranteed pods get CPUs and memory of their own. By default they do not.
#[derive(Clone, Debug, Default)]
pub struct PlacementSettings {
    /// The options of `cpuManagerPolicy: static`, or `None` if all containers share all CPUs.
    pub static_cpus: Option<StaticCpuOptions>,
    /// The CPUs that no container gets for itself. If it is empty, they follow from the reserved amount.
    pub reserved_cpus: CpuSet,
    /// The reserved memory of each NUMA node under `memoryManagerPolicy: Static`, or `None` without that policy.
    pub static_memory: Option<BTreeMap<u16, MemoryAmounts>>,
    pub topology: TopologySettings,
}

/// The `cpuManagerPolicyOptions`.
#[derive(Clone, Copy, Debug, Default)]
pub struct StaticCpuOptions {
    /// A container gets only whole physical cores.
    pub full_cores_only: bool,
    /// Containers without CPUs of their own stay off the reserved CPUs too.
    pub strict_reservation: bool,
    /// A container that needs several NUMA nodes gets equally many CPUs of each.
    pub distributes_across_numa_nodes: bool,
    /// A container gets CPUs of as few last-level caches as possible.
    pub aligns_by_cache: bool,
}

/// The settings of the topology manager.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopologySettings {
    pub policy: TopologyPolicy,
    /// All containers of a pod get the same NUMA nodes.
    pub has_pod_scope: bool,
    /// Of equally many NUMA nodes, those that are closest to each other win.
    pub prefers_closest_nodes: bool,
    /// The option `max-allowable-numa-nodes`.
    pub numa_nodes_max: Option<usize>,
}

/// What happens to a pod whose CPUs, memory and devices cannot be close to each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TopologyPolicy {
    /// They are not aligned at all.
    #[default]
    None,
    /// The pod runs anyway.
    BestEffort,
    /// The pod is refused unless it gets as few NUMA nodes as an empty machine would give it.
    Restricted,
    /// The pod is refused unless it gets one NUMA node.
    SingleNumaNode,
}
