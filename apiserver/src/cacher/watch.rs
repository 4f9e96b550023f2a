//! Watches: the past from memory, then what comes, until the timeout or until the client is too slow.

use super::bookmark_slot::BookmarkSlot;
use super::object_history::ObjectHistory;
use super::objects::Objects;
use super::options::{self, Read, Start};
use super::select::Selection;
use super::state::State;
use super::watchers::{Forms, Watcher};
use super::{Cacher, EventType, Object, WatchEvent, WatchOptions};
use keelson_machinery::status::ApiError;
use keelson_stdx::fair::Tenant;
use keelson_storage::Revision;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// Events that may wait for one client: this many, or one in so many of the kind's objects if that is more.
const QUEUE_MIN: usize = 1_000;
const OBJECTS_PER_QUEUED_EVENT: usize = 16;
/// The stored bytes that count as one operation of a task's turn.
const BYTES_PER_BUDGET: usize = 4096;
const LONG_LIST_MIN: usize = 10_000;
/// A watch without timeout lasts this long to twice as long (upstream: minRequestTimeout).
const TIMEOUT_MIN: Duration = Duration::from_secs(1800);
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// However short the history is, a watcher gets at most so many bookmarks in a tick.
const BOOKMARKS_PER_TICK_MAX: u32 = 6;

/// Where a kind has thousands of watchers, those of the nodes get bookmarks less often, but still before the store
/// compacts their place. If one resumes too late for the history, its list is short.
const BOOKMARK_PAUSE_PER_WATCHER: Duration = Duration::from_millis(20);
const BOOKMARK_PAUSE_MAX: Duration = Duration::from_secs(240);

impl WatchOptions {
    /// When a watch that begins now ends.
    pub fn deadline(&self) -> Instant {
        let timeout = match self.timeout {
            Duration::ZERO => TIMEOUT_MIN.mul_f64(rand::random_range(1.0..2.0)),
            given => given.min(TIMEOUT_MAX),
        };
        Instant::now() + timeout
    }
}

pub(super) fn too_old(requested: Revision, oldest: Revision) -> ApiError {
    ApiError::gone(format!("too old resource version: {requested} ({oldest})"))
}

impl Cacher {
    /// Whether a component, such as the scheduler, is reading a large cluster for the first time.
    pub fn sends_long_list(&self) -> bool {
        Arc::strong_count(&self.long_lists) > 1
    }

    /// Begins a watch.
    pub async fn watch(self: &Arc<Self>, o: WatchOptions) -> Result<Watch, ApiError> {
        let start = options::watch(&o)?;
        loop {
            let selection = self.selection(&o);
            let mut object_history = None;
            let (after, initial) = match start {
                Start::After(revision) => {
                    self.loaded().await?;
                    if o.catch_up && !seeded!(StaleCatchUp) {
                        self.at_least(Read::Newest).await?;
                    }
                    if o.is_of_component {
                        object_history = self.object_history(&selection, revision).await?;
                        if object_history.is_none() {
                            self.backfill(revision).await?;
                        }
                    }
                    (revision, Vec::new())
                }
                Start::Now => (self.at_least(Read::Newest).await?.1, Vec::new()),
                Start::Initial { read, .. } => {
                    let (objects, revision) = self.at_least(read).await?;
                    (revision, self.select(&objects, &selection).await)
                }
            };
            if let Some(watch) = self.attach(&o, start, selection, after, initial, object_history) {
                return Ok(watch);
            }
        }
    }

    /// The time until a watch's next bookmark, which is due before the history forgets its place.
    fn bookmark_pause(&self, state: &State, is_of_node: bool) -> Duration {
        let (tick, reach) = (self.timing.tick, state.history.reach(Instant::now().into_std()));
        let pause = reach.map_or(tick, |reach| (reach * 3 / 4).clamp(tick / BOOKMARKS_PER_TICK_MAX, tick));
        let crowd = if is_of_node { state.watchers.count } else { 0 };
        pause.max(BOOKMARK_PAUSE_PER_WATCHER.mul_f64(crowd as f64).min(BOOKMARK_PAUSE_MAX))
    }

