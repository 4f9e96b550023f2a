//! Detects busy tenants: those whose light requests are so numerous that they fill the shared threads.
//!
//! The runtime runs ready tasks in order, so each step of another tenant's request would wait for all of those requests.
//! A busy tenant's requests take turns instead. Turns make the datastore's batches smaller, so they are not used while no
//! other tenant waits and a new request would not wait long. The check runs at every poll, so it takes no lock: tenants
//! share a fixed number of slots, by the hash of their names.
use super::lanes::micros;
use keelson_api_common::limits::{SHORT_POLL_MAX, UNPACED_BACKLOG_MAX, UNPACED_TIME_DIVISOR};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

const SLOTS: usize = 256;
/// The number of polls of the shortest counted length that a tenant may have in a burst.
const BURST_POLLS: u32 = 40;
/// A tenant stays busy for at most this long after its last counted poll.
const BUSY_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) struct BusyTenants {
    /// The time at which the polls of a slot's tenants are paid for, in microseconds since `epoch`.
    paid_at: [AtomicU64; SLOTS],
    /// The mean length of a slot's recent counted polls, in microseconds.
    poll_length: [AtomicU64; SLOTS],
    /// The sum of the weights of all light requests in progress.
    backlog: AtomicU64,
    /// The time from which the backlog may be missing new requests, in microseconds since `epoch`.
    backlog_stale_at: AtomicU64,
    hasher: RandomState,
    epoch: Instant,
}

/// A light request in progress, with its weight.
pub(super) struct InProgress<'a>(&'a AtomicU64, u64);

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// A tenant's index in [`BusyTenants`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot(usize);

impl BusyTenants {
    pub fn new() -> BusyTenants {
        BusyTenants {
            paid_at: [const { AtomicU64::new(0) }; SLOTS],
            poll_length: [const { AtomicU64::new(0) }; SLOTS],
            backlog: AtomicU64::new(0),
            backlog_stale_at: AtomicU64::new(0),
            hasher: RandomState::new(),
            epoch: Instant::now(),
        }
    }

    pub fn slot(&self, tenant: &str) -> Slot {
        Slot(self.hasher.hash_one(tenant) as usize % SLOTS)
    }

    fn micros(&self, at: Instant) -> u64 {
        micros(at - self.epoch)
    }

    /// Counts a poll that ends now.
    pub fn charge(&self, slot: Slot, took: Duration) {
        if took > SHORT_POLL_MAX {
            let now = Instant::now();
            let price = micros(took * UNPACED_TIME_DIVISOR);
            let began = self.micros(now - took);
            let latest = self.micros(now + BUSY_TIME_MAX);
            let later = |paid_at: u64| (paid_at.max(began) + price).min(latest);
            self.paid_at[slot.0].update(Ordering::Relaxed, Ordering::Relaxed, later);
            let mean = |mean: u64| (mean * 7 + micros(took)) / 8;
            self.poll_length[slot.0].update(Ordering::Relaxed, Ordering::Relaxed, mean);
        }
    }

    /// Adds a request to the backlog.
    ///
    /// A busy tenant's request weighs as much as one of its polls. Any other request puts the backlog over its limit.
    pub fn begin(&self, slot: Slot) -> InProgress<'_> {
        let weight = if self.is_busy(slot) {
            self.poll_length[slot.0].load(Ordering::Relaxed)
        } else {
            micros(UNPACED_BACKLOG_MAX) + 1
        };
        self.backlog.fetch_add(weight, Ordering::Relaxed);
        InProgress(&self.backlog, weight)
    }

    /// Yields occasionally, so that the requests of other tenants can join the backlog.
    ///
    /// The backlog lacks the requests that the runtime has not polled yet. So now and then a busy tenant's new requests
    /// yield, until the first of them resumes. Yielding every time would cost a fifth of the tenant's rate.
    pub async fn let_others_begin(&self, slot: Slot) {
        if self.is_busy(slot) && self.micros(Instant::now()) >= self.backlog_stale_at.load(Ordering::Relaxed) {
            tokio::task::yield_now().await;
            let stale_at = self.micros(Instant::now() + UNPACED_BACKLOG_MAX);
            self.backlog_stale_at.store(stale_at, Ordering::Relaxed);
        }
    }

    pub fn takes_turns(&self, slot: Slot) -> bool {
        self.is_busy(slot) && self.backlog.load(Ordering::Relaxed) > micros(UNPACED_BACKLOG_MAX)
    }

    fn is_busy(&self, slot: Slot) -> bool {
        let paid_at = self.paid_at[slot.0].load(Ordering::Relaxed);
        paid_at > 0 && paid_at > self.micros(Instant::now() + SHORT_POLL_MAX * BURST_POLLS)
    }
}

#[test]
fn a_busy_tenant_takes_turns_only_beside_another_or_with_a_long_backlog() {
    let mut busy = BusyTenants::new();
    let flooder = Slot(0);
    let other = Slot(1);
    busy.epoch -= BUSY_TIME_MAX;
    (0..5000).for_each(|_| busy.charge(flooder, UNPACED_BACKLOG_MAX / 50));
    let mut requests: Vec<_> = (0..40).map(|_| busy.begin(flooder)).collect();
    assert!(!busy.takes_turns(flooder));
    requests.push(busy.begin(other));
    assert!(busy.takes_turns(flooder) && !busy.takes_turns(other));
    requests.pop();
    assert!(!busy.takes_turns(flooder));
    requests.extend((0..20).map(|_| busy.begin(flooder)));
    assert!(busy.takes_turns(flooder));
}
