//! Paces the renewals of the nodes' Leases, which are most of a large cluster's writes.
//!
//! A kubelet repeats a rejected renewal within a second, so rejections would multiply the load. In a large cluster a renewal
//! therefore takes no seat of priority and fairness. It is limited here instead: one at a time for each node, and one rate
//! for all nodes.
//!
//! A renewal has to wait for its round anyway. So the connection of a node that sends nothing else is read only shortly
//! before each round, together with all other such connections.

use crate::registry::Registry;
use crate::registry::renewal::is_lease_write;
use keelson_api_common::{RequestInfo, UserInfo};
use keelson_net::{ReadRounds, time_grid};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};

/// The length of a round. The renewals of one round share one sync of the log, and one wake-up of each watcher.
const ROUND: Duration = Duration::from_millis(100);
/// The time before a round in which the quiet connections are read. A renewal that is read later waits for the next round.
const READING_TIME: Duration = Duration::from_millis(15);
/// The number of nodes from which a cluster is large. With fewer, too few renewals meet in a round.
const LARGE_CLUSTER_NODES_MIN: usize = 500;
/// The number of renewals in progress from which a cluster is large, even if its Nodes are not loaded yet.
const LARGE_CLUSTER_RENEWALS_MIN: usize = 64;
/// The most renewals that write at the same time. Further ones wait, because the datastore would reject many more.
const WRITING_MAX: usize = 2048;
/// The interval between the renewals that one thread serves. A renewal takes about a third of it, and the resulting rate is
/// enough for 16,000 nodes.
const SPACING_PER_THREAD: Duration = Duration::from_micros(600);
/// The longest delay of a renewal. A kubelet pauses for 10 s after the response, and its node counts as lost after 50 s.
const DELAY_MAX: Duration = Duration::from_secs(20);

/// The renewals in progress on one server.
pub struct LeaseRenewals {
    pub read_rounds: Arc<ReadRounds>,
    /// The interval between two renewals, over all threads.
    spacing: Duration,
    /// The nodes that have a [`RenewalPermit`].
    renewing_nodes: Mutex<HashSet<String>>,
    writing: Semaphore,
    /// The time at which the renewal that arrived last is due.
    last_due_at: Mutex<Instant>,
}

/// The permission for a node to write its own Lease.
pub struct RenewalPermit<'a> {
    renewals: &'a LeaseRenewals,
    node: &'a str,
    writing_permit: Option<SemaphorePermit<'a>>,
    /// Whether the cluster is large, so that the renewal was paced and needs no seat.
    pub is_paced: bool,
}

/// An extension of a response, which says that its request was a renewal that has waited for a round.
#[derive(Clone, Copy)]
pub struct PacedRenewal;

impl LeaseRenewals {
    /// Creates the state, with a rate that fits the threads of the current runtime.
    pub fn new() -> LeaseRenewals {
        let threads = tokio::runtime::Handle::current().metrics().num_workers();
        LeaseRenewals {
            read_rounds: Arc::new(ReadRounds::new(ROUND, READING_TIME)),
            spacing: SPACING_PER_THREAD.div_f64(threads as f64),
            renewing_nodes: Mutex::default(),
            writing: Semaphore::new(WRITING_MAX),
            last_due_at: Instant::now().into(),
        }
    }

    /// Waits until a node may renew its Lease: in a large cluster, until the next round.
    ///
    /// Returns `None` for any other request, and for a node that already has a renewal in progress.
    pub async fn admit<'a>(
        &'a self,
        registry: &Registry,
        info: &'a RequestInfo,
        user: &UserInfo,
        timeout: Duration,
    ) -> Option<RenewalPermit<'a>> {
        if !is_lease_write(info) || keelson_auth::node::name_of(user) != Some(&info.name) {
            return None;
        }
        let node_count = registry.cacher(keelson_kinds::find("", "v1", "nodes")?).ok()?.count();
        self.admit_node(&info.name, node_count.unwrap_or(0), timeout).await
    }

    async fn admit_node<'a>(
        &'a self,
        node: &'a str,
        node_count: usize,
        timeout: Duration,
    ) -> Option<RenewalPermit<'a>> {
        let renewal_count = {
            let mut renewing_nodes = self.renewing_nodes.lock();
            if !renewing_nodes.insert(node.to_owned()) {
                return None;
            }
            renewing_nodes.len()
        };
        let mut permit = RenewalPermit {
            writing_permit: None,
            renewals: self,
            node,
            is_paced: node_count >= LARGE_CLUSTER_NODES_MIN || renewal_count >= LARGE_CLUSTER_RENEWALS_MIN,
        };
        if permit.is_paced {
            sleep_until(time_grid::round_down(Instant::now(), ROUND) + ROUND).await;
            if let Some(due_at) = self.postpone(timeout) {
                sleep_until(due_at).await;
            }
            permit.writing_permit = self.writing.acquire().await.ok();
        }
        Some(permit)
    }

    /// Returns the start of a later round, if more renewals arrive than the server has time for.
    ///
    /// The delay also postpones the node's next renewal, which lowers the load.
    fn postpone(&self, timeout: Duration) -> Option<Instant> {
        let now = Instant::now();
        let mut last_due_at = self.last_due_at.lock();
        *last_due_at = (*last_due_at + self.spacing).clamp(now, now + DELAY_MAX);
        let due_at = time_grid::round_down(last_due_at.min(now + timeout / 2), ROUND);
        (due_at > now).then_some(due_at)
    }
}

impl Drop for RenewalPermit<'_> {
    fn drop(&mut self) {
        self.renewals.renewing_nodes.lock().remove(self.node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_has_one_renewal_and_only_an_excess_is_slowed_down() {
        let renewals = LeaseRenewals::new();
        let first = renewals.admit_node("a", 1, DELAY_MAX).await.unwrap();
        assert!(!first.is_paced);
        let second = renewals.admit_node("a", LARGE_CLUSTER_NODES_MIN, DELAY_MAX).await;
        assert!(second.is_none());
        drop(first);
        for (nodes, timeout, expected) in [(100, 60, 0), (5_100, 60, 3), (40_000, 60, 20), (20_000, 10, 5)] {
            let names: Vec<String> = (0..nodes).map(|number| number.to_string()).collect();
            let timeout = Duration::from_secs(timeout);
            let began = Instant::now();
            let renew = async |name: &String| {
                let permit = renewals.admit_node(name, LARGE_CLUSTER_NODES_MIN, timeout).await;
                assert!(permit.is_some());
            };
            tokio::task::unconstrained(futures::future::join_all(names.iter().map(renew))).await;
            assert_eq!(began.elapsed().as_secs(), expected, "{nodes}");
        }
    }
}
