//! Tenants whose light requests are so many that they fill the shared threads.
//!
//! The runtime runs whatever is ready in order, so each step of another tenant's request would wait for all of them. They
//! take turns instead. This is asked at every poll, so it takes no lock: tenants share slots by their hash.
use keelson_api_common::limits::{SHORT_POLL_MAX, UNPACED_TIME_DIVISOR};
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
    hasher: RandomState,
    epoch: Instant,
}

/// A tenant's place in [`Busy`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot(usize);

impl Busy {
    pub fn new() -> Busy {
        Busy {
            paid_at: [const { AtomicU64::new(0) }; SLOTS],
            hasher: RandomState::new(),
            epoch: Instant::now(),
        }
    }

    pub fn slot(&self, tenant: &str) -> Slot {
        Slot(self.hasher.hash_one(tenant) as usize % SLOTS)
    }

    fn micros(&self, at: Instant) -> u64 {
        super::lanes::micros(at - self.epoch)
    }

    /// Counts a poll that ends now.
    pub fn charge(&self, slot: Slot, took: Duration) {
        if took > SHORT_POLL_MAX {
            let (now, price) = (Instant::now(), super::lanes::micros(took * UNPACED_TIME_DIVISOR));
            let (began, latest) = (self.micros(now - took), self.micros(now + BUSY_TIME_MAX));
            let later = |paid_at: u64| (paid_at.max(began) + price).min(latest);
            self.paid_at[slot.0].update(Ordering::Relaxed, Ordering::Relaxed, later);
        }
    }

    pub fn is_busy(&self, slot: Slot) -> bool {
        let paid_at = self.paid_at[slot.0].load(Ordering::Relaxed);
        paid_at > 0 && paid_at > self.micros(Instant::now() + SHORT_POLL_MAX * BURST_POLLS)
    }
}
