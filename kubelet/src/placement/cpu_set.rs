//! Sets of CPUs or of NUMA nodes, and their notation `0-3,8`.
use std::collections::BTreeSet;

/// A set of CPUs, or of NUMA nodes, by their numbers.
pub type CpuSet = BTreeSet<u16>;

/// Reads a list such as `0-3,8`.
pub fn parse_cpu_set(text: &str) -> Result<CpuSet, String> {
    let mut set = CpuSet::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        match (first.parse::<u16>(), last.parse()) {
            (Ok(first), Ok(last)) if first <= last => set.extend(first..=last),
            _ => return Err(format!("{part:?} is neither a number nor a range such as 0-3")),
        }
    }
    Ok(set)
}

/// Writes a set as the kernel does.
pub fn format(set: &CpuSet) -> String {
    let numbers: Vec<_> = set.iter().copied().collect();
    let ranges = numbers
        .chunk_by(|left, right| right - left == 1)
        .filter_map(|run| match run {
            [first, .., last] => Some(format!("{first}-{last}")),
            _ => run.first().map(u16::to_string),
        });
    ranges.collect::<Vec<_>>().join(",")
}
