//! The loop. One task owns queue, cache and index: it applies updates and decides pods in turn, so that no event can
//! slip between a decision and the parking of its pod. Bindings and evictions run beside it and report back.
mod attempt;
mod binding;
mod eviction;
mod updates;

use crate::config::Config;
use crate::decide::Decider;
use crate::decode::{NodeDecoder, PodDecoder};
use crate::framework::{Cluster, Handle, PodId, Profile, Rejection};
use crate::metrics::Metrics;
use crate::queue::{Attempt, Queue, Timing};
use crate::report::{Events, Statuses};
use crate::watch::Sink;
use crate::{Error, Options};
use ahash::AHashMap;
use keelson_client::Client;
use keelson_client::leader::Leadership;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::DropGuard;

/// Bindings on the wire at once; decisions pause at this number.
const BINDINGS_IN_FLIGHT_MAX: usize = 256;
const EVICTIONS_IN_FLIGHT_MAX: usize = 128;
/// Batches of updates that wait for the loop; the watches pause at this number.
const BATCHES_WAITING_MAX: usize = 1024;
/// The loop decides for this long before it looks at updates again.
const DECIDING_MAX: Duration = Duration::from_millis(2);

/// What the tasks beside the loop use.
struct Shared {
    client: Client,
    leadership: Leadership,
    events: Events,
    metrics: Metrics,
    bindings: Arc<Semaphore>,
    evictions: Semaphore,
}

/// How a task beside the loop ended.
enum Outcome {
    Done,
    NotBound(Attempt, Rejection),
    NotEvicted(PodId),
}

struct Scheduler {
    profiles: BTreeMap<String, Arc<Profile>>,
    cluster: Cluster,
    queue: Queue,
    decider: Decider,
    statuses: Statuses,
    shared: Arc<Shared>,
    tasks: JoinSet<Outcome>,
    /// Bindings that wait in Permit or PreBind. Dropping the guard ends the wait.
    delayed: AHashMap<PodId, DropGuard>,
    /// Kinds whose first list is not complete.
    unsynced: usize,
    /// Only the loop clears it, and then applies the updates that wait: they have the bindings of the leader before.
    is_standing_by: bool,
}

/// Schedules until the leadership ends. All tasks end with it.
pub async fn run(config: &Config, options: &Options, client: Client, leadership: Leadership) -> Result<(), Error> {
    let stop = leadership.lost().child_token();
    let _end = stop.clone().drop_guard();
    // A process that was paused past its Lease must not write what it decided before.
    let client = leadership.guard(client);
    let (events, writer) = Events::new(options.event_client.as_ref().unwrap_or(&client).clone());
    let mut handle = Handle::new(Some(client.clone()), options.features);
    handle.events = Some(events.clone());
    let profiles = crate::plugins::profiles(config, &handle);

    let (sender, updates) = mpsc::channel(BATCHES_WAITING_MAX);
    let keeps_json = !config.extenders.is_empty();
    let mut sinks = vec![
        Sink::Pods(Box::new(PodDecoder::new(keeps_json)), None),
        Sink::Nodes(NodeDecoder::new(keeps_json), None),
    ];
    sinks.extend(handle.feeds().into_iter().map(|feed| Sink::Objects(feed, None)));
    let unsynced = sinks.len();
    let mut services = JoinSet::new();
    for sink in sinks {
        services.spawn(crate::watch::follow(client.clone(), sink, sender.clone()));
    }
    services.spawn(writer);

    let timing = Timing {
        backoff_initial_s: config.backoff_initial_s,
        backoff_max_s: config.backoff_max_s,
        parked_max_s: options.unschedulable_timeout.as_secs(),
    };
    let mut scheduler = Scheduler {
        is_standing_by: client.is_standing_by(),
        profiles,
        cluster: Cluster::default(),
        queue: Queue::new(timing, Instant::now(), &options.metrics),
        decider: Decider::new(&options.metrics),
        statuses: Statuses::new(client.clone(), events.clone(), stop.clone()),
        shared: Arc::new(Shared {
            client,
            leadership,
            events,
            metrics: Metrics::new(&options.metrics),
            bindings: Arc::new(Semaphore::new(BINDINGS_IN_FLIGHT_MAX)),
            evictions: Semaphore::new(EVICTIONS_IN_FLIGHT_MAX),
        }),
        tasks: JoinSet::new(),
        delayed: AHashMap::default(),
        unsynced,
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => Ok(()),
        _ = services.join_next() => Err(Error::Ended("a watch or the writer of events")),
        _ = scheduler.run(updates) => Err(Error::Ended("a binding or an eviction")),
    }
}

impl Scheduler {
    /// Returns only if a task has panicked, which leaves the cache in doubt.
    async fn run(
        &mut self,
        mut updates: mpsc::Receiver<Vec<crate::watch::Update>>,
    ) -> Result<(), tokio::task::JoinError> {
        loop {
            for batch in std::iter::from_fn(|| updates.try_recv().ok()).take(BATCHES_WAITING_MAX) {
                self.apply(batch);
            }
            while let Some(outcome) = self.tasks.try_join_next() {
                self.conclude(outcome?);
            }
            let deadline = self.decide_some().await;
            if deadline.is_some_and(|at| at <= Instant::now()) {
                tokio::task::yield_now().await;
                continue;
            }
            tokio::select! {
                            Some(batch) = updates.recv() => self.apply(batch),
            () = self.shared.client.wait_to_lead(), if self.is_standing_by => self.is_standing_by = false,
                            Some(outcome) = self.tasks.join_next() => self.conclude(outcome?),
                            () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now).into()), if deadline.is_some() => {}
                        }
        }
    }

    /// Returns when to go on. `None` means after the next update or outcome.
    async fn decide_some(&mut self) -> Option<Instant> {
        if self.unsynced > 0 || self.is_standing_by {
            return None;
        }
        let began = Instant::now();
        while began.elapsed() < DECIDING_MAX {
            let permit = self.shared.bindings.clone().try_acquire_owned().ok()?;
            match self.queue.pop(Instant::now()) {
                Some(attempt) => self.attempt(attempt, permit).await,
                None => break,
            }
        }
        self.queue.next_deadline()
    }

    fn conclude(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Done => {}
            Outcome::NotBound(attempt, rejection) => self.not_bound(&attempt, &rejection),
            Outcome::NotEvicted(victim) => self.not_evicted(victim),
        }
    }
}
