//! Limits the rate at which a tenant stores large objects.
//!
//! Each write is also held by the datastore's buffers, the watch cache and the history, and all tenants' writes wait
//! for the same disk. None of that ends with the request, so only a rate bounds it.

use super::memory::current;
use keelson_api_common::limits::{LIGHT_BYTES_MAX, TENANT_WRITE_BYTES_PER_SECOND_MAX};
use parking_lot::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// How far a tenant may be ahead of its rate without waiting.
const BURST: Duration = Duration::from_secs(2);

/// What a tenant has stored lately.
#[derive(Default)]
pub(super) struct WriteBudget {
    /// The time at which its writes are paid for.
    paid_at: Mutex<Option<Instant>>,
}

impl WriteBudget {
    /// Counts bytes, and returns the time from which they may be stored.
    fn reserve(&self, bytes: usize, now: Instant) -> Instant {
        let price = Duration::from_secs_f64(bytes as f64 / TENANT_WRITE_BYTES_PER_SECOND_MAX as f64);
        let mut paid_at = self.paid_at.lock();
        let later = paid_at.map_or(now, |time| time.max(now)) + price;
        *paid_at = Some(later);
        now + later.duration_since(now).saturating_sub(BURST)
    }

    /// Returns whether all writes are paid for, so that forgetting them gains the tenant nothing.
    pub fn is_paid(&self) -> bool {
        self.paid_at.lock().is_none_or(|time| time <= Instant::now())
    }
}

/// Waits until the current request may store an object of this size, and returns whether it had to wait.
///
/// A request pays only for the largest size that it names. So it can wait early, while it holds only its body, and has
/// not yet read the object that it will replace.
pub async fn wait_to_store(bytes: usize) -> bool {
    let request = (bytes > LIGHT_BYTES_MAX).then(current).flatten();
    let Some(request) = request.filter(|request| !request.limits.is_exempt) else {
        return false;
    };
    let unpaid_bytes = bytes.saturating_sub(request.paid_write_bytes.load(Ordering::Relaxed));
    // An object is always somewhat larger than the body that it comes from.
    if unpaid_bytes <= LIGHT_BYTES_MAX {
        return false;
    }
    request.paid_write_bytes.store(bytes, Ordering::Relaxed);
    let now = Instant::now();
    let allowed_at = request.lane().writes.reserve(unpaid_bytes, now);
    if allowed_at > now {
        tokio::time::sleep_until(allowed_at).await;
    }
    allowed_at > now
}