    pub(super) fn selection(&self, o: &WatchOptions) -> Selection {
        Selection::new(self.kind.clone(), &o.namespace, o.labels.clone(), o.fields.clone())
            .including_damaged(o.include_damaged)
    }

    pub(super) async fn at_least(self: &Arc<Self>, read: Read) -> Result<(Objects, Revision), ApiError> {
        let lag = || ApiError::timeout("Timeout: the watch cache lags behind", 1);
        self.view(read).await?.ok_or_else(lag)
    }

    /// Queues the changes since `after` and joins the watchers, without a gap between. `None`: the cache has moved on past
    /// what was read, which must be read again.
    fn attach(
        self: &Arc<Self>,
        o: &WatchOptions,
        start: Start,
        selection: Selection,
        after: Revision,
        initial: Vec<Arc<Object>>,
        object_history: Option<ObjectHistory>,
    ) -> Option<Watch> {
        let mut state = self.state.lock();
        let known_until = object_history.as_ref().map_or(after, |history| history.until);
        let mut past = state.history.concerning(known_until, selection.indexed());
        if state.revision == 0 || past.is_none() && start != Start::After(known_until) {
            return None;
        }
        if let (Some(past), Some(history)) = (&mut past, &object_history) {
            past.splice(..0, &history.changes);
        }
        // What is known already fits whatever it is; the limit is on what comes while the client reads.
        let known = initial.len() + past.as_ref().map_or(0, Vec::len);
        let watcher = Arc::new(Watcher {
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            tenant: Tenant::named(&o.tenant),
            selection,
            after,
            capacity: known + QUEUE_MIN.max(state.objects.len() / OBJECTS_PER_QUEUED_EVENT),
            only_metadata: o.only_metadata,
            queue: Default::default(),
        });
        let ends_at =
            (o.catch_up && past.is_some() && matches!(start, Start::After(_))).then(|| state.revision.max(after));
        let after_initial = if let Some(past) = past {
            for change in past.into_iter().skip(usize::from(seeded!(CacheSkipsEvent))) {
                watcher.offer(change, &mut Forms::default());
            }
            match ends_at {
                Some(_) => watcher.queue.lock().is_closed = true,
                None => state.watchers.add(watcher.clone()),
            }
            let end = WatchEvent::Bookmark {
                revision: after,
                initial_events_end: true,
            };
            matches!(start, Start::Initial { bookmark: true, .. }).then_some(end)
        } else {
            watcher.queue.lock().is_closed = true;
            Some(WatchEvent::Error(too_old(after, state.history.oldest)))
        };
        state.connected.insert(watcher.id, watcher.clone());
        let is_of_node = o.is_projected && (!watcher.is_wide() || state.objects.len() < QUEUE_MIN);
        // Such a watch resumes by `object_history`. A stock kubelet has one for each ConfigMap and Secret of its pods.
        let is_of_existing_object = watcher.selection.exact && state.objects.get(&watcher.selection.prefix).is_some();
        let needs_bookmarks = !(o.is_of_component && is_of_existing_object);
        let (deadline, pause) = (o.deadline(), self.bookmark_pause(&state, is_of_node));
        drop(state);
        let mut watch = Watch {
            cacher: self.clone(),
            watcher,
            long_list: (o.is_of_component && initial.len() > LONG_LIST_MIN).then(|| self.long_lists.clone()),
            initial: initial.into_iter(),
            unpaid_bytes: 0,
            after_initial: after_initial.map(Box::new),
            ends_at,
            timer: Box::pin(sleep_until(deadline)),
            deadline,
            is_of_node,
            bookmark_slot: BookmarkSlot::of_tenant(&o.tenant),
        };
        if o.allow_bookmarks && needs_bookmarks {
            watch.plan_bookmark(pause);
        }
        Some(watch)
    }
}

