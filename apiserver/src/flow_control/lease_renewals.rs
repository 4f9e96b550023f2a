//! Renewals of the nodes' Leases, which are most of a large cluster's writes.
//!
//! A refused renewal comes again within a second, so refusals would multiply the load. In a large cluster a renewal
//! therefore takes no seat of priority and fairness. It is bounded here: one for each node, and a rate for all.

use crate::registry::Registry;
use crate::registry::renewal::is_lease_write;
use keelson_api_common::{RequestInfo, UserInfo};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};

const ROUND_MILLIS: u64 = 100;
/// With fewer nodes, too few renewals meet in a round.
const NODES_MIN: usize = 500;
/// With so many renewals under way the cluster counts as large, although its Nodes are not loaded yet.
const CROWD_MIN: usize = 64;
/// Further ones wait in line. The datastore would refuse many more.
const WRITING_MAX: usize = 2048;
/// Each thread serves one renewal in this time, which takes about a third of it. That suffices for 16,000 nodes.
const SPACING_PER_THREAD: Duration = Duration::from_micros(600);
/// A kubelet pauses for 10 s after the response, and is lost after 50.
const DELAY_MAX: Duration = Duration::from_secs(20);

pub struct Heartbeats {
    first_round: Instant,
    spacing: Duration,
    /// The nodes that have a [`Renewal`].
    renewing: Mutex<HashSet<String>>,
    writing: Semaphore,
    last_due: Mutex<Instant>,
}

/// A node's write of its own Lease.
pub struct Renewal<'a> {
    heartbeats: &'a Heartbeats,
    node: &'a str,
    turn: Option<SemaphorePermit<'a>>,
    /// Whether the cluster is large, so that it needs no seat.
    pub is_paced: bool,
}

impl Heartbeats {
    pub fn new() -> Heartbeats {
        let threads = tokio::runtime::Handle::current().metrics().num_workers();
        Heartbeats {
            first_round: Instant::now(),
            spacing: SPACING_PER_THREAD.div_f64(threads as f64),
            renewing: Mutex::default(),
            writing: Semaphore::new(WRITING_MAX),
            last_due: Instant::now().into(),
        }
    }

    /// Holds a renewal back until the next round. Together they need one sync of the log, and one wake-up of each watcher.
    /// `None` for any other request, and for a node's second one.
    pub async fn begin<'a>(
        &'a self,
        registry: &Registry,
        info: &'a RequestInfo,
        user: &UserInfo,
        timeout: Duration,
    ) -> Option<Renewal<'a>> {
        if !is_lease_write(info) || keelson_auth::node::name_of(user) != Some(&info.name) {
            return None;
        }
        let nodes = registry.cacher(keelson_kinds::find("", "v1", "nodes")?).ok()?.count();
        self.enter(&info.name, nodes.unwrap_or(0), timeout).await
    }

    async fn enter<'a>(&'a self, node: &'a str, nodes: usize, timeout: Duration) -> Option<Renewal<'a>> {
        let crowd = {
            let mut renewing = self.renewing.lock();
            renewing.insert(node.to_owned()).then_some(renewing.len())?
        };
        let mut renewal = Renewal {
            turn: None,
            heartbeats: self,
            node,
            is_paced: nodes >= NODES_MIN || crowd >= CROWD_MIN,
        };
        if renewal.is_paced {
            sleep_until(self.round_of(Instant::now()) + Duration::from_millis(ROUND_MILLIS)).await;
            if let Some(due) = self.postpone(timeout) {
                sleep_until(due).await;
            }
            renewal.turn = self.writing.acquire().await.ok();
        }
        Some(renewal)
    }

    /// A later round, while more renewals come than the server has time for. That also delays the node's next one.
    fn postpone(&self, timeout: Duration) -> Option<Instant> {
        let (now, mut last) = (Instant::now(), self.last_due.lock());
        *last = (*last + self.spacing).clamp(now, now + DELAY_MAX);
        Some(self.round_of(last.min(now + timeout / 2))).filter(|due| *due > now)
    }

    fn round_of(&self, time: Instant) -> Instant {
        self.first_round
            + Duration::from_millis((time - self.first_round).as_millis() as u64 / ROUND_MILLIS * ROUND_MILLIS)
    }
}

impl Drop for Renewal<'_> {
    fn drop(&mut self) {
        self.heartbeats.renewing.lock().remove(self.node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_has_one_renewal_and_only_an_excess_is_slowed_down() {
        let heartbeats = Heartbeats::new();
        let first = heartbeats.enter("a", 1, DELAY_MAX).await.unwrap();
        assert!(!first.is_paced && heartbeats.enter("a", NODES_MIN, DELAY_MAX).await.is_none());
        drop(first);
        for (nodes, timeout, expected) in [(100, 60, 0), (5_100, 60, 3), (40_000, 60, 20), (20_000, 10, 5)] {
            let (names, began) = (Vec::from_iter((0..nodes).map(|n| n.to_string())), Instant::now());
            let renew = async |name: &String| {
                drop(
                    heartbeats
                        .enter(name, NODES_MIN, Duration::from_secs(timeout))
                        .await
                        .unwrap(),
                )
            };
            tokio::task::unconstrained(futures::future::join_all(names.iter().map(renew))).await;
            assert_eq!(began.elapsed().as_secs(), expected, "{nodes}");
        }
    }
}
