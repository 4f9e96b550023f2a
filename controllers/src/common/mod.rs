//! What controllers share: the context they run in, ownership, pods, expectations, patches.
pub mod batching;
pub mod bounded;
pub mod by_label;
pub mod conditions;
pub mod definition;
pub mod discovery;
pub mod expectations;
pub mod hash;
pub mod history;
pub mod keyed;
pub mod limits;
pub mod mapper;
pub mod nodes;
pub mod owned;
pub mod owner;
pub mod pod_control;
pub mod pods;
pub mod ranking;
#[cfg(test)]
pub mod rig;
pub mod scale;
pub mod selector;
pub mod service_pods;
pub mod slices;
pub mod status;
pub mod taints;
pub mod time;
pub mod trigger_time;
pub mod untyped;
pub mod written;

use crate::Options;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use keelson_client::api::Object;
use keelson_client::events::object_ref;
use keelson_client::informer::HasMeta;
use keelson_client::workqueue::WorkQueue;
use keelson_client::{Api, Client, EventRecorder, InformerFactory, ObjectExt};
use keelson_stdx::Backoff;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::future::Future;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

/// How long to wait for the newer object after a first conflict, unless its event comes before; each further conflict
/// in a row doubles it, up to the longest pause of the workqueue.
const BEHIND_PAUSE_FIRST: Duration = Duration::from_millis(20);
const BEHIND_PAUSE_MAX: Duration = Duration::from_secs(1000);
/// A lost leader may have left unfinished what changed so long before the election.
const UNFINISHED_AGE_MAX: Duration = Duration::from_secs(20);

/// What a controller is started with.
#[derive(Clone)]
pub struct Context {
    /// Acts as this controller's own identity.
    pub client: Client,
    /// Its `stop` is cancelled when this run of the controller ends.
    pub factory: InformerFactory,
    pub options: Arc<Options>,
    pub events: EventRecorder,
    /// How many items [`Context::work`] reconciles at once.
    pub workers: usize,
}

/// Why a reconcile did not finish; it is logged and tried again with backoff.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Client(#[from] keelson_client::Error),
    /// The server has what the local copy does not have yet; treated as a conflict.
    #[error("the local copy is behind the server's")]
    Behind,
    #[error("{0}")]
    Other(String),
}

/// When to look again, if not on an event.
pub type Outcome = Result<Option<Duration>, Error>;

/// How often in a row each item was behind the server.
struct Behind<T>(Mutex<HashMap<T, u32>>);

impl<T: Eq + Hash> Behind<T> {
    /// The pause before the next attempt.
    fn again(&self, item: T) -> Duration {
        let mut counts = self.0.lock();
        let times = counts.entry(item).or_default();
        let pause = Backoff::new(BEHIND_PAUSE_FIRST, BEHIND_PAUSE_MAX).delay(*times);
        *times = times.saturating_add(1);
        pause
    }
    fn forget(&self, item: &T) {
        self.0.lock().remove(item);
    }
}

impl Context {
    /// The objects of kind `K` in the namespace of `object`.
    pub fn api_beside<K: Object>(&self, object: &impl HasMeta) -> Api<K> {
        Api::namespaced(self.client.clone(), object.namespace())
    }

    /// Records an event about `object`; `kind` is `Normal` or `Warning`.
    pub fn event<K: Object>(&self, object: &K, kind: &str, reason: &str, message: String) {
        self.events.event(&object_ref(object), kind, reason, message);
    }

    /// Reports an object that is past a limit. It is reconciled again when it changes.
    pub fn refuse<K: Object>(&self, object: &K, why: &limits::Exceeded) -> Outcome {
        self.event(object, "Warning", limits::LIMIT_EXCEEDED, why.to_string());
        Ok(None)
    }

    /// Waits until this manager leads. Meanwhile handlers run and fill `queue`, and another manager acts on the same events.
    pub async fn stand_by<T: Clone + Eq + Hash + Send + 'static>(&self, queue: &WorkQueue<T>) {
        if self.client.is_standing_by() {
            queue.stand_by();
            self.client.wait_to_lead().await;
            queue.resume(UNFINISHED_AGE_MAX);
        }
    }

    /// Works `queue` off until stopped. A conflict is no error: the newer object is on its way, and the reconcile is
    /// made again with it, ever later while the conflicts go on; neither is a namespace that goes away under a controller.
    pub async fn work<T, F, Fut>(&self, queue: &WorkQueue<T>, reconcile: F)
    where
        T: Clone + Eq + Hash + Send + 'static,
        F: Fn(T) -> Fut + Send + Sync + Clone + 'static,
        Fut: Future<Output = Outcome> + Send + 'static,
    {
        self.stand_by(queue).await;
        queue.measure(&self.options.metrics);
        work_off(queue, self.workers, reconcile).await;
    }
}

