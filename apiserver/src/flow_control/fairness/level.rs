//! A priority level at run time: its queue set behind a lock, and the tasks that wait in it.

use super::borrowing::Allowance;
use super::config::Schema;
use super::queues::{Arrival, Flow, Overflow, QueueSet};
use crate::flow_control::heavy;
use keelson_api_common::{RequestInfo, UserInfo};
use parking_lot::Mutex;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

/// The largest part of a level that one request may take.
const REQUEST_PERCENT_MAX: usize = 15;
const RETRY_AFTER_SECONDS_MAX: u32 = 32;

/// What the debug pages show of a request, and the task to wake when it may start.
pub struct Detail {
    pub schema: Arc<Schema>,
    pub info: Arc<RequestInfo>,
    pub user: String,
    waker: Option<Waker>,
}

/// The counts of requests since the level was created.
#[derive(Default)]
pub struct Totals {
    pub dispatched: usize,
    pub rejected: usize,
    pub timed_out: usize,
    pub cancelled: usize,
}

pub struct State {
    pub set: QueueSet<Detail>,
    pub allowance: Allowance,
    pub totals: Totals,
    request_seats_max: usize,
    /// The present value of `Retry-After`, and when it was set.
    retry_after: Option<(u32, Instant)>,
}

impl State {
    /// Starts all waiting requests whose seats are free.
    pub fn dispatch(&mut self, now: Instant) {
        while let Some(detail) = self.set.dispatch(now) {
            self.totals.dispatched += 1;
            if let Some(waker) = detail.waker.take() {
                waker.wake();
            }
        }
    }
}

pub struct Level {
    pub name: String,
    pub state: Mutex<State>,
}

impl Level {
    pub fn new(name: &str) -> Level {
        let state = State {
            set: QueueSet::new(Overflow::Reject, 0),
            allowance: Allowance::default(),
            totals: Totals::default(),
            request_seats_max: 1,
            retry_after: None,
        };
        Level {
            name: name.to_owned(),
            state: Mutex::new(state),
        }
    }

    pub fn configure(&self, overflow: Overflow, allowance: Allowance) {
        let mut state = self.state.lock();
        if state.allowance != allowance {
            state.allowance = allowance;
            state.set.limit = allowance.nominal;
        }
        state.set.overflow = overflow;
        let part = allowance.nominal.saturating_mul(REQUEST_PERCENT_MAX).div_ceil(100);
        state.request_seats_max = match overflow {
            Overflow::Queue { hand, .. } => part.min(allowance.nominal / hand),
            Overflow::Reject => part,
            Overflow::Run => usize::MAX,
        };
        state.dispatch(Instant::now());
    }

    pub fn arrive(
        &self,
        schema: &Arc<Schema>,
        user: &UserInfo,
        info: &Arc<RequestInfo>,
        seats: usize,
        now: Instant,
    ) -> Arrival {
        let hash = |name: &str, node: Option<&str>| {
            let mut hasher = DefaultHasher::new();
            (&schema.name, name, node).hash(&mut hasher);
            hasher.finish()
        };
        let distinguisher = schema.distinguisher(&user.name, info);
        let group = heavy::tenant(distinguisher);
        let node = user.impersonating_node.as_deref();
        let flow = Flow {
            id: hash(distinguisher, node),
            group: hash(group, None),
            tenant: hash(group, node),
        };
        let detail = Detail {
            schema: schema.clone(),
            info: info.clone(),
            user: user.name.clone(),
            waker: None,
        };
        let mut state = self.state.lock();
        let seats = seats.min(state.request_seats_max).max(1);
        let arrival = state.set.arrive(flow, seats, now, detail);
        match arrival {
            Arrival::Running(_) => state.totals.dispatched += 1,
            Arrival::Queued(_) => state.dispatch(now),
            Arrival::Rejected(_) => state.totals.rejected += 1,
        }
        arrival
    }

    /// Returns the seconds that a rejected client should wait. They double as long as waiting has not helped.
    pub fn retry_after(&self, now: Instant) -> u32 {
        let mut state = self.state.lock();
        let (seconds, since) = state.retry_after.unwrap_or((1, now));
        let next = match now.duration_since(since).as_secs() / u64::from(seconds) {
            0..2 => (seconds, since),
            2..4 => ((seconds * 2).min(RETRY_AFTER_SECONDS_MAX), now),
            _ => (1, now),
        };
        state.retry_after.insert(next).0
    }
}

/// A request's place in a queue, and then its seats. Dropping it frees either.
pub struct Seats {
    schema: Arc<Schema>,
    id: u64,
    has_timed_out: bool,
}

impl Seats {
    pub(super) fn new(schema: Arc<Schema>, id: u64) -> Seats {
        Seats {
            schema,
            id,
            has_timed_out: false,
        }
    }

    /// Waits until the request may start. Returns `None` after `wait_max`.
    pub(super) async fn granted(mut self, wait_max: Duration) -> Option<Seats> {
        let started = std::future::poll_fn(|cx| self.poll_started(cx));
        self.has_timed_out = tokio::time::timeout(wait_max, started).await.is_err();
        (!self.has_timed_out).then_some(self)
    }

    fn poll_started(&self, cx: &Context<'_>) -> Poll<()> {
        match self.schema.level.state.lock().set.requests.get_mut(&self.id) {
            Some(request) if request.started.is_none() => {
                request.detail.waker = Some(cx.waker().clone());
                Poll::Pending
            }
            _ => Poll::Ready(()),
        }
    }
}

impl Drop for Seats {
    fn drop(&mut self) {
        let now = Instant::now();
        let mut state = self.schema.level.state.lock();
        let Some(request) = state.set.remove(self.id, now) else {
            return;
        };
        state.dispatch(now);
        if request.started.is_none() {
            state.totals.rejected += 1;
            state.totals.timed_out += usize::from(self.has_timed_out);
            state.totals.cancelled += usize::from(!self.has_timed_out);
        }
        drop(state);
        let Some(series) = self.schema.series.get() else { return };
        match request.started {
            Some(started) => series.finished(&request.detail.info, now - started),
            None if self.has_timed_out => series.rejected(&self.schema, "time-out", now - request.arrived),
            None => series.rejected(&self.schema, "cancelled", now - request.arrived),
        }
    }
}
