//! Admits the watches of nodes in the order of their urgency, as fast as the server has time for them.
//!
//! After a restart of the API server, a hundred thousand watches can arrive at once. The queues of priority and fairness
//! would reject most of them, and the retries would leave no time for anything else. Here they wait without taking a seat,
//! and none is rejected.

use super::pod_cache::PodCache;
use http::{Method, Request};
use keelson_api_common::UserInfo;
use keelson_client::openings::Urgency;
use keelson_metrics::Gauge;
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// The most watches of one node that wait here. Further ones go straight on to priority and fairness.
/// A stock kubelet resumes all its watches at once, and has one for each ConfigMap and Secret of its pods.
const WAITING_PER_NODE_MAX: usize = 512;
/// The watches that a round admits for each thread. A round follows each pass of the runtime over its other tasks.
const ROUND_PER_THREAD_MIN: usize = 2;
/// On a busy server, a round admits one more watch for each thread and each such interval since the last round.
const EXTRA_WATCH_INTERVAL: Duration = Duration::from_millis(4);
/// The most watches that a round admits for each thread.
const ROUND_PER_THREAD_MAX: usize = 16;

/// The most watches that are admitted and have no response yet. All nodes' proxies are one flow, whose queues take 300.
const OPENING_MAX: usize = 128;
/// Beyond [`OPENING_MAX`], one more watch is admitted at this interval: the others may wait for a server that is down.
const STALLED_INTERVAL: Duration = Duration::from_millis(20);

/// The permission for one watch to start. The request holds it until it has its response.
pub struct WatchPermit {
    opening_count: Arc<AtomicUsize>,
}

impl WatchPermit {
    fn new(opening_count: &Arc<AtomicUsize>) -> WatchPermit {
        opening_count.fetch_add(1, Ordering::Relaxed);
        WatchPermit {
            opening_count: opening_count.clone(),
        }
    }
}

impl Drop for WatchPermit {
    fn drop(&mut self) {
        self.opening_count.fetch_sub(1, Ordering::Relaxed);
    }
}

struct WaitingWatch {
    node: String,
    permit_sender: oneshot::Sender<WatchPermit>,
}

/// The watches that wait, in one queue for each urgency.
#[derive(Default)]
struct WatchQueues {
    by_urgency: [VecDeque<WaitingWatch>; Urgency::COUNT],
    /// The number of waiting watches of each node. A node without any has no entry.
    count_by_node: HashMap<String, usize>,
    /// The number of [`WatchPermit`]s that exist.
    opening_count: Arc<AtomicUsize>,
}

impl WatchQueues {
    /// Adds a watch to its queue. The receiver fails if the watch does not have to wait.
    fn push(&mut self, node: &str, urgency: Urgency) -> oneshot::Receiver<WatchPermit> {
        let (permit_sender, permit_receiver) = oneshot::channel();
        let count = self.count_by_node.entry(node.to_owned()).or_default();
        if *count < WAITING_PER_NODE_MAX {
            *count += 1;
            self.by_urgency[urgency as usize].push_back(WaitingWatch {
                node: node.to_owned(),
                permit_sender,
            });
        }
        permit_receiver
    }

    /// Admits the most urgent watch that is at least as urgent as `least_urgency`. Returns whether there was one.
    fn admit_next(&mut self, least_urgency: Urgency) -> bool {
        let queues = &mut self.by_urgency[..=least_urgency as usize];
        let Some(watch) = queues.iter_mut().find_map(VecDeque::pop_front) else {
            return false;
        };
        // Its client may have disconnected.
        let _ = watch.permit_sender.send(WatchPermit::new(&self.opening_count));
        let count = self.count_by_node.remove(&watch.node).unwrap_or(0);
        if count > 1 {
            self.count_by_node.insert(watch.node, count - 1);
        }
        true
    }

    /// Returns how many more watches may be opening at the same time.
    fn room(&self) -> usize {
        OPENING_MAX.saturating_sub(self.opening_count.load(Ordering::Relaxed))
    }
}

/// The state that the requests share with the task that admits them.
#[derive(Default)]
struct SharedState {
    queues: Mutex<WatchQueues>,
    watch_arrived: Notify,
}

/// The queues of the nodes' watches, with the task that admits them in rounds.
pub struct WatchAdmission {
    state: Arc<SharedState>,
    _rounds: AbortOnDropHandle<()>,
}

