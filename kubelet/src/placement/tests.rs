//! The decisions of the managers on a machine with two NUMA nodes of four cores, each with two threads.
#![allow(clippy::unwrap_used)]
use super::settings::{PlacementSettings, StaticCpuOptions, TopologySettings};
use super::*;
use crate::fixture::typed_pod;
use rand::prelude::*;
use serde_json::{Value, json};
use std::path::Path;

/// Writes the machine's sysfs. The CPUs N and N + 8 are one core, two cores share a cache, and each node has 8 GiB.
pub fn write_sysfs(sysfs: &Path) {
    let write = |file: String, text: String| {
        let path = sysfs.join("devices/system").join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text + "\n").unwrap();
    };
    let group =
        |cpu: u16, cores: u16| cpu_set::format(&(0..16).filter(|other| other % 8 / cores == cpu % 8 / cores).collect());
    write("cpu/online".into(), "0-15".into());
    write("node/online".into(), "0-1".into());
    for cpu in 0..16 {
        write(format!("cpu/cpu{cpu}/topology/thread_siblings_list"), group(cpu, 1));
        write(format!("cpu/cpu{cpu}/cache/index3/shared_cpu_list"), group(cpu, 2));
        write(format!("cpu/cpu{cpu}/topology/core_siblings_list"), group(cpu, 4));
    }
    for node in 0..2 {
        write(format!("node/node{node}/cpulist"), group(node * 4, 4));
        write(
            format!("node/node{node}/meminfo"),
            format!("Node {node} MemTotal: 8388608 kB"),
        );
    }
}

/// Returns a container whose requests equal its limits.
pub fn guaranteed(name: &str, cpu: impl ToString, memory: &str) -> Value {
    let amounts = json!({"cpu": cpu.to_string(), "memory": memory});
    json!({"name": name, "image": "app:1", "resources": {"requests": amounts, "limits": amounts}})
}

fn machine(cpu_options: StaticCpuOptions, policy: TopologyPolicy) -> Planner {
    let directory = tempfile::tempdir().unwrap();
    write_sysfs(directory.path());
    Planner {
        topology: Topology::read(directory.path(), &Machine::default()).unwrap(),
        reserved_cpus: CpuSet::from([0]),
        settings: PlacementSettings {
            static_cpus: Some(cpu_options),
            static_memory: Some(BTreeMap::new()),
            topology: TopologySettings {
                policy,
                ..Default::default()
            },
            ..Default::default()
        },
    }
}

/// Places one pod for each request, and returns `CPUS on MEMORY NODES` or the refusal of the last.
fn last_placement(planner: &Planner, requests: &[(&str, &str)]) -> String {
    let mut placed = Vec::new();
    for (cpu, memory) in requests {
        let pod = typed_pod("p", json!({"containers": [guaranteed("c", cpu, memory)]}));
        match planner.place(&pod, placed.iter(), DeviceSupplies::new()) {
            Ok(assignments) => placed.push(assignments),
            Err(refusal) => return format!("{refusal:?}"),
        }
    }
    let last = placed.pop().unwrap().remove(0);
    format!(
        "{} on {}",
        cpu_set::format(&last.cpus),
        cpu_set::format(&last.memory.into_keys().collect())
    )
}

#[test]
fn each_option_of_the_cpu_manager_changes_the_choice() {
    let plain = StaticCpuOptions::default();
    let full_cores = StaticCpuOptions {
        full_cores_only: true,
        ..plain
    };
    for (options, cpu, expected) in [
        (plain, "1500m", " on"),
        (plain, "1", "8 on"),
        (plain, "4", "1-2,9-10 on"),
        (plain, "10", "1,4-7,9,12-15 on"),
        (plain, "16", "Held"),
        (full_cores, "2", "1,9 on"),
        (full_cores, "3", "PartialCores"),
        (
            StaticCpuOptions {
                aligns_by_cache: true,
                ..plain
            },
            "4",
            "2-3,10-11 on",
        ),
        (
            StaticCpuOptions {
                distributes_across_numa_nodes: true,
                ..plain
            },
            "10",
            "1-2,4-6,8-10,12-13 on",
        ),
    ] {
        let placement = last_placement(&machine(options, TopologyPolicy::None), &[(cpu, "1Gi")]);
        assert!(placement.starts_with(expected), "{options:?}, {cpu}: {placement}");
    }
}

