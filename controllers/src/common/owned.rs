//! The frame of a controller whose objects own other objects, as a ReplicaSet owns pods.
//!
//! The frame maps events to the keys of owners, keeps expectations, and holds a reconcile back until the cache shows
//! the status that the last one wrote. A kind implements [`Owner`]; its controller holds an [`Owned`] and implements
//! [`Reconcile`]. Further triggers, such as events of nodes, call [`Owned::enqueue`].
use super::expectations::Expectations;
use super::owner::{Claimant, candidates, claim_all, controller_of, index_orphans, owner_key};
use super::pod_control::PodControl;
use super::status::write_status;
use super::written::Written;
use super::{Context, Error, Outcome, key};
use k8s_openapi::Metadata;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_client::api::Object;
use keelson_client::events::object_ref;
use keelson_client::informer::OWNER_INDEX;
use keelson_client::{Api, Event, ListParams, ObjectExt, Store, WorkQueue};
use keelson_machinery::labels::Selector;
use parking_lot::Mutex;
use serde::Serialize;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A reconcile visits every child. Events are therefore batched for this long per child after each reconcile (50 ms
/// for 5,000 pods), which keeps a large owner's share of a processor constant however many events it gets.
const BATCH_PER_CHILD: Duration = Duration::from_micros(10);
/// Or for so many times as long as it took to read them, if they had to be decoded again.
const BATCH_PER_READ: u32 = 20;
const BATCH_MAX: Duration = Duration::from_secs(10);
/// Timers cannot wait for less than this.
const BATCH_MIN: Duration = Duration::from_millis(1);
/// How often a cache that lacks the controller's own writes is compared with the API server.
const STALE_CACHE_RECHECK: Duration = Duration::from_secs(30);
/// How often an object is looked at again while it, or one that it depends on, cannot be read.
pub const UNREADABLE_RECHECK: Duration = Duration::from_secs(10);

/// A kind whose objects control the children that they select.
pub trait Owner: Object {
    /// The kind that it owns.
    type Child: Object;
    /// The finalizer that adoption adds to a child and release removes.
    const FINALIZER: Option<&'static str> = None;

    /// `None` if the selector is missing or invalid.
    fn selector(&self) -> Option<Selector>;

    /// `status.observedGeneration`. An owner whose status is current comes last when the controller starts.
    fn observed_generation(&self) -> Option<i64> {
        None
    }

    /// A condition besides the selector: a child that fails it is released, and is never adopted.
    fn fits(&self, _child: &ObjectMeta) -> bool {
        true
    }
}

/// The controller of the owners of kind `O`.
pub trait Reconcile<O: Owner>: Send + Sync + 'static {
    /// Reconciles one owner. Calls for the same key never overlap.
    fn reconcile(&self, look: &Look<O>) -> impl Future<Output = Outcome> + Send;

    /// Drops what the controller remembers under `key`: the owner is gone, or another one has its name.
    fn forget(&self, _key: &str) {}
}

/// The input of one reconcile.
pub struct Look<O> {
    /// `namespace/name` of the owner.
    pub key: String,
    /// At least as new as the last [`Owned::write_status`].
    pub owner: Arc<O>,
    /// The owner's selector.
    pub selector: Selector,
    /// Whether the cache shows all that [`Owned::pods`] created and deleted. If not, only the status may be written.
    pub expectations_met: bool,
}

/// What the frame remembers of an owner between reconciles.
struct Tracked {
    uid: Option<String>,
    /// For how long events are batched.
    batch: Duration,
    reconciled: Instant,
}

/// The caches, the queue and the expectations of one controller.
pub struct Owned<O: Owner> {
    /// The controller's context.
    pub ctx: Context,
    /// All owners.
    pub owners: Store<O>,
    /// All objects of the children's kind.
    pub children: Store<O::Child>,
    queue: WorkQueue<String>,
    expectations: Expectations,
    written: Written,
    tracked: Mutex<HashMap<String, Tracked>>,
    /// Until the workers start: the owners that have a spec which no controller has seen.
    unobserved: Mutex<Option<HashSet<String>>>,
}

impl<O: Owner> Owned<O> {
    /// Follows owners and children, and returns when both caches are filled. `queue` names the workqueue.
    pub async fn start(ctx: Context, queue: &'static str) -> Arc<Self> {
        let frame = Self::follow(ctx, queue);
        frame.wait_synced().await;
        frame
    }

    /// [`Self::start`] without the wait, for a controller with handlers that must see every child.
    pub fn follow(ctx: Context, queue: &'static str) -> Arc<Self> {
        let (owners, children) = (ctx.factory.informer::<O>(), ctx.factory.informer::<O::Child>());
        let frame = Arc::new(Owned {
            ctx,
            owners: owners.store(),
            children: children.store(),
            queue: WorkQueue::new(queue),
            expectations: Expectations::default(),
            written: Written::default(),
            tracked: Mutex::default(),
            unobserved: Mutex::new(Some(HashSet::new())),
        });
        index_orphans(&frame.children);
        let handler = frame.clone();
        owners.on_event(move |event| handler.on_owner(event));
        let handler = frame.clone();
        children.on_event_once_synced(move |event| handler.on_child(event));
        frame
    }

