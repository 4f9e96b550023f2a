//! The threads and memory that each tenant may use for heavy requests, and that all tenants may use together.
//!
//! A request acquires its tenant's share before the common share. So one tenant has only a few places in the common queues,
//! and the tenants take turns.
//!
//! A long poll puts its tenant in debt, which passing time pays off. A tenant with too much debt is slow, and all its
//! requests are heavy.
use super::RequestLimits;
use super::busy::BusyTenants;
use super::unsent::UnsentBytes;
use super::writes::WriteBudget;
use crate::flow_control::pacing::Pacer;
use keelson_api_common::limits::{
    LIGHT_POLL_MAX, SHARED_TIME_DIVISOR, SLOW_TIME_MAX, TENANT_BYTES_MAX, TENANT_THREADS_MAX, TENANT_TREE_BYTES_MAX,
    TENANTS_AT_ONCE,
};
use keelson_machinery::status::ApiError;
use keelson_metrics::{Counter, Gauge, Registry};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The number of long polls that a tenant may have in a burst before it counts as slow.
const BURST_POLLS: u32 = 10;

/// The threads and memory of one tenant, or of all tenants together.
pub(super) struct Share {
    threads: Arc<Semaphore>,
    /// The room for trees, with one permit for each byte. A request waits for room before it decodes anything.
    pub room: Arc<Semaphore>,
    pub tree_bytes_max: usize,
    /// The actual bytes of trees. An object can grow beyond the room that its request has waited for.
    pub tree_bytes: AtomicUsize,
    pub bytes_max: usize,
    pub bytes: AtomicUsize,
}

impl Share {
    fn new(threads: usize, tenants: usize) -> Share {
        Share {
            threads: Arc::new(Semaphore::new(threads * tenants)),
            room: Arc::new(Semaphore::new(TENANT_TREE_BYTES_MAX * tenants)),
            tree_bytes_max: TENANT_TREE_BYTES_MAX * tenants,
            tree_bytes: AtomicUsize::new(0),
            bytes_max: TENANT_BYTES_MAX * tenants,
            bytes: AtomicUsize::new(0),
        }
    }
}

/// The state of one tenant.
pub(super) struct Lane {
    pub share: Share,
    /// The number of its heavy requests.
    pub requests: Gauge,
    pub writes: WriteBudget,
    pub unsent: UnsentBytes,
    /// The time at which its long polls are paid for, in microseconds since [`Lanes::epoch`].
    paid_at: AtomicU64,
}

pub(super) struct Metrics {
    pub requests: Arc<Counter>,
    pub ended: Arc<Counter>,
    pub steps: Arc<Counter>,
    pub threads: Arc<Gauge>,
}

/// The heavy requests of one server.
pub struct Lanes {
    pub(super) common: Share,
    pub(super) metrics: Metrics,
    pub(super) busy: BusyTenants,
    /// Gives turns to the light requests of busy tenants.
    pub(super) pacer: Pacer,
    tenant_threads: usize,
    tenants: Mutex<HashMap<String, Arc<Lane>>>,
    epoch: Instant,
    /// The latest `paid_at` of any tenant, or 0 once that has passed. It spares most requests the map of tenants.
    all_paid_at: AtomicU64,
}

pub(super) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

impl Lanes {
    /// Creates the lanes, and registers their metrics.
    pub fn new(registry: &Registry) -> Arc<Lanes> {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let tenant_threads = (processors / 2).clamp(1, TENANT_THREADS_MAX);
        let counter = |name, help| registry.counters(name, help, &[]).with(&[]);
        let threads = registry.gauges(
            "keelson_apiserver_heavy_threads",
            "Threads that compute for heavy requests.",
            &[],
        );
        Arc::new(Lanes {
            common: Share::new(tenant_threads, TENANTS_AT_ONCE),
            metrics: Metrics {
                requests: counter(
                    "keelson_apiserver_heavy_requests_total",
                    "Requests that left the shared threads.",
                ),
                ended: counter(
                    "keelson_apiserver_interrupted_requests_total",
                    "Computations that were ended by a timeout or because their client had gone.",
                ),
                steps: counter(
                    "keelson_apiserver_work_steps_total",
                    "Steps of validation, patching and matching.",
                ),
                threads: threads.with(&[]),
            },
            busy: BusyTenants::new(),
            pacer: Pacer::start(),
            tenant_threads,
            tenants: Mutex::default(),
            epoch: Instant::now(),
            all_paid_at: AtomicU64::new(0),
        })
    }

