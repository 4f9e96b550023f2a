//! The machine's CPUs, caches and NUMA nodes, as sysfs shows them.
use super::settings::MemoryAmounts;
use super::{CpuSet, parse_cpu_set};
use crate::node::machine::{Machine, meminfo};
use crate::pod::huge_pages::Pool;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// One NUMA node that has CPUs or memory.
#[derive(Clone, Debug, Default)]
pub struct NumaNode {
    pub cpus: CpuSet,
    /// Its huge pages, and its memory without them.
    pub memory: MemoryAmounts,
    /// The relative cost of reaching the memory of each node.
    pub distances: BTreeMap<u16, u32>,
}

/// The CPUs that are online, and the groups that they form.
#[derive(Clone, Debug, Default)]
pub struct Topology {
    pub cpus: CpuSet,
    pub sockets: Vec<CpuSet>,
    pub numa_nodes: BTreeMap<u16, NumaNode>,
    /// The CPUs of each last-level cache.
    pub caches: Vec<CpuSet>,
    /// The hardware threads of each physical core.
    pub cores: Vec<CpuSet>,
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

fn memory_amounts(total_bytes: i64, pools: &[Pool]) -> MemoryAmounts {
    let mut amounts: MemoryAmounts = pools.iter().map(|pool| (pool.resource(), pool.bytes)).collect();
    amounts.insert("memory".into(), total_bytes - amounts.values().sum::<i64>());
    amounts
}

impl Topology {
    /// Reads the topology. A kernel without NUMA support has one node.
    pub fn read(sysfs: &Path, machine: &Machine) -> Result<Topology, String> {
        let system = sysfs.join("devices/system");
        let cpus = parse_cpu_set(&read(&system.join("cpu/online")))?;
        if cpus.is_empty() {
            return Err(format!("{}/cpu/online lists no CPU", system.display()));
        }
        let groups = |file: &str, is_alone_by_default: bool| -> Result<Vec<CpuSet>, String> {
            let mut groups = BTreeSet::new();
            for cpu in &cpus {
                let listed = &parse_cpu_set(&read(&system.join(format!("cpu/cpu{cpu}/{file}"))))? & &cpus;
                groups.insert(match listed.is_empty() {
                    false => listed,
                    true if is_alone_by_default => CpuSet::from([*cpu]),
                    true => cpus.clone(),
                });
            }
            Ok(groups.into_iter().collect())
        };
        let mut numa_nodes = read_numa_nodes(&system.join("node"), &cpus)?;
        if numa_nodes.is_empty() {
            let memory = memory_amounts(machine.memory_bytes, &machine.huge_pages);
            numa_nodes.insert(
                0,
                NumaNode {
                    cpus: cpus.clone(),
                    memory,
                    ..NumaNode::default()
                },
            );
        }
        Ok(Topology {
            sockets: groups("topology/core_siblings_list", false)?,
            caches: groups("cache/index3/shared_cpu_list", false)?,
            cores: groups("topology/thread_siblings_list", true)?,
            numa_nodes,
            cpus,
        })
    }

    /// Returns the number of hardware threads of the largest core.
    pub fn threads_per_core(&self) -> usize {
        self.cores.iter().map(CpuSet::len).max().unwrap_or(1)
    }

    /// Returns the CPUs of some NUMA nodes.
    pub fn cpus_of(&self, numa_nodes: &CpuSet) -> CpuSet {
        numa_nodes
            .iter()
            .filter_map(|id| self.numa_nodes.get(id))
            .flat_map(|node| node.cpus.iter().copied())
            .collect()
    }
}

fn read_numa_nodes(directory: &Path, online_cpus: &CpuSet) -> Result<BTreeMap<u16, NumaNode>, String> {
    let ids = parse_cpu_set(&read(&directory.join("online")))?;
    let mut nodes = BTreeMap::new();
    for id in &ids {
        let directory = directory.join(format!("node{id}"));
        let cpus = &parse_cpu_set(&read(&directory.join("cpulist")))? & online_cpus;
        let total_bytes = meminfo(&read(&directory.join("meminfo")), &format!("Node {id} MemTotal"));
        let memory = memory_amounts(total_bytes, &Pool::read_all(&directory.join("hugepages")));
        let distances = read(&directory.join("distance"));
        let distances = ids
            .iter()
            .copied()
            .zip(distances.split_whitespace().flat_map(str::parse))
            .collect();
        if total_bytes > 0 || !cpus.is_empty() {
            nodes.insert(
                *id,
                NumaNode {
                    cpus,
                    memory,
                    distances,
                },
            );
        }
    }
    Ok(nodes)
}
