//! Tenants whose light requests are so many that they fill the shared threads.
//!
//! The runtime runs whatever is ready in order, so each step of another tenant's request would wait for all of them. They
//! take turns instead. Turns shrink the datastore's batches, so there are none while nobody else waits and a newcomer
//! would not wait long. This is asked at every poll, so it takes no lock: tenants share slots by their hash.
use super::lanes::micros;
use keelson_api_common::limits::{SHORT_POLL_MAX, UNPACED_BACKLOG_MAX, UNPACED_TIME_DIVISOR};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

const SLOTS: usize = 256;
/// Polls of the shortest counted length that a tenant may have at once.
const BURST_POLLS: u32 = 40;
/// A tenant stays busy for at most this long after its last counted poll.
const BUSY_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) struct Busy {
    /// When the polls of a slot's tenants are paid for, in microseconds since `epoch`.
    paid_at: [AtomicU64; SLOTS],
    /// The mean length of a slot's recent counted polls, in microseconds.
    poll_length: [AtomicU64; SLOTS],
    /// The sum of the weights of all light requests in progress.
    backlog: AtomicU64,
    /// When the backlog may next be too small, in microseconds since `epoch`.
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

/// A tenant's place in [`Busy`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot(usize);

impl Busy {
    pub fn new() -> Busy {
        Busy {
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
            let (now, price) = (Instant::now(), micros(took * UNPACED_TIME_DIVISOR));
            let (began, latest) = (self.micros(now - took), self.micros(now + BUSY_TIME_MAX));
            let later = |paid_at: u64| (paid_at.max(began) + price).min(latest);
            self.paid_at[slot.0].update(Ordering::Relaxed, Ordering::Relaxed, later);
            let mean = |mean: u64| (mean * 7 + micros(took)) / 8;
            self.poll_length[slot.0].update(Ordering::Relaxed, Ordering::Relaxed, mean);
        }
    }

    /// Adds a request to the backlog. A busy tenant's weighs one of its polls; any other alone is over the limit.
    pub fn begin(&self, slot: Slot) -> InProgress<'_> {
        let weight = match self.is_busy(slot) {
            true => self.poll_length[slot.0].load(Ordering::Relaxed),
            false => micros(UNPACED_BACKLOG_MAX) + 1,
        };
        self.backlog.fetch_add(weight, Ordering::Relaxed);
        InProgress(&self.backlog, weight)
    }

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
    let (mut busy, flooder, other) = (Busy::new(), Slot(0), Slot(1));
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
