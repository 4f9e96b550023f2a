//! One watch for each kind that discovery lists, feeding the graph.
use super::graph::{Graph, Work};
use crate::common::discovery::{Kind, Served};
use keelson_client::informer::{Change, stream_metadata};
use keelson_client::{Client, DynamicApi, GroupVersionResource, WorkQueue};
use keelson_stdx::Backoff;
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

/// Discovery lags behind a changed definition, so it is asked soon after one, and then ever later. It is asked
/// without a change too, because an aggregated server announces its new kinds by no event.
const DISCOVERY_PAUSE_MIN: Duration = Duration::from_millis(100);
const DISCOVERY_PAUSE_MAX: Duration = Duration::from_secs(30);
/// A kind that cannot be listed holds up the collector for this long at most.
const LISTING_PATIENCE: Duration = Duration::from_secs(30);
/// When to ask [`Monitors::have_listed`] again.
pub const LISTING_PAUSE: Duration = Duration::from_millis(50);
/// The watch of a kind that has left discovery gets this long to deliver its last deletions.
const DRAIN: Duration = Duration::from_secs(1);

pub struct Monitors {
    client: Client,
    pub graph: Mutex<Graph>,
    queue: WorkQueue<Work>,
    /// By group and kind: every version of a kind names the same objects.
    kinds: RwLock<HashMap<(String, String), Kind>>,
    /// The watches whose first list is outstanding, and when it last delivered.
    listing: Mutex<HashMap<GroupVersionResource, Instant>>,
    definitions_changed: Notify,
}

struct Monitor {
    kind: Arc<Kind>,
    missing_since: Option<Instant>,
    task: AbortOnDropHandle<()>,
}

/// Events come and go by the thousand and own nothing (upstream ignores them too).
fn is_ignored(k: &Kind) -> bool {
    k.gvr.resource == "events" && matches!(k.gvr.group.as_str(), "" | "events.k8s.io")
}

impl Monitors {
    pub fn new(client: Client, queue: WorkQueue<Work>) -> Self {
        Monitors {
            client,
            queue,
            graph: Mutex::default(),
            kinds: RwLock::default(),
            listing: Mutex::default(),
            definitions_changed: Notify::new(),
        }
    }

    /// The resource that serves a kind.
    pub fn kind(&self, group: &str, kind: &str) -> Option<Kind> {
        self.kinds.read().get(&(group.to_owned(), kind.to_owned())).cloned()
    }

    /// Whether the graph holds the objects of every discovered kind that can be listed.
    pub fn have_listed(&self) -> bool {
        let discovered = !self.kinds.read().is_empty();
        discovered
            && self
                .listing
                .lock()
                .values()
                .all(|since| since.elapsed() > LISTING_PATIENCE)
    }

    /// Changes the graph and queues what follows from that.
    fn update(&self, change: impl FnOnce(&mut Graph) -> Vec<Work>) {
        let work = change(&mut self.graph.lock());
        work.into_iter().for_each(|w| self.queue.add(w));
    }

    /// Starts and stops watches as kinds come and go. Dropping the future stops all of them.
    pub async fn follow_discovery(self: &Arc<Self>) {
        let mut running = Vec::new();
        let mut backoff = Backoff::new(DISCOVERY_PAUSE_MIN, DISCOVERY_PAUSE_MAX);
        loop {
            let (began, pause) = (Instant::now(), backoff.next_pause());
            match Served::discover(&self.client).await {
                Ok(served) => running = self.adjust(running, &served).await,
                Err(error) if pause < DRAIN => tracing::debug!(%error, "discover the kinds to collect"),
                Err(error) => tracing::warn!(%error, "discover the kinds to collect; it will be retried"),
            }
            // While definitions change all the time, discovery takes a tenth of the time.
            let rest = (began.elapsed() * 9).clamp(DISCOVERY_PAUSE_MIN, DISCOVERY_PAUSE_MAX / 10);
            tokio::time::sleep(rest).await;
            if tokio::time::timeout(pause, self.definitions_changed.notified())
                .await
                .is_ok()
            {
                backoff.reset();
            }
        }
    }

    async fn adjust(self: &Arc<Self>, running: Vec<Monitor>, served: &Served) -> Vec<Monitor> {
        let name = |k: &Kind| (k.gvr.group.clone(), k.gvr.resource.clone());
        let deletable = served
            .with_verbs(&["list", "watch", "delete"])
            .filter(|k| !is_ignored(k));
        let mut wanted: HashMap<_, _> = deletable.map(|k| (name(k), k)).collect();
        let mut next = Vec::new();
        for mut monitor in running {
            let is_stale = served.stale.iter().any(|(group, _)| *group == monitor.kind.gvr.group);
            match wanted.remove(&name(&monitor.kind)) {
                Some(kind) if *kind == *monitor.kind => next.push(Monitor {
                    missing_since: None,
                    ..monitor
                }),
                Some(kind) => {
                    // Marked first, so that no owner is released while its dependents are out of the graph.
                    self.listing.lock().insert(kind.gvr.clone(), Instant::now());
                    self.stop(monitor).await;
                    next.push(self.start(kind));
                }
                None if is_stale || monitor.missing_since.get_or_insert_with(Instant::now).elapsed() < DRAIN => {
                    next.push(monitor)
                }
                None => self.stop(monitor).await,
            }
        }
        next.extend(wanted.into_values().map(|kind| self.start(kind)));
        let readable = served.with_verbs(&["get"]);
        *self.kinds.write() = readable
            .map(|k| ((k.gvr.group.clone(), k.kind.clone()), k.clone()))
            .collect();
        next
    }

    fn start(self: &Arc<Self>, kind: &Kind) -> Monitor {
        self.listing.lock().insert(kind.gvr.clone(), Instant::now());
        let api = DynamicApi::new(self.client.clone(), kind.gvr.clone(), None);
        let kind = Arc::new(kind.clone());
        let (this, watched) = (self.clone(), kind.clone());
        let (also, gvr) = (self.clone(), kind.gvr.clone());
        let watch = stream_metadata(
            api,
            move |change| this.on_change(&watched, change),
            move || {
                also.listing.lock().remove(&gvr);
            },
        );
        Monitor {
            kind,
            missing_since: None,
            task: AbortOnDropHandle::new(tokio::spawn(watch)),
        }
    }

    async fn stop(&self, monitor: Monitor) {
        monitor.task.abort();
        // Awaited so that no event follows the sweep. The result only says that it was aborted.
        let _ = monitor.task.await;
        self.listing.lock().remove(&monitor.kind.gvr);
        self.update(|graph| graph.sweep(&monitor.kind, &[]));
    }

    fn on_change(&self, kind: &Arc<Kind>, change: Change) {
        if let Some(delivered) = self.listing.lock().get_mut(&kind.gvr) {
            *delivered = Instant::now();
        }
        self.update(|graph| match change {
            Change::Put(meta) => graph.observe(kind, meta),
            Change::Deleted(meta) => graph.delete(meta.uid.as_deref().unwrap_or_default()),
            Change::Listed(all) => {
                self.listing.lock().remove(&kind.gvr);
                let mut work = graph.sweep(kind, &all);
                work.extend(all.into_iter().flat_map(|meta| graph.observe(kind, meta)));
                work
            }
        });
        if matches!(
            kind.gvr.group.as_str(),
            "apiextensions.k8s.io" | "apiregistration.k8s.io"
        ) {
            self.definitions_changed.notify_one();
        }
    }
}
