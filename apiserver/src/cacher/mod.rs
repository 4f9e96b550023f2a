//! The watch cache: one a kind, over a persistent ordered map (upstream: apiserver/pkg/storage/cacher).
//!
//! It loads at the first list or watch of the kind, follows one watch of the store, and rests again when
//! nobody asked for a while: a kind that nobody uses costs nothing. Lists copy the map (one pointer) and
//! filter outside of any lock; pages of one list read the same copy. Consistent reads ask the store for its
//! revision and wait until the cache has seen it.
pub(crate) use options::revision as parse_revision;

use keelson_kinds::stored::keys;
use keelson_kinds::{Kind, conversion};
use keelson_machinery::labels::{FieldSelector, Selector};
use keelson_machinery::status::ApiError;
use keelson_storage::too_large;
use keelson_storage::{Error, KeyValue, Revision, Storage};
use parking_lot::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

mod admission;
mod backfill;
mod bookmark_slot;
mod broadcast;
mod feed;
mod follower;
mod history;
mod list;
mod load;
mod object_history;
mod objects;
mod options;
mod retention;
mod select;
mod snapshots;
mod state;
mod statistics;
#[cfg(test)]
mod tests;
mod token;
mod watch;
mod watchers;

pub use broadcast::Member;
pub use keelson_kinds::objects::Follower;
pub use keelson_kinds::stored::object::{Encodings, Object};
pub use retention::Retention;
pub use statistics::STATISTICS;
pub use watch::Watch;

/// The waits that tests shorten.
#[derive(Clone, Copy, Debug)]
struct Timing {
    /// How long a read waits for the cache to reach a revision (upstream: blockTimeout).
    fresh_wait_max: Duration,
    /// How often bookmarks are sent and idleness is looked at (upstream: bookmarkFrequency).
    tick: Duration,
    /// How long before its end a watch is told where it stands (upstream: bookmarkTimer).
    last_bookmark: Duration,
    /// A cache without reader or watcher for so long is dropped.
    idle_max: Duration,
}

const TIMING: Timing = Timing {
    fresh_wait_max: Duration::from_secs(3),
    tick: Duration::from_secs(60),
    last_bookmark: Duration::from_secs(2),
    idle_max: Duration::from_secs(600),
};

/// How long a read waits for the first load.
const LOAD_WAIT_MAX: Duration = Duration::from_secs(30);
/// How often the store is asked for its progress while a reader waits.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Query of a list, as the client put it.
#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    /// Empty: all.
    pub namespace: String,
    pub labels: Selector,
    pub fields: FieldSelector,
    /// 0: no limit.
    pub limit: u64,
    pub continue_token: String,
    pub resource_version: String,
    pub resource_version_match: String,
    /// Adds the placeholders of damaged objects that the selectors may choose.
    pub include_damaged: bool,
}

#[derive(Clone, Debug)]
pub struct Page {
    pub items: Vec<Arc<Object>>,
    pub revision: Revision,
    /// Empty on the last page.
    pub continue_token: String,
    /// How many come after this page; unknown under a selector.
    pub remaining: Option<u64>,
}

