//! Writes the status of pods that wait. Each pod has at most one write under way and one waiting, into which later
//! changes merge. Nothing is dropped, and the backlog is bounded by the number of pods.
use super::{Event, Events};
use crate::framework::{PodId, PodInfo, Unscheduled};
use crate::request;
use ahash::AHashMap;
use keelson_client::Client;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

const IN_FLIGHT_MAX: usize = 64;
/// After its second occurrence, an event is written at most once in this time.
const SERIES_PERIOD: Duration = Duration::from_secs(60);

/// What is to change in a pod's status.
#[derive(Clone, Default)]
pub struct Change {
    pub condition: Option<Unscheduled>,
    /// `Some(None)` clears the nomination.
    pub nomination: Option<Option<Arc<str>>>,
    /// Write only if the pod is unchanged. A binding that reported an error may have succeeded, here or elsewhere.
    pub if_unchanged: bool,
}

impl Change {
    fn is_empty(&self) -> bool {
        self.condition.is_none() && self.nomination.is_none()
    }

    fn after(self, earlier: Change) -> Change {
        Change {
            if_unchanged: if self.is_empty() {
                earlier.if_unchanged
            } else {
                self.if_unchanged
            },
            condition: self.condition.or(earlier.condition),
            nomination: self.nomination.or(earlier.nomination),
        }
    }

    /// The uid makes the write fail for a pod that only shares the name.
    pub fn patch(&self, pod: &PodInfo) -> Value {
        let mut patch = json!({"metadata": {"uid": pod.uid()}, "status": {}});
        if let Some(pending) = pod.pending.as_ref().filter(|_| self.if_unchanged) {
            patch["metadata"]["resourceVersion"] = json!(pending.resource_version);
        }
        if let Some(node) = &self.nomination {
            patch["status"]["nominatedNodeName"] = json!(node);
        }
        if let Some(Unscheduled {
            reason,
            message,
            observed_generation,
        }) = &self.condition
        {
            let mut condition = json!({
                "type": "PodScheduled",
                "status": "False",
                "reason": reason,
                "message": message,
                "observedGeneration": observed_generation,
            });
            if pod.pending.as_ref().is_none_or(|pending| pending.condition.is_none()) {
                condition["lastTransitionTime"] = json!(request::now());
            }
            patch["status"]["conditions"] = json!([condition]);
        }
        patch
    }
}

struct State {
    pod: Arc<PodInfo>,
    waiting: Change,
    /// The condition that the pod has once all is written, if that is known.
    condition: Option<Unscheduled>,
    /// The latest event, and when it was last due.
    series: Option<(Event, Instant)>,
    event_due: bool,
    task_runs: bool,
}

impl State {
    fn note(&mut self, message: &str) {
        match &mut self.series {
            Some((event, due)) if event.note == message => {
                event.count = event.count.saturating_add(1);
                if event.count > 2 && due.elapsed() < SERIES_PERIOD {
                    return;
                }
                *due = Instant::now();
            }
            other => *other = Some((Event::failed(&self.pod, message), Instant::now())),
        }
        self.event_due = true;
    }

    fn has_work(&self) -> bool {
        self.event_due || !self.waiting.is_empty()
    }
}

/// The writes of one pod.
pub struct StatusWriter {
    state: Mutex<State>,
    /// Held during a write.
    turn: tokio::sync::Mutex<()>,
}

impl StatusWriter {
    /// Waits for the write under way and cancels the next, so that none lands after the binding.
    pub async fn settle(&self) {
        let _turn = self.turn.lock().await;
        let mut state = self.state.lock();
        (state.waiting, state.condition) = Default::default();
    }

    async fn run(self: Arc<Self>, shared: Arc<Shared>) {
        let mut failures = 0;
        loop {
            let permit = shared.permits.acquire().await;
            let retry = Box::pin(self.write(&shared)).await;
            drop(permit);
            if retry {
                tokio::time::sleep(request::pause(failures)).await;
                failures = failures.saturating_add(1);
            }
            let mut state = self.state.lock();
            // Without another owner, the pod is bound or gone.
            state.task_runs = state.has_work() && Arc::strong_count(&self) > 1;
            if !state.task_runs {
                return;
            }
        }
    }

    /// Returns whether the write must be repeated.
    async fn write(&self, shared: &Shared) -> bool {
        let _turn = self.turn.lock().await;
        let (pod, change, event) = {
            let mut state = self.state.lock();
            let event = std::mem::take(&mut state.event_due)
                .then(|| state.series.clone())
                .flatten();
            (state.pod.clone(), std::mem::take(&mut state.waiting), event)
        };
        let result = match change.is_empty() {
            true => Ok(()),
            false => {
                request::send(
                    &shared.client,
                    http::Method::PATCH,
                    &(pod.path() + "/status"),
                    &change.patch(&pod),
                )
                .await
            }
        };
        if let Some((event, _)) = event {
            shared.events.record(event).await;
        }
        let Err(error) = result else { return false };
        if !error.is_outdated() {
            tracing::warn!(pod = pod.key(), %error, "write the status of a pod");
        }
        let mut state = self.state.lock();
        match request::is_transient(&error) {
            true => state.waiting = std::mem::take(&mut state.waiting).after(change),
            false => state.condition = None,
        }
        request::is_transient(&error)
    }
}

struct Shared {
    client: Client,
    events: Events,
    permits: Semaphore,
}

/// The writers of all pods that have failed an attempt.
pub struct Statuses {
    writers: AHashMap<PodId, Arc<StatusWriter>>,
    shared: Arc<Shared>,
    stop: CancellationToken,
}

impl Statuses {
    pub fn new(client: Client, events: Events, stop: CancellationToken) -> Self {
        let shared = Arc::new(Shared {
            client,
            events,
            permits: Semaphore::new(IN_FLIGHT_MAX),
        });
        Statuses {
            writers: AHashMap::default(),
            shared,
            stop,
        }
    }

    /// Writes what differs from the pod's status. A condition also gives the event FailedScheduling.
    pub fn write(&mut self, pod: &Arc<PodInfo>, mut change: Change) {
        let writer = self.writers.entry(pod.id).or_insert_with(|| {
            let condition = pod.pending.as_ref().and_then(|pending| pending.condition.clone());
            let state = State {
                pod: pod.clone(),
                waiting: Change::default(),
                condition,
                series: None,
                event_due: false,
                task_runs: false,
            };
            Arc::new(StatusWriter {
                state: Mutex::new(state),
                turn: Default::default(),
            })
        });
        let mut state = writer.state.lock();
        state.pod = pod.clone();
        if let Some(condition) = change.condition.clone() {
            state.note(&condition.message);
            if state.condition.replace(condition) == change.condition {
                change.condition = None;
            }
        }
        state.waiting = change.after(std::mem::take(&mut state.waiting));
        if state.has_work() && !std::mem::replace(&mut state.task_runs, true) {
            tokio::spawn(
                self.stop
                    .clone()
                    .run_until_cancelled_owned(writer.clone().run(self.shared.clone())),
            );
        }
    }

    pub fn writer(&self, id: PodId) -> Option<Arc<StatusWriter>> {
        self.writers.get(&id).cloned()
    }

    /// The pod is bound or gone.
    pub fn forget(&mut self, id: PodId) {
        if let Some(writer) = self.writers.remove(&id) {
            writer.state.lock().waiting = Change::default();
        }
    }
}
