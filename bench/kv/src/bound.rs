//! Processor time by thread, and the rate that it allows on many cores.
//!
//! That is a bound and no forecast: it leaves out contention, and takes none of etcd's work for serial.

use keelson_bench_load::process::Usage;
use std::collections::BTreeMap;

/// Of each member.
pub const CORES: f64 = 16.0;
/// Beginnings of the names of threads of which there are more on more cores.
const PARALLEL: [&str; 3] = ["kv-client", "kv-bulk", "tokio-"];

/// Microseconds for each operation, by the name of the thread.
pub type Threads = BTreeMap<String, f64>;

/// Those of the member that works most.
pub fn threads(used: &Usage, operations: u64) -> Threads {
    let mut members = BTreeMap::<u32, Threads>::new();
    for ((pid, name, _), seconds) in &used.threads {
        *members.entry(*pid).or_default().entry(name.clone()).or_default() += seconds * 1e6 / operations.max(1) as f64;
    }
    members
        .into_values()
        .max_by(|a, b| total(a).total_cmp(&total(b)))
        .unwrap_or_default()
}

pub fn total(threads: &Threads) -> f64 {
    threads.values().sum()
}

fn serial(threads: &Threads) -> impl Iterator<Item = f64> {
    threads
        .iter()
        .filter(|(name, _)| !PARALLEL.iter().any(|p| name.starts_with(p)))
        .map(|(_, us)| *us)
}

/// Percent of our work that is outside any serial stage.
pub fn parallel_percent(threads: &Threads) -> f64 {
    100.0 * (1.0 - serial(threads).sum::<f64>() / total(threads))
}

/// Operations a second if all work spreads.
pub fn by_cores(threads: &Threads) -> f64 {
    CORES * 1e6 / total(threads)
}

/// The same, or what our longest serial stage allows.
pub fn by_stages(threads: &Threads) -> f64 {
    serial(threads).map(|us| 1e6 / us).fold(by_cores(threads), f64::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_serial_stage_of_the_busiest_member_bounds_the_rate() {
        let all = [
            (1, "kv-apply", 1, 4.0),
            (1, "main", 2, 1.0),
            (1, "kv-client", 3, 7.5),
            (1, "kv-client", 4, 7.5),
            (2, "kv-apply", 5, 5.0),
        ];
        let used = Usage {
            threads: all.map(|(pid, name, id, s)| ((pid, name.into(), id), s)).into(),
            ..Usage::default()
        };
        let threads = threads(&used, 1_000_000);
        assert_eq!(
            (by_stages(&threads), by_cores(&threads), parallel_percent(&threads)),
            (250_000.0, 800_000.0, 75.0)
        );
    }
}
