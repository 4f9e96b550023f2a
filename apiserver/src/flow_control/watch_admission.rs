//! Lets the watches of nodes in by their urgency, as fast as the server has time for them.
//!
//! After a restart a hundred thousand arrive at once. The queues of priority and fairness would refuse most, and the
//! retries would leave no time for anything else. Here they wait without a seat, and without a refusal.
use crate::registry::Registry;
use keelson_api_common::{RequestInfo, UserInfo};
use keelson_client::openings::Urgency;
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// Further watches of one node go straight on to priority and fairness.
const WAITING_PER_NODE_MAX: usize = 16;
/// A round follows each pass of the runtime over its other tasks. It lets in so many for each thread, and on a busy server
/// one more for each [`PACE`] since the last round.
const ROUND_PER_THREAD_MIN: usize = 2;
const ROUND_PER_THREAD_MAX: usize = 16;
const PACE: Duration = Duration::from_millis(4);

/// How often the first round waits out the timeout of a cache's load.
const LOAD_WAITS_MAX: usize = 4;
/// For so long after that load, only the nodes' pods may compete with the first lists of the scheduler and the controllers.
const HOLD_MAX: Duration = Duration::from_secs(30);
/// Watches that were let in and have no response yet. All nodes' proxies are one flow, whose queues take 300.
const OPENING_MAX: usize = 128;
/// Past that number one more is let in so often: some may wait for a server that is down.
const STALLED_PAUSE: Duration = Duration::from_millis(20);

/// Held until the watch has its response.
pub type Opening = Arc<()>;

#[derive(Default)]
struct Waiting {
    openings: Opening,
    queues: [VecDeque<(String, oneshot::Sender<Opening>)>; Urgency::COUNT],
    by_node: HashMap<String, usize>,
}

impl Waiting {
    /// The receiver fails if the watch does not have to wait.
    fn push(&mut self, node: &str, urgency: Urgency) -> oneshot::Receiver<Opening> {
        let ((sender, turn), count) = (oneshot::channel(), self.by_node.entry(node.to_owned()).or_default());
        if *count < WAITING_PER_NODE_MAX {
            *count += 1;
            self.queues[urgency as usize].push_back((node.to_owned(), sender));
        }
        turn
    }

    /// Lets the next one in, if there is one.
    fn pop(&mut self, least: Urgency) -> Option<()> {
        let (node, turn) = self.queues[..=least as usize]
            .iter_mut()
            .find_map(VecDeque::pop_front)?;
        // Its client may have left.
        let _ = turn.send(self.openings.clone());
        let left = self.by_node.remove(&node)? - 1;
        self.by_node.extend((left > 0).then_some((node, left)));
        Some(())
    }
}

type Shared = Arc<(Mutex<Waiting>, Notify)>;

pub struct Herd {
    shared: Shared,
    _rounds: AbortOnDropHandle<()>,
}

impl Herd {
    pub fn start(registry: Weak<Registry>) -> Herd {
        let shared = Shared::default();
        Herd {
            _rounds: AbortOnDropHandle::new(tokio::spawn(run_rounds(shared.clone(), registry))),
            shared,
        }
    }

    /// Returns at once unless the request is a watch, and `user` is a node before any impersonation.
    pub async fn wait(&self, info: &RequestInfo, uri: &http::Uri, user: &UserInfo) -> Option<Opening> {
        if info.verb == "watch"
            && let Some(node) = keelson_auth::node::name_of(user)
            && let Some(urgency) = uri.path_and_query().and_then(|target| Urgency::of(target.as_str()))
        {
            let turn = self.shared.0.lock().push(node, urgency);
            self.shared.1.notify_one();
            return turn.await.ok();
        }
        None
    }
}

async fn run_rounds(shared: Shared, registry: Weak<Registry>) {
    let ((waiting, arrived), threads) = (&*shared, tokio::runtime::Handle::current().metrics().num_workers());
    arrived.notified().await;
    // Nodes need the pods, if only to be authorized. A load that fails or takes minutes is each request's own matter.
    let pods = || registry.upgrade()?.cacher(keelson_kinds::find("", "v1", "pods")?).ok();
    for pods in std::iter::from_fn(pods).take(LOAD_WAITS_MAX) {
        let _ = pods.loaded().await;
    }
    let (loaded, mut last) = (Instant::now(), Instant::now());
    loop {
        let due = std::mem::replace(&mut last, Instant::now())
            .elapsed()
            .div_duration_f64(PACE) as usize;
        let round = threads * (ROUND_PER_THREAD_MIN + due).min(ROUND_PER_THREAD_MAX);
        let room = OPENING_MAX.saturating_sub(Arc::strong_count(&waiting.lock().openings));
        let is_held = loaded.elapsed() < HOLD_MAX && pods().is_some_and(|pods| pods.sends_long_list());
        let least = if is_held { Urgency::Pods } else { Urgency::Other };
        match (0..round.min(room.max(1))).try_for_each(|_| waiting.lock().pop(least)) {
            Some(()) if room > 0 => tokio::task::yield_now().await,
            Some(()) => tokio::time::sleep(STALLED_PAUSE).await,
            None if is_held => tokio::time::sleep(STALLED_PAUSE).await,
            None => arrived.notified().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn pods_come_first_and_one_node_cannot_fill_the_queue() {
        let mut waiting = Waiting::default();
        let mut flood = Vec::from_iter((0..100).map(|_| waiting.push("a", Urgency::Other)));
        let [traffic, pods] = [Urgency::Traffic, Urgency::Pods].map(|urgency| waiting.push("b", urgency));
        for mut turn in [pods, traffic] {
            assert!((&mut turn).now_or_never().is_none());
            waiting.pop(Urgency::Other);
            assert!(turn.now_or_never().is_some());
        }
        assert!(waiting.pop(Urgency::Traffic).is_none());
        flood.retain_mut(|turn| turn.now_or_never().is_none());
        assert_eq!(flood.len(), WAITING_PER_NODE_MAX);
        assert_eq!(
            std::iter::from_fn(|| waiting.pop(Urgency::Other)).count(),
            WAITING_PER_NODE_MAX
        );
        assert!(waiting.by_node.is_empty());
    }
}
