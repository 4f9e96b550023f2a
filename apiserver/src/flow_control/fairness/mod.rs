//! API priority and fairness: which request runs next when the server is full.
//!
//! A FlowSchema (`rules`, `config`) assigns a request to a flow and to a priority level. The level has seats and
//! queues (`level`, `queues`), and borrows the seats of idle levels (`borrowing`). A request that finds free seats takes
//! one lock when it starts and one when it ends. No timer runs unless some level is short of seats.

mod borrowing;
mod config;
mod controller;
mod debug;
pub mod estimate;
mod level;
mod metrics;
mod queues;
mod rules;

pub use config::Schema;
pub use controller::Controller;
pub use level::Seats;

use arc_swap::ArcSwap;
use config::Config;
use keelson_api_common::{RequestInfo, UserInfo};
use keelson_machinery::status::ApiError;
use keelson_metrics::{Page, Registry};
use metrics::{Families, Series};
use queues::{Arrival, GREEDY_STALLED_AFTER};
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// How often the limits are adjusted while a level is short of seats.
const ADJUST_INTERVAL: Duration = Duration::from_millis(250);

/// The priority levels of one server.
pub struct Fairness {
    seats: usize,
    /// The longest time for which a request holds its seats. It matters for a client that does not read its response.
    hold_max: Duration,
    config: ArcSwap<Config>,
    families: Arc<Families>,
    shortage: Notify,
    is_congested: AtomicBool,
}

impl Fairness {
    /// Creates the levels of the default configuration.
    pub fn new(seats: usize, hold_max: Duration, metrics: &Registry) -> Fairness {
        Fairness {
            seats,
            hold_max,
            config: ArcSwap::from_pointee(Config::default().updated(seats, &[], &[])),
            families: Arc::new(Families::new(metrics)),
            shortage: Notify::new(),
            is_congested: AtomicBool::new(false),
        }
    }

    fn configure(&self, levels: &[Value], schemas: &[Value]) {
        self.config
            .store(Arc::new(self.config.load().updated(self.seats, levels, schemas)));
        self.families.keep_only(&self.config.load());
    }

    /// Returns whether some level wants more than its own seats.
    pub fn is_congested(&self) -> bool {
        self.is_congested.load(Ordering::Relaxed)
    }

    /// Returns the first schema that matches the request.
    pub fn classify(&self, user: &UserInfo, info: &RequestInfo) -> Result<Arc<Schema>, ApiError> {
        let schema = self.config.load().classify(user, info).cloned();
        schema.ok_or_else(|| ApiError::internal("no FlowSchema matches the request"))
    }

    /// Waits for seats, and returns them with the time spent in a queue. Fails with 429.
    pub async fn admit(
        &self,
        schema: &Arc<Schema>,
        user: &UserInfo,
        info: &Arc<RequestInfo>,
        seats: usize,
        wait_max: Duration,
    ) -> Result<(Seats, Duration), ApiError> {
        let series = schema.series.get_or_init(|| Series::new(&self.families, schema));
        let now = Instant::now();
        let admitted = match schema.level.arrive(schema, user, info, seats, now) {
            Arrival::Running(id) => Some((Seats::new(schema.clone(), id), Duration::ZERO)),
            Arrival::Queued(id) => {
                self.shortage.notify_one();
                let seats = Seats::new(schema.clone(), id).granted(wait_max).await;
                seats.map(|seats| (seats, now.elapsed()))
            }
            Arrival::Rejected(reason) => {
                self.shortage.notify_one();
                series.rejected(schema, reason, Duration::ZERO);
                None
            }
        };
        admitted
            .inspect(|(_, waited)| series.dispatched(*waited))
            .ok_or_else(|| {
                let seconds = schema.level.retry_after(Instant::now());
                ApiError::too_many_requests("Too many requests, please try again later.", seconds)
            })
    }

    /// Lends seats and finds stalled requests whenever a level is short of seats. Never returns.
    pub async fn balance(self: Arc<Self>) {
        loop {
            if !self.is_congested() {
                self.shortage.notified().await;
            }
            self.adjust(Instant::now());
            let next_adjustment = tokio::time::Instant::now() + ADJUST_INTERVAL;
            while tokio::time::Instant::now() < next_adjustment {
                self.inspect_greedy(Instant::now());
                tokio::time::sleep(GREEDY_STALLED_AFTER).await;
            }
        }
    }

    fn inspect_greedy(&self, now: Instant) {
        for level in self.config.load().levels.values() {
            let mut state = level.state.lock();
            state.set.inspect_greedy(now);
            state.dispatch(now);
        }
    }

    fn adjust(&self, now: Instant) {
        let config = self.config.load();
        // Nothing else holds the locks of two levels at once.
        let mut states: Vec<_> = config.levels.values().map(|level| level.state.lock()).collect();
        let demands: Vec<_> = states
            .iter_mut()
            .map(|state| (state.allowance, state.set.take_peak_demand()))
            .collect();
        for (mut state, limit) in states.into_iter().zip(borrowing::limits(&demands)) {
            state.set.limit = limit;
            state.set.inspect(now, self.hold_max);
            state.dispatch(now);
        }
        let is_congested = demands
            .iter()
            .any(|(level, demand)| !level.is_exempt && *demand > level.nominal);
        self.is_congested.store(is_congested, Ordering::Relaxed);
    }

    /// Adds the gauges to a page of metrics.
    pub fn write_gauges(&self, page: &mut Page) {
        metrics::write_gauges(&self.config.load(), page);
    }

    /// Returns the debug page at the request's path, if there is one.
    pub fn debug_page(&self, info: &RequestInfo) -> Option<String> {
        debug::page(&self.config.load(), info)
    }
}
