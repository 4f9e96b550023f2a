//! How long the store takes for single commands and ranges.

use super::{Exponential, Histogram, doubling};
use keelson_metrics::Page;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

const BUCKETS: Exponential = doubling(0.0001, 20);
const APPLY: &str = "etcd_server_apply_duration_seconds";
const RANGE: &str = "etcd_server_range_duration_seconds";

/// As in etcd, a series begins with its first observation.
#[derive(Default)]
pub struct RequestTimes {
    applies: Mutex<BTreeMap<(&'static str, bool), Histogram>>,
    /// Failures, then successes.
    ranges: [OnceLock<Histogram>; 2],
}

fn histogram() -> Histogram {
    Histogram::exponential(BUCKETS)
}

impl RequestTimes {
    pub fn applied(&self, op: &'static str, success: bool, took: Duration) {
        self.applies
            .lock()
            .entry((op, success))
            .or_insert_with(histogram)
            .observe_seconds(took);
    }

    pub fn ranged(&self, success: bool, took: Duration) {
        self.ranges[usize::from(success)]
            .get_or_init(histogram)
            .observe_seconds(took);
    }

    pub fn write(&self, page: &mut Page) {
        page.family(APPLY, "histogram");
        for ((op, success), times) in &*self.applies.lock() {
            page.histogram_sample(
                APPLY,
                &[("op", op), ("success", &success.to_string()), ("version", "v3")],
                times,
            );
        }
        page.family(RANGE, "histogram");
        for (success, times) in ["false", "true"].into_iter().zip(&self.ranges) {
            if let Some(times) = times.get() {
                page.histogram_sample(RANGE, &[("success", success)], times);
            }
        }
    }
}