    /// Returns when both caches are filled.
    pub async fn wait_synced(&self) {
        self.ctx.factory.informer::<O>().wait_synced().await;
        self.ctx.factory.informer::<O::Child>().wait_synced().await;
    }

    /// Reconciles owners until the future is dropped.
    pub async fn run(self: Arc<Self>, controller: Arc<impl Reconcile<O>>) {
        let unobserved = self.unobserved.lock().take().unwrap_or_default();
        self.queue.defer_waiting(|key| unobserved.contains(key));
        let frame = self.clone();
        let reconcile = move |key| {
            let (frame, controller) = (frame.clone(), controller.clone());
            async move { frame.reconcile(key, &*controller).await }
        };
        self.ctx.work(&self.queue, reconcile).await;
    }

    async fn reconcile(&self, key: String, controller: &impl Reconcile<O>) -> Outcome {
        let owner = self.owners.get(&key);
        let uid = owner.as_ref().and_then(|o| o.metadata().uid.clone());
        let replaced = self.tracked.lock().get(&key).is_some_and(|t| t.uid != uid);
        if replaced || owner.is_none() {
            self.tracked.lock().remove(&key);
            self.expectations.forget(&key);
            self.written.forget(&key);
            controller.forget(&key);
        }
        // If the cache is behind, the event of the write enqueues the owner again.
        let Some(owner) = owner.filter(|o| !self.written.is_behind(o.metadata())) else {
            return Ok(None);
        };
        if self.has_unreadable(&key, owner.metadata()) {
            return Ok(Some(UNREADABLE_RECHECK));
        }
        let Some(selector) = owner.selector() else {
            return Err(Error::Other(format!("{key}: invalid selector")));
        };
        self.tracked
            .lock()
            .entry(key.clone())
            .or_insert(Tracked {
                uid,
                batch: Duration::ZERO,
                reconciled: Instant::now(),
            })
            .reconciled = Instant::now();
        if self.expectations.is_overdue(&key) {
            // Either an event was lost, or the cache is stale and acting on it would create or delete a second time.
            if !self.is_cache_current(&owner, &selector).await? {
                return Ok(Some(STALE_CACHE_RECHECK));
            }
            self.expectations.forget(&key);
        }
        // Read before the children are: otherwise a child that arrives in between would be created twice.
        let expectations_met = self.expectations.time_left(&key).is_none();
        let look = Look {
            key,
            owner,
            selector,
            expectations_met,
        };
        let outcome = controller.reconcile(&look).await;
        if let Some(tracked) = self.tracked.lock().get_mut(&look.key) {
            tracked.reconciled = Instant::now();
        }
        Ok(outcome?.into_iter().chain(self.expectations.time_left(&look.key)).min())
    }

    /// Returns whether the cache has the same active children of `owner` as the API server.
    async fn is_cache_current(&self, owner: &O, selector: &Selector) -> Result<bool, Error> {
        let is_active = |child: &&O::Child| {
            let is_controlled = controller_of(child.metadata()).is_some_and(|controller| controller.uid == owner.uid());
            is_controlled && !child.is_deleting() && selector.matches_map(child.metadata().labels.as_ref())
        };
        let stored = self
            .api::<O::Child>(owner)
            .list(&ListParams::labels(selector.to_string()))
            .await?;
        let cached = self.controlled_by(owner);
        let stored_uids: HashSet<&str> = stored.items.iter().filter(is_active).map(ObjectExt::uid).collect();
        Ok(stored_uids
            == cached
                .iter()
                .map(Arc::as_ref)
                .filter(is_active)
                .map(ObjectExt::uid)
                .collect())
    }

    /// An old version of the owner would undo the user's change, and a child that is missed would be created again.
    fn has_unreadable(&self, key: &str, owner: &ObjectMeta) -> bool {
        let children = self
            .children
            .unreadable_in(owner.namespace.as_deref().unwrap_or_default());
        let mut controllers = children.iter().filter_map(|child| controller_of(&child.metadata));
        self.owners.get_unreadable(key).is_some() || controllers.any(|c| Some(&c.uid) == owner.uid.as_ref())
    }

    /// Asks for a reconcile of the owner `key`.
    pub fn enqueue(&self, key: String) {
        let rest = |t: &Tracked| t.batch.checked_sub(t.reconciled.elapsed());
        let delay = self.tracked.lock().get(&key).and_then(rest);
        self.queue
            .add_after(key, delay.filter(|d| *d >= BATCH_MIN).unwrap_or_default());
    }

    /// Enqueues the controller of `object` or, if it is an orphan, every owner that selects it.
    pub fn enqueue_owners_of(&self, object: &ObjectMeta) {
        if let Some(key) = owner_key::<O>(object) {
            self.enqueue(key);
        } else if controller_of(object).is_none() {
            let selects = |s: Selector| !s.is_empty() && s.matches_map(object.labels.as_ref());
            for owner in self
                .owners
                .list_namespace(object.namespace.as_deref().unwrap_or_default())
            {
                if owner.selector().is_some_and(selects) {
                    self.enqueue(key(owner.metadata()));
                }
            }
        }
    }

