//! Leaves the connections of nodes unread while the server of a large cluster starts.
//!
//! Thousands of nodes then send all their watches at once. No new pod runs before the server has loaded the pods and sent
//! them to the scheduler and the controllers, and reading those watches would take processor time from that. Meanwhile the
//! requests wait in the kernel, in their order.
//!
//! Afterwards the connections are admitted a few at a time. A node whose pods change goes first.

use super::pod_cache::PodCache;
use crate::cacher::{Watch, WatchEvent, WatchOptions};
use keelson_metrics::Gauge;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio_util::task::AbortOnDropHandle;

/// The number of nodes' connections that are read without waiting after a start. It spares a small cluster the wait.
const PROMPT_CONNECTIONS: usize = 100;
/// The longest wait of a connection. A client pings after 30 silent seconds, and a node counts as lost after 50.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// The time between two checks whether the first lists have ended.
const LISTS_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The most connections that ever wait. With [`NAME_BYTES_MAX`] it bounds the memory that unverified names take.
const WAITING_MAX: usize = 100_000;
/// The length of the longest name of a node.
const NAME_BYTES_MAX: usize = 253;

/// `ConnectionQueue` holds the connections that wait, by the names of their nodes.
#[derive(Default)]
struct ConnectionQueue {
    /// The names in the order of arrival. Those of nodes that went first remain here.
    order: VecDeque<Arc<str>>,
    /// A connection is admitted by dropping its sender.
    senders_by_node: HashMap<Arc<str>, Vec<oneshot::Sender<()>>>,
    /// The nodes whose pods have changed. They do not wait, even if they connect only later.
    urgent_nodes: HashSet<Arc<str>>,
    arrival_count: usize,
    /// Whether the start is over, so that no further connection waits.
    is_closed: bool,
}

impl ConnectionQueue {
    /// Adds a connection, unless it need not wait.
    fn push(&mut self, node: &str) -> Option<oneshot::Receiver<()>> {
        if self.is_closed || self.arrival_count == PROMPT_CONNECTIONS + WAITING_MAX || node.len() > NAME_BYTES_MAX {
            return None;
        }
        self.arrival_count += 1;
        if self.arrival_count <= PROMPT_CONNECTIONS || self.urgent_nodes.contains(node) {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        let node = Arc::<str>::from(node);
        self.order.push_back(node.clone());
        self.senders_by_node.entry(node).or_default().push(sender);
        Some(receiver)
    }

    /// Admits the connections of a node whose pods have changed.
    fn admit_node(&mut self, node: &str) {
        self.senders_by_node.remove(node);
        if self.urgent_nodes.len() < WAITING_MAX && !self.is_closed {
            self.urgent_nodes.insert(node.into());
        }
    }

    /// Admits the connections of the `count` nodes that have waited longest. It closes the queue if there are fewer.
    fn admit_oldest(&mut self, mut count: usize) {
        while count > 0 {
            let Some(node) = self.order.pop_front() else {
                *self = ConnectionQueue {
                    is_closed: true,
                    ..ConnectionQueue::default()
                };
                return;
            };
            let senders = self.senders_by_node.remove(&node).unwrap_or_default();
            if senders.iter().any(|sender| !sender.is_closed()) {
                count -= 1;
            }
        }
    }
}

/// `SharedState` is what the connections share with the task that admits them.
#[derive(Default)]
struct SharedState {
    queue: Mutex<ConnectionQueue>,
    connection_arrived: Notify,
}

/// `ConnectionAdmission` is the queue of the nodes' connections, with the task that admits them.
pub struct ConnectionAdmission {
    state: Arc<SharedState>,
    /// The number of connections that wait.
    waiting: Arc<Gauge>,
    _rounds: AbortOnDropHandle<()>,
}

impl ConnectionAdmission {
    /// Starts the task, which ends with the server's start or when the returned value is dropped.
    pub fn start(pods: PodCache, waiting: Arc<Gauge>) -> ConnectionAdmission {
        let state = Arc::new(SharedState::default());
        ConnectionAdmission {
            _rounds: AbortOnDropHandle::new(tokio::spawn(run_rounds(state.clone(), pods))),
            state,
            waiting,
        }
    }

