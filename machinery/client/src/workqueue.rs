//! A deduplicating workqueue with delays and per-item exponential backoff (client-go `util/workqueue` semantics).
//!
//! Invariants: an item is in the queue at most once; it is handed to one worker at a time; an item added
//! while it is processed is handed out again after `done`. Nothing here spawns a task or a timer: workers
//! that wait sleep until the earliest delayed item is due. The queue holds each distinct item once, so its
//! bound is the number of objects that exist.
use crate::metrics::{QueueLoad, QueueMetrics};
use futures::FutureExt;
use futures::future::BoxFuture;
use keelson_metrics::Registry;
use keelson_stdx::Backoff;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::hash::Hash;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// First and longest backoff of a failing item, as client-go's default rate limiter.
const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_secs(1000);

/// While the other tasks of the runtime take so long for one turn each, the backlog rests after each item.
const BUSY_PASS: Duration = Duration::from_millis(20);
const BACKLOG_REST: Duration = Duration::from_millis(100);
/// The number of deferred items that delays the start of a new backlog by one [`BACKLOG_REST`].
const BACKLOG_ITEMS_PER_FIRST_REST: usize = 1000;
/// The longest delay before a new backlog starts.
const BACKLOG_FIRST_REST_MAX: Duration = Duration::from_secs(1);

/// When to come again, or why it failed.
type Outcome = Result<Option<Duration>, String>;
type Reconcile<T> = Arc<dyn Fn(T) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// Cheap to clone. An item added while it is processed is handed out again after `done`; never twice at once.
pub struct WorkQueue<T> {
    inner: Arc<Inner<T>>,
}
impl<T> Clone for WorkQueue<T> {
    fn clone(&self) -> Self {
        WorkQueue {
            inner: self.inner.clone(),
        }
    }
}

struct Inner<T> {
    name: &'static str,
    state: Mutex<State<T>>,
    wake: Notify,
}

struct State<T> {
    queue: VecDeque<T>,
    /// Items that take turns with those of `queue`, unless they are added again. They are in `dirty` too.
    backlog: HashSet<T>,
    /// Their order. It may hold stale entries; the set decides.
    backlog_order: VecDeque<T>,
    is_backlogs_turn: bool,
    /// The backlog rests until then.
    backlog_due: Instant,
    /// Items to be processed: those in `queue`, and those added while being processed. Each with the time it came.
    dirty: HashMap<T, Instant>,
    processing: HashMap<T, Instant>,
    /// The delayed items, each with its key in `due`.
    delayed: HashMap<T, (Instant, u64)>,
    /// The same items in the order in which they are due. The number keeps equal times apart.
    due: BTreeMap<(Instant, u64), T>,
    sequence: u64,
    failures: HashMap<T, u32>,
    shut_down: bool,
    /// Until [`WorkQueue::resume`], `dirty` has the last time that each item came.
    is_standing_by: bool,
    /// It has had a backlog.
    defers: bool,
    metrics: Option<QueueMetrics>,
}

impl<T: Clone + Eq + Hash> State<T> {
    fn pop(&mut self, now: Instant) -> Option<T> {
        self.is_backlogs_turn ^= true;
        while (self.is_backlogs_turn || self.queue.is_empty())
            && now >= self.backlog_due
            && let Some(item) = self.backlog_order.pop_front()
        {
            if self.backlog.remove(&item) {
                if self.backlog.is_empty() {
                    (self.backlog, self.backlog_order) = Default::default();
                    self.dirty.shrink_to_fit();
                }
                return Some(item);
            }
        }
        self.queue.pop_front()
    }

    fn len(&self) -> usize {
        self.queue.len() + self.backlog.len()
    }

    /// True when a worker has to be woken.
    fn add(&mut self, item: T) -> bool {
        if self.is_standing_by
            && let Some(added) = self.dirty.get_mut(&item)
        {
            *added = Instant::now();
        }
        if self.backlog.remove(&item) {
            self.queue.push_back(item);
            return true;
        }
        if self.shut_down || self.dirty.contains_key(&item) {
            return false;
        }
        self.dirty.insert(item.clone(), Instant::now());
        if let Some(metrics) = &self.metrics {
            metrics.adds.inc();
        }
        if self.processing.contains_key(&item) {
            return false;
        }
        self.queue.push_back(item);
        true
    }

