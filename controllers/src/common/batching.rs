//! Keeps a large Service from being rewritten for every one of its pods.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// A write costs time for each endpoint, here and on every node. So changes are gathered for this long for each.
const PAUSE_PER_ENDPOINT: Duration = Duration::from_millis(4);
/// Upstream's slices wait this long after a change of their own.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// When each Service may be written again. The first change after a quiet time never waits.
#[derive(Default)]
pub struct Batching(Mutex<HashMap<String, Instant>>);

impl Batching {
    /// Notes a write for a Service of so many `endpoints`.
    pub fn wrote(&self, service: &str, endpoints: usize) {
        let pause = PAUSE_PER_ENDPOINT.mul_f64(endpoints as f64).min(PAUSE_MAX);
        self.0.lock().insert(service.to_owned(), Instant::now() + pause);
    }

    /// How long the Service has yet to wait. If it need not, it is forgotten.
    pub fn wait(&self, service: &str) -> Option<Duration> {
        let mut due = self.0.lock();
        let left = due.get(service)?.checked_duration_since(Instant::now());
        if left.is_none() {
            due.remove(service);
        }
        left
    }
}
