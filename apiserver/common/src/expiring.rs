//! A bounded cache for answers of other servers. Callers that miss at the same time share one call.
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::OnceCell;

const ENTRIES_MAX: usize = 8192;

struct Entry<V> {
    value: V,
    fetched: Instant,
    lifetime: Duration,
}

type Slot<V> = Arc<OnceCell<Entry<V>>>;

fn is_expired<V>(slot: &Slot<V>) -> bool {
    match slot.get() {
        Some(entry) => entry.fetched.elapsed() >= entry.lifetime,
        // All of its callers have left before the response came.
        None => Arc::strong_count(slot) == 1,
    }
}

/// Keys are kept as digests: they may be long, or secret.
pub struct Cache<V>(Mutex<HashMap<[u8; 32], Slot<V>>>);

impl<V> Default for Cache<V> {
    fn default() -> Self {
        Cache(Mutex::default())
    }
}

impl<V: Clone> Cache<V> {
    /// The cached value, or that of `fetch`, which also says how long to keep it.
    pub async fn get_or(&self, key: &[u8], fetch: impl Future<Output = (V, Duration)>) -> V {
        let slot = self.slot(Sha256::digest(key).into());
        let fill = || async {
            let (value, lifetime) = fetch.await;
            Entry {
                value,
                fetched: Instant::now(),
                lifetime,
            }
        };
        slot.get_or_init(fill).await.value.clone()
    }

    fn slot(&self, key: [u8; 32]) -> Slot<V> {
        let mut slots = self.0.lock();
        keelson_stdx::sweep_before_growth(&mut slots, is_expired);
        if slots.len() >= ENTRIES_MAX {
            // At least half go, so that the sweep is rare.
            let mut room = 0..ENTRIES_MAX / 2;
            slots.retain(|_, slot| !is_expired(slot) && room.next().is_some());
        }
        let slot = slots.entry(key).or_default();
        if is_expired(slot) {
            *slot = Slot::default();
        }
        slot.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn expired_responses_and_abandoned_calls_do_not_pile_up() {
        let cache = Cache::default();
        cache.get_or(b"live", async { ("first", Duration::MAX) }).await;
        for number in 0..1000_u32 {
            cache
                .get_or(&number.to_be_bytes(), async { ("", Duration::ZERO) })
                .await;
            drop(cache.slot(Sha256::digest(format!("abandoned {number}")).into()));
        }
        assert!(cache.0.lock().len() < 16);
        assert_eq!(
            cache.get_or(b"live", async { ("second", Duration::MAX) }).await,
            "first"
        );
    }
}