async fn work_off<T, F, Fut>(queue: &WorkQueue<T>, workers: usize, reconcile: F)
where
    T: Clone + Eq + Hash + Send + 'static,
    F: Fn(T) -> Fut + Send + Sync + Clone + 'static,
    Fut: Future<Output = Outcome> + Send + 'static,
{
    let behind = Arc::new(Behind(Mutex::default()));
    let reconcile = move |item: T| {
        let attempt = reconcile(item.clone());
        let behind = behind.clone();
        async move {
            let outcome = attempt.await;
            let conflict = match &outcome {
                Err(Error::Behind) => true,
                Err(Error::Client(e)) => e.is_outdated() && !e.is_not_found(),
                _ => false,
            };
            if conflict {
                return Ok(Some(behind.again(item)));
            }
            behind.forget(&item);
            match outcome {
                Err(Error::Client(e)) if pod_control::namespace_terminating(&e) => Ok(None),
                other => other,
            }
        }
    };
    queue.run(workers, reconcile).await;
}

/// `namespace/name` of an object's metadata.
pub fn key(meta: &k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta) -> String {
    let name = meta.name.as_deref().unwrap_or_default();
    match meta.namespace.as_deref() {
        Some(ns) if !ns.is_empty() => format!("{ns}/{name}"),
        _ => name.to_owned(),
    }
}

/// Resolves a number or a percentage of `total`; what does not parse is nothing.
pub fn scaled_value(value: Option<&IntOrString>, total: i32, round_up: bool) -> i32 {
    match value {
        None => 0,
        Some(IntOrString::Int(i)) => *i,
        Some(IntOrString::String(s)) => {
            let Some(percent) = s.strip_suffix('%').and_then(|p| p.parse::<i64>().ok()) else {
                return 0;
            };
            let scaled = percent.saturating_mul(i64::from(total));
            let v = if round_up {
                scaled.div_euclid(100) + i64::from(scaled.rem_euclid(100) != 0)
            } else {
                scaled.div_euclid(100)
            };
            i32::try_from(v).unwrap_or(i32::MAX)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflicts_in_a_row_are_tried_ever_later() {
        let behind = Behind(Mutex::default());
        let pauses: Vec<u128> = (0..4).map(|_| behind.again("a").as_millis()).collect();
        assert_eq!(pauses, [20, 40, 80, 160]);
        assert_eq!(behind.again("b").as_millis(), 20, "each item counts for itself");
        for _ in 0..40 {
            behind.again("a");
        }
        assert_eq!(behind.again("a"), BEHIND_PAUSE_MAX);
        behind.forget(&"a");
        assert_eq!(behind.again("a").as_millis(), 20);
    }

    #[tokio::test]
    async fn a_standing_conflict_is_tried_ever_later() {
        let queue = WorkQueue::new("t");
        queue.add("a");
        let began = std::time::Instant::now();
        let (q, tries) = (queue.clone(), Arc::new(Mutex::new(0)));
        work_off(&queue, 1, move |_| {
            *tries.lock() += 1;
            if *tries.lock() == 4 {
                q.shut_down();
            }
            std::future::ready(Err(Error::Behind))
        })
        .await;
        let pauses = BEHIND_PAUSE_FIRST * (1 + 2 + 4);
        assert!(began.elapsed() >= pauses, "{:?}", began.elapsed());
    }

    #[test]
    fn percentages_round_as_told() {
        let quarter = IntOrString::String("25%".into());
        assert_eq!(scaled_value(Some(&quarter), 10, true), 3);
        assert_eq!(scaled_value(Some(&quarter), 10, false), 2);
        assert_eq!(scaled_value(Some(&IntOrString::Int(7)), 10, false), 7);
        assert_eq!(scaled_value(None, 10, true), 0);
    }
}
