//! A value that is computed again in each second of the wall clock.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

/// Keeps a value until the wall clock's second changes.
///
/// Certificates expire at whole seconds. So a verdict that is kept here is the one that each request would get, and a
/// busy connection pays for one verification a second.
pub struct EverySecond<T>(Mutex<Option<(u64, T)>>);

impl<T> Default for EverySecond<T> {
    fn default() -> Self {
        EverySecond(Mutex::new(None))
    }
}

impl<T: Clone> EverySecond<T> {
    /// This second's value.
    pub fn get(&self, compute: impl FnOnce() -> T) -> T {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.at(now.as_secs(), compute)
    }

    fn at(&self, second: u64, compute: impl FnOnce() -> T) -> T {
        match &mut *self.0.lock() {
            Some((kept_at, value)) if *kept_at == second => value.clone(),
            kept => kept.insert((second, compute())).1.clone(),
        }
    }
}

/// Logs why a request got 401. Anybody can cause that, so there are at most 20 such lines a second.
pub fn log_unauthenticated(why: &str) {
    static LINES: std::sync::LazyLock<EverySecond<Arc<AtomicU32>>> = std::sync::LazyLock::new(EverySecond::default);
    if LINES.get(Arc::default).fetch_add(1, Ordering::Relaxed) < 20 {
        tracing::warn!(error = why, "Unable to authenticate the request");
    }
}
#[cfg(test)]
mod tests {
    #[test]
    fn a_value_lasts_for_its_second() {
        let kept = super::EverySecond::default();
        let values = [(7, 'a'), (7, 'b'), (8, 'c'), (3, 'd')].map(|(second, new)| kept.at(second, || new));
        assert_eq!(values, ['a', 'a', 'c', 'd']);
    }
}