/// The events of one watch. They end at the timeout, at the server's stop, when the cache had to be loaded anew, and when
/// the client fell behind.
pub struct Watch {
    cacher: Arc<Cacher>,
    watcher: Arc<Watcher>,
    initial: std::vec::IntoIter<Arc<Object>>,
    long_list: Option<Arc<()>>,
    unpaid_bytes: usize,
    after_initial: Option<Box<WatchEvent>>,
    /// The last bookmark of a watch that only catches up.
    ends_at: Option<Revision>,
    /// The next bookmark, or the deadline. Each watch has its own, so that they do not all wake at once.
    timer: Pin<Box<Sleep>>,
    deadline: Instant,
    /// It is a component's, and selects few objects.
    is_of_node: bool,
    bookmark_slot: Option<BookmarkSlot>,
}

impl Watch {
    /// How many events are ready.
    pub fn backlog(&self) -> usize {
        self.initial.len() + usize::from(self.after_initial.is_some()) + self.watcher.queue.lock().len()
    }

    /// The next event. It may be cancelled.
    pub async fn recv(&mut self) -> Option<WatchEvent> {
        std::future::poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// As [`Watch::recv`].
    pub fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Option<WatchEvent>> {
        // A reader in this process would otherwise keep its thread for a whole list.
        let budget = ready!(tokio::task::coop::poll_proceed(cx));
        let event = ready!(self.poll_event(cx));
        // Leases are small, and a reader must keep up with hundreds of tasks that write them.
        self.unpaid_bytes += match &event {
            Some(WatchEvent::Object { object, .. }) => object.value.len(),
            _ => BYTES_PER_BUDGET,
        };
        if self.unpaid_bytes >= BYTES_PER_BUDGET {
            self.unpaid_bytes = 0;
            budget.made_progress();
        }
        Poll::Ready(event)
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<WatchEvent>> {
        if let Some(object) = self.initial.next() {
            let (kind, encodings) = (EventType::Added, Arc::default());
            return Poll::Ready(Some(WatchEvent::Object {
                kind,
                object,
                encodings,
            }));
        }
        (self.initial, self.long_list) = Default::default();
        if let Some(event) = self.after_initial.take() {
            return Poll::Ready(Some(*event));
        }
        while self.timer.as_mut().poll(cx).is_ready() {
            if self.timer.deadline() >= self.deadline {
                self.cacher.state.lock().watchers.remove(&self.watcher);
                break;
            }
            if let Some(bookmark) = self.bookmark() {
                return Poll::Ready(Some(bookmark));
            }
        }
        let event = ready!(self.watcher.queue.lock().poll(cx));
        if matches!(event, Some(WatchEvent::Error(_))) {
            // The last bookmark would say that the client has caught up.
            self.ends_at = None;
        }
        Poll::Ready(event.or_else(|| {
            Some(WatchEvent::Bookmark {
                revision: self.ends_at.take()?,
                initial_events_end: true,
            })
        }))
    }

    /// Where the cache stands, unless events wait, which say so too.
    fn bookmark(&mut self) -> Option<WatchEvent> {
        let (state, queue) = (self.cacher.state.lock(), self.watcher.queue.lock());
        let (revision, pause) = (state.revision, self.cacher.bookmark_pause(&state, self.is_of_node));
        let is_current = queue.len() == 0 && !queue.is_closed && revision >= self.watcher.after;
        drop((queue, state));
        match self.timer.deadline() >= self.last_bookmark() {
            true => self.timer.as_mut().reset(self.deadline),
            false => self.plan_bookmark(pause),
        }
        is_current.then_some(WatchEvent::Bookmark {
            revision,
            initial_events_end: false,
        })
    }

    fn last_bookmark(&self) -> Instant {
        self.deadline - self.cacher.timing.last_bookmark
    }

    fn plan_bookmark(&mut self, pause: Duration) {
        let now = Instant::now();
        let due = match self.bookmark_slot {
            Some(slot) => slot.next_bookmark_at(now, pause, self.cacher.timing.tick),
            None => now + pause,
        };
        let due = due.min(self.last_bookmark());
        self.timer.as_mut().reset(due);
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut state = self.cacher.state.lock();
        state.watchers.remove(&self.watcher);
        state.connected.remove(&self.watcher.id);
    }
}