impl WatchAdmission {
    /// Starts the task, which ends when the returned value is dropped.
    ///
    /// While there are `waiting_connections`, only the most urgent watches are admitted, so that all nodes can renew their
    /// Leases first.
    pub fn start(pods: PodCache, waiting_connections: Arc<Gauge>) -> WatchAdmission {
        let state = Arc::new(SharedState::default());
        WatchAdmission {
            _rounds: AbortOnDropHandle::new(tokio::spawn(run_rounds(state.clone(), pods, waiting_connections))),
            state,
        }
    }

    /// Queues a node's watch, and returns the wait for its turn. Returns `None` for any other request.
    pub fn enqueue<B>(&self, request: &Request<B>, user: &UserInfo) -> Option<WatchTurn> {
        if request.method() != Method::GET {
            return None;
        }
        let node = keelson_auth::node::name_of(user)?;
        let urgency = Urgency::of(request.uri().path_and_query()?.as_str())?;
        let permit_receiver = self.state.queues.lock().push(node, urgency);
        self.state.watch_arrived.notify_one();
        Some(WatchTurn(permit_receiver))
    }
}

/// The place of a watch in its queue.
pub struct WatchTurn(oneshot::Receiver<WatchPermit>);

impl WatchTurn {
    /// Waits until the watch may start. There is no permit if its node has too many watches waiting.
    pub async fn wait(self) -> Option<WatchPermit> {
        self.0.await.ok()
    }
}

async fn run_rounds(state: Arc<SharedState>, pods: PodCache, waiting_connections: Arc<Gauge>) {
    let threads = tokio::runtime::Handle::current().metrics().num_workers();
    state.watch_arrived.notified().await;
    // Nodes need the pods, if only to be authorized.
    let first_lists = pods.wait_until_loaded().await;
    let mut last_round_at = Instant::now();
    loop {
        let extra_watches = last_round_at.elapsed().div_duration_f64(EXTRA_WATCH_INTERVAL) as usize;
        last_round_at = Instant::now();
        let round_size = threads * (ROUND_PER_THREAD_MIN + extra_watches).min(ROUND_PER_THREAD_MAX);
        let room = state.queues.lock().room();
        let is_holding = first_lists.are_being_sent() || waiting_connections.get() > 0;
        let least_urgency = if is_holding { Urgency::Pods } else { Urgency::Other };
        let is_round_full = (0..round_size.min(room.max(1))).all(|_| state.queues.lock().admit_next(least_urgency));
        if is_round_full && room > 0 {
            tokio::task::yield_now().await;
        } else if is_round_full || is_holding {
            tokio::time::sleep(STALLED_INTERVAL).await;
        } else {
            state.watch_arrived.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn pods_come_first_and_one_node_cannot_fill_the_queue() {
        let mut queues = WatchQueues::default();
        let mut flood: Vec<_> = (0..2 * WAITING_PER_NODE_MAX)
            .map(|_| queues.push("a", Urgency::Other))
            .collect();
        let traffic = queues.push("b", Urgency::Traffic);
        let pods = queues.push("b", Urgency::Pods);
        for mut receiver in [pods, traffic] {
            assert!((&mut receiver).now_or_never().is_none());
            assert!(queues.admit_next(Urgency::Other));
            assert!(receiver.now_or_never().is_some());
        }
        assert!(!queues.admit_next(Urgency::Traffic));
        flood.retain_mut(|receiver| receiver.now_or_never().is_none());
        assert_eq!(flood.len(), WAITING_PER_NODE_MAX);
        for _ in 0..WAITING_PER_NODE_MAX {
            assert!(queues.admit_next(Urgency::Other));
        }
        assert!(!queues.admit_next(Urgency::Other));
        assert!(queues.count_by_node.is_empty());
    }

    #[test]
    fn a_watch_takes_room_until_it_has_its_response_or_its_client_has_gone() {
        let mut queues = WatchQueues::default();
        let connected = queues.push("a", Urgency::Pods);
        drop(queues.push("b", Urgency::Pods));
        assert!(queues.admit_next(Urgency::Pods));
        assert!(queues.admit_next(Urgency::Pods));
        assert_eq!(queues.room(), OPENING_MAX - 1);
        drop(connected);
        assert_eq!(queues.room(), OPENING_MAX);
    }
}
