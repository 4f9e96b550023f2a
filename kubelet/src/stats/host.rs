//! Usage figures from `/proc`.
use super::Usage;
use crate::cgroups::usage::{Memory, field};
use crate::node::machine::meminfo;
use std::fs::read_to_string;

/// USER_HZ: the unit of /proc/stat, fixed by the kernel's interface.
const TICK_NANOS: u64 = 1_000_000_000 / 100;

/// The machine as a whole.
pub fn usage() -> Usage {
    let [memory, events, stat] =
        ["/proc/meminfo", "/proc/vmstat", "/proc/stat"].map(|path| read_to_string(path).unwrap_or_default());
    let bytes = |name: &str| meminfo(&memory, name).unsigned_abs();
    let memory = Memory {
        usage: bytes("MemTotal").saturating_sub(bytes("MemFree")),
        working_set: bytes("MemTotal").saturating_sub(bytes("MemAvailable")),
        rss: bytes("AnonPages"),
        cache: bytes("Cached"),
        swap: bytes("SwapTotal").saturating_sub(bytes("SwapFree")),
        limit: Some(bytes("MemTotal")),
        page_faults: field(&events, "pgfault").unwrap_or(0),
        major_page_faults: field(&events, "pgmajfault").unwrap_or(0),
    };
    Usage::now(cpu_nanos(&stat), memory)
}

/// The kernel's estimate. It counts reclaimable caches as available, so that heavy file I/O evicts no pod.
pub fn memory_available() -> Option<i64> {
    let text = read_to_string("/proc/meminfo").ok()?;
    text.contains("MemAvailable:").then(|| meminfo(&text, "MemAvailable"))
}

/// The time in which some CPU was not idle; steal is not ours.
fn cpu_nanos(stat: &str) -> u64 {
    let line = stat
        .lines()
        .find_map(|line| line.strip_prefix("cpu "))
        .unwrap_or_default();
    // user nice system idle iowait irq softirq
    let busy = line
        .split_whitespace()
        .enumerate()
        .filter(|(i, _)| matches!(i, 0 | 1 | 2 | 5 | 6));
    busy.filter_map(|(_, ticks)| ticks.parse().ok())
        .fold(0, u64::saturating_add)
        .saturating_mul(TICK_NANOS)
}

/// Process ids in use, and their limit.
pub fn pids() -> Option<(i64, i64)> {
    let number = |path| read_to_string(path).ok()?.trim().parse::<i64>().ok();
    let limit = ["/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max"]
        .into_iter()
        .filter_map(number)
        .min()?;
    let load = read_to_string("/proc/loadavg").ok()?;
    Some((load.split_once('/')?.1.split(' ').next()?.parse().ok()?, limit))
}

/// The counters of a network interface: bytes, packets, errors and dropped packets.
#[derive(Debug, PartialEq, Eq)]
pub struct Interface {
    pub name: String,
    pub received: [u64; 4],
    pub transmitted: [u64; 4],
}

/// The interfaces in the network namespace of a process, without loopback and the host's ends of pods' links.
pub fn interfaces(pid: u32) -> Vec<Interface> {
    read_to_string(format!("/proc/{pid}/net/dev"))
        .unwrap_or_default()
        .lines()
        .filter_map(interface)
        .collect()
}

fn interface(line: &str) -> Option<Interface> {
    let (name, counters) = line
        .trim()
        .split_once(':')
        .filter(|(name, _)| *name != "lo" && !name.starts_with("veth"))?;
    let counters: Vec<u64> = counters
        .split_whitespace()
        .map_while(|word| word.parse().ok())
        .collect();
    Some(Interface {
        name: name.to_owned(),
        received: *counters.first_chunk()?,
        transmitted: *counters.get(8..)?.first_chunk()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_time_of_the_machine() {
        assert_eq!(
            cpu_nanos("cpu  100 20 30 9999 500 5 5 77 0 0\ncpu0 1 1 1 1\n"),
            160 * TICK_NANOS
        );
        assert_eq!(cpu_nanos(""), 0);
    }

    #[test]
    fn counters_of_an_interface() {
        let eth0 = interface("  eth0:1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0").unwrap();
        assert_eq!((eth0.received, eth0.transmitted), ([1, 2, 3, 4], [5, 6, 7, 8]));
        assert_eq!(interface(" face |bytes packets"), None);
    }
}
