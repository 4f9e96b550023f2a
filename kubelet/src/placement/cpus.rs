//! Chooses the CPUs of one container, so that it shares as little hardware as possible with others.
use super::CpuSet;
use super::settings::StaticCpuOptions;
use super::topology::Topology;

/// Returns `count` of the free CPUs, or all of them if there are fewer.
pub fn choose(topology: &Topology, options: StaticCpuOptions, free: &CpuSet, count: usize) -> CpuSet {
    let numa_nodes: Vec<_> = topology.numa_nodes.values().map(|node| node.cpus.clone()).collect();
    // A socket may have several NUMA nodes, and a NUMA node several sockets.
    let mut levels = vec![topology.sockets.as_slice(), &numa_nodes];
    levels.sort_by_key(|groups| groups.len());
    if options.aligns_by_cache {
        levels.push(&topology.caches);
    }
    levels.push(&topology.cores);
    let step = if options.full_cores_only {
        topology.threads_per_core()
    } else {
        1
    };
    if options.distributes_across_numa_nodes
        && let Some(shares) = even_shares(&numa_nodes, free, count, step)
    {
        return shares
            .iter()
            .flat_map(|(free, count)| pack(&levels, free, *count))
            .collect();
    }
    pack(&levels, free, count)
}

/// Takes the fullest group that has room for all. While there is none, it empties the group that has the most room.
fn pack(levels: &[&[CpuSet]], free: &CpuSet, count: usize) -> CpuSet {
    let Some((groups, lower_levels)) = levels.split_first() else {
        return free.iter().copied().take(count).collect();
    };
    let mut chosen = CpuSet::new();
    while chosen.len() < count {
        let missing = count - chosen.len();
        let left = free - &chosen;
        let candidates = groups
            .iter()
            .map(|group| group & &left)
            .filter(|group| !group.is_empty());
        let best = candidates.min_by_key(|group| (group.len() < missing, group.len().abs_diff(missing)));
        let taken = pack(lower_levels, &best.unwrap_or(left), missing);
        if taken.is_empty() {
            break;
        }
        chosen.extend(taken);
    }
    chosen
}

/// Divides a request evenly among as few NUMA nodes as possible, in multiples of `step`.
fn even_shares(numa_nodes: &[CpuSet], free: &CpuSet, count: usize, step: usize) -> Option<Vec<(CpuSet, usize)>> {
    let mut nodes: Vec<_> = numa_nodes.iter().map(|cpus| cpus & free).collect();
    nodes.sort_by_key(|free| std::cmp::Reverse(free.len()));
    let steps = count / step;
    (1..=nodes.len()).find_map(|width| {
        let shares = nodes.iter().take(width).enumerate().map(|(index, free)| {
            let share = step * (steps / width + usize::from(index < steps % width));
            (share <= free.len()).then(|| (free.clone(), share))
        });
        shares.collect()
    })
}