    fn now(&self) -> u64 {
        micros(self.epoch.elapsed())
    }

    pub(super) fn lane(&self, limits: &RequestLimits) -> Arc<Lane> {
        let mut tenants = self.tenants.lock();
        if let Some(lane) = tenants.get(&limits.tenant) {
            return lane.clone();
        }
        // Idle lanes are removed before the map would grow.
        if tenants.len() == tenants.capacity() {
            let now = self.now();
            tenants.retain(|_, lane| {
                Arc::strong_count(lane) > 1 || lane.paid_at.load(Ordering::Relaxed) > now || !lane.writes.is_paid()
            });
        }
        let lane = Arc::new(Lane {
            share: Share::new(self.tenant_threads * if limits.is_exempt { 2 } else { 1 }, 1),
            requests: Gauge::default(),
            writes: WriteBudget::default(),
            unsent: UnsentBytes::default(),
            paid_at: AtomicU64::new(0),
        });
        tenants.insert(limits.tenant.clone(), lane.clone());
        lane
    }

    /// Counts a long poll against a tenant.
    pub(super) fn charge(&self, lane: &Lane, spent: Duration) {
        let now = self.now();
        let price = micros(spent * SHARED_TIME_DIVISOR);
        let later = |paid_at: u64| (paid_at.max(now) + price).min(now + micros(SLOW_TIME_MAX));
        let before = lane.paid_at.update(Ordering::Relaxed, Ordering::Relaxed, later);
        self.all_paid_at.fetch_max(later(before), Ordering::Relaxed);
    }

    /// Returns the latest `paid_at` with which a tenant does not count as slow.
    fn allowed(&self) -> u64 {
        self.now() + micros(LIGHT_POLL_MAX * BURST_POLLS * SHARED_TIME_DIVISOR)
    }

    /// Makes a tenant slow, at least until its current poll is charged again.
    pub(super) fn make_slow(&self, lane: &Lane) {
        let paid_at = self.allowed() + micros(LIGHT_POLL_MAX * SHARED_TIME_DIVISOR);
        lane.paid_at.fetch_max(paid_at, Ordering::Relaxed);
        self.all_paid_at.fetch_max(paid_at, Ordering::Relaxed);
    }

    /// Returns whether a tenant has used more than its part of the shared threads.
    pub(super) fn is_slow(&self, tenant: &str) -> bool {
        let all_paid_at = self.all_paid_at.load(Ordering::Relaxed);
        if all_paid_at == 0 {
            return false;
        }
        let allowed = self.allowed();
        if all_paid_at <= allowed {
            let _ = self
                .all_paid_at
                .compare_exchange(all_paid_at, 0, Ordering::Relaxed, Ordering::Relaxed);
            return false;
        }
        let tenants = self.tenants.lock();
        tenants
            .get(tenant)
            .is_some_and(|lane| lane.paid_at.load(Ordering::Relaxed) > allowed)
    }

    /// Returns the shares that a request uses, starting with its tenant's.
    pub(super) fn shares<'a>(&'a self, lane: &'a Lane, is_exempt: bool) -> Vec<&'a Share> {
        if is_exempt {
            vec![&lane.share]
        } else {
            vec![&lane.share, &self.common]
        }
    }

    /// Waits for a thread, for one poll.
    pub(super) async fn turn(&self, lane: &Lane, is_exempt: bool) -> Result<Vec<OwnedSemaphorePermit>, ApiError> {
        let mut permits = Vec::new();
        for share in self.shares(lane, is_exempt) {
            permits.push(
                share
                    .threads
                    .clone()
                    .acquire_owned()
                    .await
                    .map_err(ApiError::internal)?,
            );
        }
        Ok(permits)
    }
}
