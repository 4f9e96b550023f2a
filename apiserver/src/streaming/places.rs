//! The limit on streams to kubelets, pods and other servers, and each holder's share of it.

use keelson_machinery::status::ApiError;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Requests of this kind under way at once; each holds two sockets and a few tens of KiB.
const STREAMS_MAX: usize = 4096;

#[derive(Default)]
struct Held {
    total: usize,
    /// No count is zero.
    by_holder: HashMap<String, usize>,
}

/// How many such requests there may be at once, and what ends them all.
pub(crate) struct Places {
    held: Arc<Mutex<Held>>,
    stop: CancellationToken,
}

/// What a request holds as long as it lasts.
pub(crate) struct Lease {
    held: Arc<Mutex<Held>>,
    holder: String,
    pub(super) stop: CancellationToken,
}

impl Places {
    pub(crate) fn new(stop: CancellationToken) -> Self {
        let held = Arc::default();
        Places { held, stop }
    }

    /// Takes a place for `holder`, a namespace or a user. Nobody gets more places than stay free for the others.
    pub(crate) fn take(&self, holder: &str) -> Result<Lease, ApiError> {
        let mut held = self.held.lock();
        if held.by_holder.get(holder).copied().unwrap_or_default() >= STREAMS_MAX - held.total {
            return Err(ApiError::too_many_requests(
                "too many requests, please try again later",
                1,
            ));
        }
        held.total += 1;
        *held.by_holder.entry(holder.to_owned()).or_default() += 1;
        Ok(Lease {
            held: self.held.clone(),
            holder: holder.to_owned(),
            stop: self.stop.clone(),
        })
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut held = self.held.lock();
        held.total -= 1;
        if let Some(count) = held.by_holder.get_mut(&self.holder) {
            *count -= 1;
            if *count == 0 {
                held.by_holder.remove(&self.holder);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_holder_leaves_half_of_the_rest() {
        let places = Places::new(CancellationToken::new());
        let take_all = |holder| Vec::from_iter(std::iter::from_fn(|| places.take(holder).ok()));
        let taken = ["a", "b", "c"].map(take_all);
        assert_eq!(taken.each_ref().map(Vec::len), [2048, 1024, 512]);
        drop(taken);
        assert!(places.held.lock().by_holder.is_empty());
        assert_eq!(take_all("c").len(), 2048);
    }
}
