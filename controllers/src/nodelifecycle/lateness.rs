//! How late the heartbeats of all nodes are. A master with too few cores for its nodes delays them, which is no node's fault.

use std::time::Duration;

/// A kubelet's default.
const PERIOD: Duration = Duration::from_secs(10);
/// No master delays the heartbeats of fewer nodes.
const NODES_MIN: usize = 10_000;
/// About so many recent heartbeats count.
const SAMPLES: u32 = 1000;

#[derive(Default)]
pub struct Lateness {
    mean: Duration,
}

impl Lateness {
    /// Notes the time between two heartbeats of one node.
    pub fn note(&mut self, gap: Duration) {
        self.mean = (self.mean * (SAMPLES - 1) + gap.saturating_sub(PERIOD)) / SAMPLES;
    }

    /// The grace period in a cluster of so many nodes: at most twice the configured one.
    pub fn extend(&self, grace: Duration, nodes: usize) -> Duration {
        match nodes {
            ..NODES_MIN => grace,
            _ => grace.saturating_add(self.mean.min(grace)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_cluster_with_late_heartbeats_gets_more_time() {
        for (gap, nodes, expected) in [
            (10, NODES_MIN, 50),
            (30, NODES_MIN, 69),
            (300, NODES_MIN, 100),
            (30, 100, 50),
        ] {
            let mut lateness = Lateness::default();
            (0..5 * SAMPLES).for_each(|_| lateness.note(Duration::from_secs(gap)));
            assert_eq!(lateness.extend(Duration::from_secs(50), nodes).as_secs(), expected);
        }
    }
}
