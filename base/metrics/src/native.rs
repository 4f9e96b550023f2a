//! The buckets of a native histogram: eight for each power of two, which Prometheus calls schema 3.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

pub const SCHEMA: i32 = 3;
const BUCKETS_PER_DOUBLING: i32 = 1 << SCHEMA;
const ZERO_THRESHOLD_EXPONENT: i32 = -24;
/// Values up to this one, 60 nanoseconds for a duration, count as zero.
pub const ZERO_THRESHOLD: f64 = 1.0 / (1 << -ZERO_THRESHOLD_EXPONENT) as f64;
const FIRST_INDEX: i32 = ZERO_THRESHOLD_EXPONENT * BUCKETS_PER_DOUBLING + 1;
const BUCKETS_PER_CHUNK: usize = 64;
/// The last bucket ends at 2^40, and also counts all greater values.
const CHUNKS: usize = 8;

/// The counts of one series. Memory is allocated only for the ranges that it has values in.
pub struct NativeBuckets {
    is_enabled: Arc<AtomicBool>,
    zero_count: AtomicU64,
    chunks: [OnceLock<Box<[AtomicU64; BUCKETS_PER_CHUNK]>>; CHUNKS],
}

impl NativeBuckets {
    pub fn new(is_enabled: Arc<AtomicBool>) -> Self {
        NativeBuckets {
            is_enabled,
            zero_count: AtomicU64::new(0),
            chunks: Default::default(),
        }
    }

    pub fn observe(&self, value: f64) {
        if !self.is_enabled.load(Ordering::Relaxed) {
            return;
        }
        if value <= ZERO_THRESHOLD {
            self.zero_count.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let index = (value.log2() * f64::from(BUCKETS_PER_DOUBLING)).ceil();
        let position = ((index - f64::from(FIRST_INDEX)) as usize).min(CHUNKS * BUCKETS_PER_CHUNK - 1);
        let chunk = self.chunks[position / BUCKETS_PER_CHUNK]
            .get_or_init(|| Box::new(std::array::from_fn(|_| AtomicU64::new(0))));
        chunk[position % BUCKETS_PER_CHUNK].fetch_add(1, Ordering::Relaxed);
    }

    pub fn zero_count(&self) -> u64 {
        self.zero_count.load(Ordering::Relaxed)
    }

    /// Returns the index and the count of each bucket that is not empty, in ascending order.
    pub fn counts(&self) -> Vec<(i32, u64)> {
        let mut counts = Vec::new();
        for (first_index, chunk) in (FIRST_INDEX..).step_by(BUCKETS_PER_CHUNK).zip(&self.chunks) {
            let Some(chunk) = chunk.get() else { continue };
            let chunk_counts = chunk.iter().map(|count| count.load(Ordering::Relaxed));
            counts.extend((first_index..).zip(chunk_counts).filter(|(_, count)| *count > 0));
        }
        counts
    }
}