    /// Moves what is due into the queue and returns when the next delayed item will be.
    fn promote(&mut self, now: Instant) -> Option<Instant> {
        while let Some(first) = self.due.first_entry() {
            let (at, _) = *first.key();
            if at > now {
                return Some(at);
            }
            let item = first.remove();
            self.delayed.remove(&item);
            self.add(item);
        }
        None
    }

    fn cancel_delay(&mut self, item: &T) {
        if let Some(position) = self.delayed.remove(item) {
            self.due.remove(&position);
        }
    }
}

impl<T: Clone + Eq + Hash + Send + 'static> WorkQueue<T> {
    /// Backoff 5 ms doubled to 1000 s, as client-go's default.
    pub fn new(name: &'static str) -> Self {
        WorkQueue {
            inner: Arc::new(Inner {
                name,
                state: Mutex::new(State {
                    queue: VecDeque::new(),
                    backlog: HashSet::new(),
                    backlog_order: VecDeque::new(),
                    is_backlogs_turn: false,
                    backlog_due: Instant::now(),
                    dirty: HashMap::new(),
                    processing: HashMap::new(),
                    delayed: HashMap::new(),
                    due: BTreeMap::new(),
                    sequence: 0,
                    failures: HashMap::new(),
                    shut_down: false,
                    is_standing_by: false,
                    defers: false,
                    metrics: None,
                }),
                wake: Notify::new(),
            }),
        }
    }
    /// Reports `workqueue_*` to `registry` from now on, under the queue's name.
    pub fn measure(&self, registry: &Registry) {
        let queue = Arc::downgrade(&self.inner);
        let load = move || {
            let Some(queue) = queue.upgrade() else {
                return QueueLoad::default();
            };
            let s = queue.state.lock();
            QueueLoad {
                depth: s.dirty.len(),
                running: s.processing.values().map(Instant::elapsed).collect(),
            }
        };
        let metrics = QueueMetrics::new(registry, self.inner.name, Arc::new(load));
        let mut s = self.inner.state.lock();
        metrics.adds.add(s.dirty.len() as u64);
        s.metrics = Some(metrics);
    }
    pub fn add(&self, item: T) {
        if self.inner.state.lock().add(item) {
            self.inner.wake.notify_one();
        }
    }
    /// Adds the item when `delay` has passed; of several delays for one item the earliest counts.
    pub fn add_after(&self, item: T, delay: Duration) {
        if delay.is_zero() {
            return self.add(item);
        }
        let at = Instant::now() + delay;
        {
            let mut s = self.inner.state.lock();
            if let Some(metrics) = &s.metrics {
                metrics.retries.inc();
            }
            if s.shut_down || s.delayed.get(&item).is_some_and(|&(earlier, _)| earlier <= at) {
                return;
            }
            s.cancel_delay(&item);
            s.sequence += 1;
            let position = (at, s.sequence);
            s.delayed.insert(item.clone(), position);
            s.due.insert(position, item);
        }
        // A waiting worker may have to wake earlier than it planned.
        self.inner.wake.notify_one();
    }
    /// Ends the item's delay now, if it has one. Call this when its object is deleted: a delay can last for weeks, and
    /// would keep the item in memory for that long.
    pub fn end_delay(&self, item: T) {
        let mut state = self.inner.state.lock();
        if state.delayed.contains_key(&item) {
            state.cancel_delay(&item);
            drop(state);
            self.add(item);
        }
    }
    pub fn add_rate_limited(&self, item: T) {
        let delay = {
            let mut s = self.inner.state.lock();
            let failures = s.failures.entry(item.clone()).or_insert(0);
            let delay = Backoff::new(BACKOFF_MIN, BACKOFF_MAX).delay(*failures);
            *failures = (*failures + 1).min(31);
            delay
        };
        self.add_after(item, delay);
    }
    /// Clears the item's backoff.
    pub fn forget(&self, item: &T) {
        self.inner.state.lock().failures.remove(item);
    }
    /// How often the item was added rate-limited since it was last forgotten.
    pub fn failures(&self, item: &T) -> u32 {
        self.inner.state.lock().failures.get(item).copied().unwrap_or(0)
    }
    /// Items that wait for a worker, delayed ones not counted.
    pub fn len(&self) -> usize {
        self.inner.state.lock().len()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Lets what is added from now on overtake the items that wait, except the urgent ones. A controller that starts has
    /// every object in its queue, and nearly all of them need nothing.
    ///
    /// Thousands of deferred items begin up to a second later. They would fill the processors, and an urgent change has
    /// to pass through several controllers and the scheduler.
    pub fn defer_waiting(&self, is_urgent: impl Fn(&T) -> bool) {
        let s = &mut *self.inner.state.lock();
        let deferred: VecDeque<T>;
        (s.queue, deferred) = s.queue.drain(..).partition(is_urgent);
        s.backlog.extend(deferred.iter().cloned());
        s.backlog_order.extend(deferred);
        let rests = u32::try_from(s.backlog.len() / BACKLOG_ITEMS_PER_FIRST_REST).unwrap_or(u32::MAX);
        s.backlog_due = Instant::now() + (BACKLOG_REST * rests).min(BACKLOG_FIRST_REST_MAX);
        s.defers = true;
    }

    /// For a queue that fills while another process does the work. [`WorkQueue::resume`] ends that time.
    pub fn stand_by(&self) {
        self.inner.state.lock().is_standing_by = true;
    }

    /// Puts the items first that were added last, because the other process may not have finished them. After a
    /// [`WorkQueue::defer_waiting`], those that are not `recent` are deferred too.
    pub fn resume(&self, recent: Duration) {
        let (s, now) = (&mut *self.inner.state.lock(), Instant::now());
        let age = |item: &T| s.dirty.get(item).map(|added| now.saturating_duration_since(*added));
        s.queue.make_contiguous().sort_by_cached_key(age);
        while let Some(item) = s.queue.pop_back_if(|item| s.defers && age(item) > Some(recent)) {
            s.backlog.insert(item.clone());
            s.backlog_order.push_front(item);
        }
        s.dirty.values_mut().for_each(|added| *added = now);
        s.is_standing_by = false;
    }
    /// Waits for the next item; `None` after `shut_down`. The caller must call `done`.
    pub async fn get(&self) -> Option<T> {
        loop {
            let next = {
                let mut s = self.inner.state.lock();
                if s.shut_down {
                    // The next waiter must see it too.
                    self.inner.wake.notify_one();
                    return None;
                }
                let now = Instant::now();
                let next = s.promote(now);
                if let Some(item) = s.pop(now) {
                    if let (Some(added), Some(metrics)) = (s.dirty.remove(&item), &s.metrics) {
                        metrics.waited.observe_seconds(now.saturating_duration_since(added));
                    }
                    s.processing.insert(item.clone(), now);
                    if s.len() > 0 || next.is_some() {
                        self.inner.wake.notify_one();
                    }
                    return Some(item);
                }
                next.into_iter()
                    .chain((!s.backlog.is_empty()).then_some(s.backlog_due))
                    .min()
            };
            match next {
                None => self.inner.wake.notified().await,
                Some(at) => {
                    let _ = tokio::time::timeout_at(at, self.inner.wake.notified()).await;
                }
            }
        }
    }
    pub fn done(&self, item: &T) {
        let mut s = self.inner.state.lock();
        if let (Some(began), Some(metrics)) = (s.processing.remove(item), &s.metrics) {
            metrics.worked.observe_seconds(began.elapsed());
        }
        if s.dirty.contains_key(item) {
            s.queue.push_back(item.clone());
            self.inner.wake.notify_one();
        }
    }
    /// Wakes every worker with `None`. What still waits is dropped: work is level-triggered and comes
    /// again with the next start.
    pub fn shut_down(&self) {
        let mut s = self.inner.state.lock();
        s.shut_down = true;
        s.queue.clear();
        s.backlog.clear();
        s.dirty.clear();
        s.delayed.clear();
        s.due.clear();
        drop(s);
        self.inner.wake.notify_waiters();
        self.inner.wake.notify_one();
    }
    /// Runs `workers` tasks that call `reconcile` until shut down: an `Err` is logged and retried with
    /// backoff; `Ok(Some(d))` runs again after `d`. A panic counts as an error. Dropping the future
    /// aborts the workers.
    pub async fn run<F, Fut, E>(&self, workers: usize, reconcile: F)
    where
        F: Fn(T) -> Fut + Send + Sync + Clone + 'static,
        Fut: std::future::Future<Output = Result<Option<Duration>, E>> + Send + 'static,
        E: std::fmt::Display + Send + 'static,
    {
        // The callers' types end here: what follows is compiled for each type of item, and not for each caller.
        let reconcile = Arc::new(move |item| -> BoxFuture<'static, Outcome> {
            let attempt = reconcile(item);
            Box::pin(async move { attempt.await.map_err(|e| e.to_string()) })
        });
        self.run_boxed(workers, reconcile).await;
    }

    #[inline(never)]
    fn run_boxed(&self, workers: usize, reconcile: Reconcile<T>) -> BoxFuture<'static, ()> {
        let mut tasks = tokio::task::JoinSet::new();
        for _ in 0..workers.max(1) {
            let (queue, reconcile) = (self.clone(), reconcile.clone());
            tasks.spawn(async move {
                while let Some(item) = queue.get().await {
                    let (call, copy) = (reconcile.clone(), item.clone());
                    let attempt = AssertUnwindSafe(async move { call(copy).await });
                    let span = reconcile_span(queue.inner.name, &item);
                    let outcome = span.scope(attempt.catch_unwind()).await;
                    span.end(outcome.as_ref().ok().and_then(|outcome| outcome.as_ref().err()));
                    queue.settle(item, outcome);
                    // A reconcile that has nothing to write never waits.
                    if queue.inner.state.lock().backlog.is_empty() {
                        tokio::task::coop::consume_budget().await;
                    } else {
                        let began = Instant::now();
                        tokio::task::yield_now().await;
                        if began.elapsed() > BUSY_PASS {
                            queue.inner.state.lock().backlog_due = Instant::now() + BACKLOG_REST;
                        }
                    }
                }
            });
        }
        Box::pin(async move { while tasks.join_next().await.is_some() {} })
    }

    fn settle(&self, item: T, outcome: std::thread::Result<Outcome>) {
        match outcome {
            Ok(Ok(again)) => {
                self.forget(&item);
                if let Some(delay) = again {
                    self.add_after(item.clone(), delay);
                }
            }
            Ok(Err(e)) => {
                let failures = self.failures(&item);
                tracing::warn!(queue = self.inner.name, failures, error = %e, "reconcile failed; it will be retried");
                self.add_rate_limited(item.clone());
            }
            Err(_) => {
                tracing::error!(queue = self.inner.name, "reconcile panicked; it will be retried");
                self.add_rate_limited(item.clone());
            }
        }
        self.done(&item);
    }
}