/// Query of a watch, as the client put it.
#[derive(Clone, Debug, Default)]
pub struct WatchOptions {
    pub namespace: String,
    pub labels: Selector,
    pub fields: FieldSelector,
    pub resource_version: String,
    pub resource_version_match: String,
    pub send_initial_events: Option<bool>,
    pub allow_bookmarks: bool,
    /// As in [`ListOptions`]. Otherwise an object that becomes damaged causes no event until it is deleted.
    pub include_damaged: bool,
    /// Whether the client is a node or another component of the cluster. A start before the cache's load is then served
    /// from the store's history, where upstream refuses it.
    pub is_of_component: bool,
    /// The watch has a projection, so its client is one of our components, which need few bookmarks.
    pub is_projected: bool,
    /// No event for a change that leaves the metadata as it is, apart from `managedFields`.
    pub only_metadata: bool,
    /// See [`keelson_machinery::meta::CATCH_UP_PARAMETER`].
    pub catch_up: bool,
    /// Zero: half an hour to an hour.
    pub timeout: Duration,
    /// The tenant that is charged for the events that wait. It is empty for the server's own watches.
    pub tenant: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventType {
    Added,
    Modified,
    Deleted,
}

#[derive(Clone, Debug)]
pub enum WatchEvent {
    Object {
        kind: EventType,
        object: Arc<Object>,
        /// Shared by all watchers that get this event in this shape.
        encodings: Arc<Encodings>,
    },
    Bookmark {
        revision: Revision,
        initial_events_end: bool,
    },
    /// The last event of its watch.
    Error(ApiError),
}

/// The cache of one kind; served versions of a kind share it.
pub struct Cacher {
    storage: Arc<dyn Storage>,
    /// In the version that is stored.
    kind: Arc<Kind>,
    stop: CancellationToken,
    timing: Timing,
    prefix: String,
    state: Mutex<state::State>,
    snapshots: Mutex<snapshots::Snapshots>,
    retention: Arc<Retention>,
    /// The cache's revision for those who wait for one; 0 while it is not loaded.
    reached: tokio::sync::watch::Sender<Revision>,
    /// Why the last load failed, if waiting is unlikely to help.
    unreadable: tokio::sync::watch::Sender<Option<Error>>,
    /// Tells those who wait for the load that a conversion webhook has failed.
    failure: tokio::sync::watch::Sender<Option<ApiError>>,
    used: Mutex<Instant>,
    next_id: AtomicU64,
    /// Each holds a clone.
    long_lists: Arc<()>,
    follower: OnceLock<Arc<dyn Follower>>,
    /// The revision that the cache must have before admission reads it.
    last_own_write: AtomicU64,
    /// Locked before `state`.
    broadcasts: broadcast::Broadcasts,
    audience: Arc<broadcast::Audience>,
    /// Held during a backfill.
    backfill_failures: tokio::sync::Mutex<backfill::Failures>,
    counts: statistics::Counts,
}

impl Cacher {
    /// Costs nothing until the first read.
    pub fn new(
        storage: Arc<dyn Storage>,
        kind: Arc<Kind>,
        retention: &Arc<Retention>,
        stop: CancellationToken,
    ) -> Arc<Cacher> {
        Cacher::timed(storage, kind, retention, stop, TIMING)
    }

    fn timed(
        storage: Arc<dyn Storage>,
        kind: Arc<Kind>,
        retention: &Arc<Retention>,
        stop: CancellationToken,
        timing: Timing,
    ) -> Arc<Cacher> {
        let history_bytes = if kind.is("coordination.k8s.io", "leases") {
            history::LEASE_BYTES_MAX
        } else {
            history::BYTES_MAX
        };
        let cacher = Arc::new(Cacher {
            storage,
            prefix: keys::prefix(&kind),
            state: Mutex::new(state::State {
                prefix_len: keys::prefix(&kind).len(),
                history: history::History::new(0, history_bytes),
                ..Default::default()
            }),
            kind,
            stop,
            timing,
            snapshots: Mutex::default(),
            retention: retention.clone(),
            reached: tokio::sync::watch::Sender::new(0),
            unreadable: tokio::sync::watch::Sender::new(None),
            failure: tokio::sync::watch::Sender::new(None),
            used: Mutex::new(Instant::now()),
            next_id: AtomicU64::new(1),
            long_lists: Arc::default(),
            follower: OnceLock::new(),
            last_own_write: AtomicU64::new(0),
            broadcasts: Default::default(),
            audience: Default::default(),
            backfill_failures: Default::default(),
            counts: Default::default(),
        });
        retention.register(&cacher);
        cacher
    }

    /// An object as the cache has it, at `resource_version` or later (`0`: as it is).
    pub async fn get(
        self: &Arc<Self>,
        namespace: &str,
        name: &str,
        resource_version: &str,
    ) -> Result<Option<Arc<Object>>, ApiError> {
        let key = keys::object(&self.kind, namespace, name);
        // Upstream reads Events from the store, which validates the version, and all else from its cache.
        let revision = if self.kind.is("", "events") || self.kind.is("events.k8s.io", "events") {
            options::revision(resource_version)?
        } else {
            options::unvalidated_revision(resource_version)?
        };
        let read = match revision {
            Some(0) => options::Read::Any,
            Some(r) => options::Read::AtLeast(r),
            None => options::Read::Newest,
        };
        let object = match self.view(read).await? {
            Some((objects, _)) => objects.get(key.as_bytes()).cloned(),
            None => {
                let (mut found, _) = self.storage.get(key.as_bytes()).await?;
                self.convert(found.as_mut_slice()).await?;
                found.map(|kv| Arc::new(Object::load(&self.kind, &kv, "")))
            }
        };
        match object {
            Some(o) if o.is_damaged => Err(keelson_kinds::stored::damaged(&self.kind, &"it does not decode")),
            object => Ok(object),
        }
    }