    fn on_owner(&self, event: &Event<O>) {
        let meta = event.object().metadata();
        if let Some(unobserved) = &mut *self.unobserved.lock()
            && event.object().observed_generation() != meta.generation
        {
            unobserved.insert(key(meta));
        }
        if let Event::Deleted(_) = event {
            self.queue.end_delay(key(meta));
        }
        match event {
            Event::Updated(old, _) if old.metadata().generation == meta.generation => self.enqueue(key(meta)),
            // A new spec does not wait for the end of a batch.
            _ => self.queue.add(key(meta)),
        }
    }

    fn on_child(&self, event: &Event<O::Child>) {
        let child = event.object().metadata();
        let mut adoptable = matches!(event, Event::Added(_));
        if let Event::Updated(old, _) = event {
            let old = old.metadata();
            let moved = controller_of(old) != controller_of(child);
            if moved {
                self.observe_leaving(old);
            }
            adoptable = moved || old.labels != child.labels;
        }
        if child.deletion_timestamp.is_some() || matches!(event, Event::Deleted(_)) {
            self.observe_leaving(child);
        } else if let Some(owner) = self.controller_key(child) {
            if matches!(event, Event::Added(_)) {
                self.expectations.creation_observed(&owner);
            }
            self.enqueue(owner);
        } else if adoptable {
            self.enqueue_owners_of(child);
        }
    }

    fn observe_leaving(&self, child: &ObjectMeta) {
        if let Some(owner) = self.controller_key(child) {
            self.expectations.deletion_observed(&owner, &key(child));
            self.enqueue(owner);
        }
    }

    /// The key of the owner that controls `child`, if the cache holds it under the same uid.
    pub fn controller_key(&self, child: &ObjectMeta) -> Option<String> {
        let key = owner_key::<O>(child)?;
        let owner = self.owners.get(&key)?;
        (*owner.metadata().uid.as_ref()? == controller_of(child)?.uid).then_some(key)
    }

    /// The children that name `owner` as their controller, whether it selects them or not.
    pub fn controlled_by(&self, owner: &O) -> Vec<Arc<O::Child>> {
        self.children.by_index(OWNER_INDEX, owner.uid())
    }

    /// Adopts and releases children, and returns those that the owner then has, in no order.
    pub async fn claim(&self, look: &Look<O>) -> Result<Vec<Arc<O::Child>>, Error> {
        self.claim_among(look, self.candidates(look)).await
    }

    /// The children that the owner controls, and the orphans that it selects.
    pub fn candidates(&self, look: &Look<O>) -> Vec<Arc<O::Child>> {
        let began = Instant::now();
        let found = candidates(&self.children, look.owner.metadata(), &look.selector);
        if let Some(tracked) = self.tracked.lock().get_mut(&look.key) {
            let least = BATCH_PER_CHILD * u32::try_from(found.len()).unwrap_or(u32::MAX);
            // The thread may have been interrupted.
            let read = began.elapsed().min(least * 10);
            (tracked.batch, tracked.reconciled) = (least.max(read * BATCH_PER_READ).min(BATCH_MAX), Instant::now());
        }
        found
    }

    /// As [`Owned::claim`], for some of the [`Owned::candidates`].
    pub async fn claim_among(
        &self,
        look: &Look<O>,
        candidates: Vec<Arc<O::Child>>,
    ) -> Result<Vec<Arc<O::Child>>, Error> {
        let fits = |child: &ObjectMeta| look.owner.fits(child);
        let claimant = Claimant {
            fits: &fits,
            finalizer: O::FINALIZER,
            ..Claimant::new(&self.ctx.client, &*look.owner, &look.selector)
        };
        claim_all(&claimant, candidates).await
    }

    /// The API of kind `K` in the namespace of `owner`.
    pub fn api<K: Object>(&self, owner: &O) -> Api<K> {
        self.ctx.api_beside(owner)
    }

    /// Creates and deletes pods of `owner` under expectations. One reconcile may do both, several times.
    pub fn pods(&self, owner: &O) -> PodControl<'_> {
        PodControl {
            api: self.api(owner),
            events: &self.ctx.events,
            expectations: &self.expectations,
            owner: object_ref(owner),
            owner_key: key(owner.metadata()),
            controlled: self.controlled_by(owner).len(),
        }
    }

    /// Writes the status if it differs, and returns the owner as written. The next reconcile waits for that version.
    pub async fn write_status<S: Serialize>(
        &self,
        owner: &O,
        field: fn(&mut O) -> &mut Option<S>,
        status: S,
    ) -> Result<Option<O>, Error> {
        let written = match write_status(&self.api(owner), owner, field, status).await {
            Err(e) if e.is_not_found() => return Err(Error::Behind),
            other => other?,
        };
        if let Some(written) = &written {
            self.written.note(written.metadata());
        }
        Ok(written)
    }
}