/// The queues of workloads have the name of their kind, and keys as items.
fn reconcile_span(queue: &str, item: &dyn std::any::Any) -> keelson_trace::Span {
    let key = item.downcast_ref::<String>().map_or("", String::as_str);
    let cause = keelson_trace::causes::find(|| format!("{queue}/{key}"));
    keelson_trace::Span::following("kube-controller-manager", format_args!("sync {queue}"), cause).with("key", key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    /// Whether an item is there now.
    fn ready(q: &WorkQueue<&'static str>) -> Option<&'static str> {
        q.get().now_or_never().flatten()
    }

    #[tokio::test(start_paused = true)]
    async fn deduplicates_and_never_hands_out_twice() {
        let q = WorkQueue::new("t");
        q.add("a");
        q.add("b");
        q.add("a");
        assert_eq!(ready(&q), Some("a"));
        q.add("a");
        q.add("a");
        assert_eq!(ready(&q), Some("b"));
        assert_eq!(ready(&q), None, "a is being processed");
        q.done(&"a");
        assert_eq!(ready(&q), Some("a"));
        q.done(&"a");
        q.done(&"b");
        assert_eq!(ready(&q), None);
    }

    #[tokio::test(start_paused = true)]
    async fn delays_keep_the_earliest() {
        let q = WorkQueue::new("t");
        let start = Instant::now();
        q.add_after("late", Duration::from_secs(60));
        q.add_after("a", Duration::from_secs(10));
        q.add_after("a", Duration::from_secs(30));
        q.add_after("a", Duration::from_secs(5));
        assert_eq!(q.get().await, Some("a"));
        assert_eq!(start.elapsed().as_secs(), 5);
        q.done(&"a");
        assert_eq!(q.get().await, Some("late"));
        assert_eq!(start.elapsed().as_secs(), 60);
        assert_eq!(ready(&q), None, "the later delays of `a` are gone");
    }

    #[tokio::test(start_paused = true)]
    async fn an_ended_delay_keeps_nothing_of_its_item() {
        let queue = WorkQueue::new("test");
        let item = Arc::new("deleted");
        queue.add_after(Arc::new("other"), Duration::from_secs(60));
        queue.add_after(item.clone(), Duration::from_secs(7200));
        queue.add_after(item.clone(), Duration::from_secs(3600));
        queue.end_delay(Arc::new("never delayed"));
        queue.end_delay(item.clone());
        assert_eq!(queue.get().now_or_never().flatten(), Some(item.clone()));
        queue.done(&item);
        assert_eq!(Arc::strong_count(&item), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_worker_hears_of_an_earlier_delay() {
        let q = WorkQueue::new("t");
        q.add_after("late", Duration::from_secs(60));
        let waiter = tokio::spawn({
            let q = q.clone();
            async move { q.get().await }
        });
        tokio::task::yield_now().await;
        q.add_after("soon", Duration::from_secs(1));
        assert_eq!(waiter.await.unwrap(), Some("soon"));
    }

    #[tokio::test(start_paused = true)]
    async fn backoff_doubles_until_forgotten() {
        let q = WorkQueue::new("t");
        for want in [5u64, 10, 20, 40] {
            let start = Instant::now();
            q.add_rate_limited("a");
            assert_eq!(q.get().await, Some("a"));
            assert_eq!(start.elapsed().as_millis() as u64, want);
            q.done(&"a");
        }
        for _ in 0..60 {
            q.add_rate_limited("b");
        }
        let start = Instant::now();
        assert_eq!(q.get().await, Some("b"));
        assert_eq!(start.elapsed().as_millis(), 5, "the earliest of the delays counts");
        q.done(&"b");
        q.add_rate_limited("b");
        assert_eq!(q.get().await, Some("b"));
        assert_eq!(start.elapsed().as_secs(), 1000, "never more than the longest");
        q.forget(&"a");
        assert_eq!(q.failures(&"a"), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn run_retries_errors_and_panics_and_stops() {
        let q: WorkQueue<u32> = WorkQueue::new("t");
        let calls = Arc::new(AtomicU32::new(0));
        q.add(7);
        let (queue, seen) = (q.clone(), calls.clone());
        q.run(3, move |_| {
            let (queue, n) = (queue.clone(), seen.fetch_add(1, Ordering::SeqCst));
            async move {
                match n {
                    0 => Err("no".to_owned()),
                    1 => panic!("boom"),
                    2 => Ok(Some(Duration::from_secs(3))),
                    _ => {
                        queue.shut_down();
                        Ok(None)
                    }
                }
            }
        })
        .await;
        assert_eq!(calls.load(Ordering::SeqCst), 4);
        assert_eq!(q.get().await, None);
        q.add(1);
        assert_eq!(q.len(), 0);
    }

    #[tokio::test]
    async fn new_and_urgent_items_take_turns_with_deferred_ones() {
        let (queue, mut order) = (WorkQueue::new("test"), Vec::new());
        (0..7).for_each(|item| queue.add(item));
        queue.defer_waiting(|item| *item == 6);
        [9, 4, 4].into_iter().for_each(|item| queue.add(item));
        while !queue.is_empty() {
            order.extend(queue.get().await);
        }
        assert_eq!(order, [0, 6, 1, 9, 2, 4, 3, 5]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_long_backlog_lets_the_urgent_items_begin_alone() {
        for (item_count, rest_milliseconds) in [(999, 0), (3500, 300), (50_000, 1000)] {
            let queue = WorkQueue::new("test");
            (0..item_count).for_each(|item| queue.add(item));
            let deferred_at = Instant::now();
            queue.defer_waiting(|item| *item == 7);
            queue.add(8);
            let mut times = HashMap::new();
            while !queue.is_empty() {
                times.insert(queue.get().await.unwrap(), deferred_at.elapsed().as_millis());
            }
            assert_eq!(times.len(), item_count);
            assert_eq!([times[&7], times[&8], times[&0]], [0, 0, rest_milliseconds]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_standby_the_last_changes_come_first() {
        let queue = WorkQueue::new("t");
        queue.add("listed");
        queue.defer_waiting(|_| false);
        queue.stand_by();
        for item in ["rolling", "older", "old", "rolling"] {
            tokio::time::advance(Duration::from_secs(60)).await;
            queue.add(item);
        }
        queue.resume(Duration::from_secs(30));
        queue.add("new");
        // The backlog has every second turn.
        for expected in ["old", "rolling", "older", "new", "listed"] {
            assert_eq!(queue.get().await, Some(expected));
        }
    }
}