    /// Waits until a new connection of this node may be read. The name need not be verified: a false one only causes a wait.
    pub async fn wait(&self, node: &str) {
        let Some(admitted) = self.state.queue.lock().push(node) else {
            return;
        };
        let _counted = self.waiting.enter();
        self.state.connection_arrived.notify_one();
        let _ = tokio::time::timeout(WAIT_MAX, admitted).await;
    }
}

async fn run_rounds(state: Arc<SharedState>, pods: PodCache) {
    let threads = tokio::runtime::Handle::current().metrics().num_workers();
    state.connection_arrived.notified().await;
    let first_lists = pods.wait_until_loaded().await;
    let admit_in_order = async {
        while !state.queue.lock().is_closed {
            // The lists begin only after the load, so they get a moment for that.
            tokio::time::sleep(LISTS_CHECK_INTERVAL).await;
            while !first_lists.are_being_sent() && !state.queue.lock().is_closed {
                state.queue.lock().admit_oldest(threads);
                tokio::task::yield_now().await;
            }
        }
    };
    let admit_nodes_with_changes = async {
        if let Some(changes) = watch_changes(&pods).await {
            admit_nodes_of(changes, &state).await;
        }
        std::future::pending().await
    };
    tokio::select! {
        () = admit_nodes_with_changes => {}
        () = admit_in_order => {}
    }
}

/// Opens a watch of all pods. Without it, connections are only admitted in their order.
async fn watch_changes(pods: &PodCache) -> Option<Watch> {
    let from_now = WatchOptions {
        send_initial_events: Some(false),
        resource_version_match: "NotOlderThan".into(),
        ..WatchOptions::default()
    };
    pods.get()?.watch(from_now).await.ok()
}

/// Admits the node of each pod that changes. The indexed field of a pod is the name of its node.
async fn admit_nodes_of(mut changes: Watch, state: &SharedState) {
    while let Some(event) = changes.recv().await {
        if let WatchEvent::Object { object, .. } = event
            && let Some(node) = &object.indexed
        {
            state.queue.lock().admit_node(node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    /// Returns a queue that has let its first connections pass.
    fn queue_of_large_cluster() -> ConnectionQueue {
        let mut queue = ConnectionQueue::default();
        for _ in 0..PROMPT_CONNECTIONS {
            assert!(queue.push("early").is_none());
        }
        queue
    }

    fn is_admitted(receiver: &mut oneshot::Receiver<()>) -> bool {
        receiver.try_recv() == Err(oneshot::error::TryRecvError::Closed)
    }

    #[test]
    fn nodes_are_admitted_in_their_order_with_all_their_connections() {
        let mut queue = queue_of_large_cluster();
        drop(queue.push("disconnected"));
        let mut connections = ["a", "b", "c", "a", "d"].map(|node| queue.push(node).unwrap());
        queue.admit_node("b");
        assert_eq!(
            connections.each_mut().map(is_admitted),
            [false, true, false, false, false]
        );
        queue.admit_node("not-connected-yet");
        assert!(queue.push("not-connected-yet").is_none());
        queue.admit_oldest(2);
        assert_eq!(connections.each_mut().map(is_admitted), [true, true, true, true, false]);

        let mut late = queue.push("late").unwrap();
        queue.admit_oldest(3);
        assert!(is_admitted(&mut connections[4]) && is_admitted(&mut late));
        assert!(queue.push("after-the-start").is_none());
    }

    #[test]
    fn unverified_names_cannot_fill_the_memory() {
        let mut queue = queue_of_large_cluster();
        assert!(queue.push(&"x".repeat(NAME_BYTES_MAX + 1)).is_none());
        let queued = (0..2 * WAITING_MAX).filter_map(|number| queue.push(&number.to_string()));
        assert_eq!(queued.count(), WAITING_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_read_after_its_longest_wait_if_the_pods_never_load() {
        let admission = ConnectionAdmission {
            state: Arc::default(),
            waiting: Arc::default(),
            _rounds: AbortOnDropHandle::new(tokio::spawn(std::future::pending())),
        };
        *admission.state.queue.lock() = queue_of_large_cluster();
        assert!(admission.wait("disconnected").now_or_never().is_none());
        let started_at = tokio::time::Instant::now();
        admission.wait("a").await;
        assert_eq!(started_at.elapsed(), WAIT_MAX);
        assert_eq!(admission.waiting.get(), 0);
    }
}