    /// A readable object, if the cache is loaded and has seen `revision`. It does not load it.
    pub fn peek(&self, key: &[u8], revision: Revision) -> Option<Arc<Object>> {
        let state = self.state.lock();
        state
            .objects
            .get(key)
            .filter(|object| state.revision >= revision && !object.is_damaged)
            .cloned()
    }

    /// Brings stored values into the version of the cache, if that needs a webhook.
    async fn convert(&self, items: &mut [KeyValue]) -> Result<(), ApiError> {
        if conversion::by_webhook(&self.kind).is_none() {
            return Ok(());
        }
        let mut values: Vec<_> = items.iter_mut().map(|kv| &mut kv.value).collect();
        conversion::to_served(&self.kind, &mut values).await
    }

    /// How many objects there are, if the cache is loaded. It does not load it.
    pub fn count(&self) -> Option<usize> {
        let state = self.state.lock();
        (state.revision > 0).then(|| state.objects.len())
    }

    /// The stored size of the first `limit` objects that a list would look at. It is at most `enough`.
    pub fn stored_bytes(&self, namespace: &str, fields: FieldSelector, limit: usize, enough: usize) -> usize {
        /// Only so many objects are looked at. If there are more, they are taken to fill the limit.
        const SAMPLE: usize = 256;
        let selection = select::Selection::new(self.kind.clone(), namespace, Selector::default(), fields);
        let objects = self.state.lock().objects.clone();
        let mut sizes = objects
            .candidates(&selection, &selection.prefix)
            .take(limit)
            .map(|o| o.value.len());
        let sampled: usize = sizes.by_ref().take(SAMPLE).sum();
        sizes
            .next()
            .map_or(sampled, |_| sampled / SAMPLE * limit.min(objects.len()))
            .min(enough)
    }

    /// How many watchers a change may be offered to: those that select neither one name nor one node.
    pub fn unindexed_watchers(&self) -> usize {
        self.state.lock().watchers.wide
    }

    /// Starts the feed if it rests, and waits for the first load.
    pub(crate) async fn loaded(self: &Arc<Self>) -> Result<(), ApiError> {
        *self.used.lock() = Instant::now();
        let mut reached = self.reached.subscribe();
        let mut failure = {
            let mut state = self.state.lock();
            if state.revision > 0 {
                return Ok(());
            }
            if !std::mem::replace(&mut state.fed, true) {
                tokio::spawn(feed::run(self.clone()));
            }
            self.failure.subscribe()
        };
        let mut unreadable = self.unreadable.subscribe();
        let failure = tokio::select! {
            biased;
            Ok(_) = reached.wait_for(|r| *r > 0) => return Ok(()),
            Ok(error) = unreadable.wait_for(Option::is_some) => error.clone().map(ApiError::from),
            Ok(()) = failure.changed() => self.failure.borrow().clone(),
            () = tokio::time::sleep(LOAD_WAIT_MAX) => None,
            () = self.stop.cancelled() => None,
        };
        Err(failure.unwrap_or_else(|| ApiError::too_many_requests("storage is (re)initializing", 1)))
    }

    /// Waits until the cache has seen `target`.
    async fn fresh(&self, target: Revision) -> Result<(), ApiError> {
        let mut reached = self.reached.subscribe();
        if *reached.borrow_and_update() >= target {
            return Ok(());
        }
        let deadline = tokio::time::Instant::now() + self.timing.fresh_wait_max;
        loop {
            self.storage.request_progress(self.prefix.as_bytes()).await?;
            let turn = (tokio::time::Instant::now() + PROGRESS_INTERVAL).min(deadline);
            if let Ok(Ok(_)) = tokio::time::timeout_at(turn, reached.wait_for(|r| *r >= target)).await {
                return Ok(());
            }
            if tokio::time::Instant::now() >= deadline || self.stop.is_cancelled() {
                let current = *self.reached.borrow();
                return Err(too_large(target, current));
            }
        }
    }
}