#[test]
fn the_topology_policy_decides_what_may_span_numa_nodes() {
    use TopologyPolicy::{BestEffort, Restricted, SingleNumaNode};
    let fragmented = [("5", "1Gi"), ("6", "1Gi"), ("4", "1Gi")];
    for (policy, requests, expected) in [
        (SingleNumaNode, &[("1", "7Gi"), ("2", "2Gi")][..], "4,12 on 1"),
        (SingleNumaNode, &[("10", "9Gi")], "Misaligned"),
        (Restricted, &[("10", "9Gi")], "1,4-7,9,12-15 on 0-1"),
        (Restricted, &fragmented, "Misaligned"),
        (BestEffort, &fragmented, "3,7,11,15 on 0"),
        // A node that gives memory by itself joins no group.
        (BestEffort, &[("1", "1Gi"), ("1", "9Gi")], "Held"),
    ] {
        let placement = last_placement(&machine(Default::default(), policy), requests);
        assert!(placement.starts_with(expected), "{policy:?}, {requests:?}: {placement}");
    }
}

#[test]
fn cpus_follow_a_device_and_the_pod_scope_takes_all_containers_along() {
    let mut planner = machine(Default::default(), TopologyPolicy::SingleNumaNode);
    let mut user = guaranteed("user", 1, "1Gi");
    user["resources"]["limits"]["example.com/nic"] = "1".into();
    let pod = typed_pod("p", json!({"containers": [user, guaranteed("other", 1, "1Gi")]}));
    let nic = Supply {
        numa_nodes: CpuSet::from([1]),
        total: 1,
        free: 1,
    };
    for (has_pod_scope, expected) in [(false, [4, 8]), (true, [4, 12])] {
        planner.settings.topology.has_pod_scope = has_pod_scope;
        let assignments = planner
            .place(&pod, [].iter(), [("example.com/nic".into(), vec![nic.clone()])].into())
            .unwrap();
        assert_eq!(
            assignments
                .into_iter()
                .flat_map(|assignment| assignment.cpus)
                .collect::<Vec<_>>(),
            expected
        );
    }
}

#[test]
fn no_cpu_is_given_twice_and_whatever_the_scheduler_counts_on_fits() {
    let mut random = StdRng::seed_from_u64(1);
    let mut planner = machine(Default::default(), TopologyPolicy::None);
    let mut placed = Vec::<Vec<Assignment>>::new();
    let cpus_of = |assignments: &[Assignment]| -> CpuSet {
        assignments
            .iter()
            .flat_map(|assignment| assignment.cpus.clone())
            .collect()
    };
    for _ in 0..500 {
        planner.settings.static_cpus = Some(StaticCpuOptions {
            aligns_by_cache: random.random(),
            distributes_across_numa_nodes: random.random(),
            ..Default::default()
        });
        let counts: [usize; 3] = std::array::from_fn(|_| random.random_range(1..6));
        let containers = [guaranteed("a", counts[1], "1Mi"), guaranteed("b", counts[2], "1Mi")];
        let pod = typed_pod(
            "p",
            json!({"initContainers": [guaranteed("init", counts[0], "1Mi")], "containers": containers}),
        );
        let requested = counts[0].max(counts[1] + counts[2]);
        let taken = &cpus_of(&placed.concat()) | &planner.reserved_cpus;
        let result = planner.place(&pod, placed.iter(), DeviceSupplies::new());
        assert_eq!(result.is_ok(), taken.len() + requested <= 16);
        let Ok(assignments) = result else {
            placed.swap_remove(random.random_range(0..placed.len()));
            continue;
        };
        assert!(cpus_of(&assignments).is_disjoint(&taken));
        assert_eq!(cpus_of(&assignments).len(), requested);
        assert_eq!(cpus_of(&assignments[1..]).len(), counts[1] + counts[2]);
        placed.push(assignments);
    }
}
