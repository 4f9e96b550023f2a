//! The pace of a scrub, which rests after each step, and for longer while the process has other work.

use crate::processor_time::ProcessorTime;
use std::time::{Duration, Instant};

/// The size of one step. With [`IDLE_REST`], it limits the scrub to about 30 MiB a second.
const STEP_BYTES: usize = 128 << 10;
const IDLE_REST: Duration = Duration::from_millis(4);
const BUSY_REST: Duration = Duration::from_millis(32);
/// A row or frame counts as this many bytes more than it has, since small ones cost processor time too.
const ITEM_OVERHEAD_BYTES: usize = 64;
/// The process is busy while its other threads use more than this share of one core.
const BUSY_CORE_SHARE: f64 = 0.25;
/// The shortest time over which the load is measured. The kernel updates other threads' times only at its ticks.
const LOAD_PERIOD: Duration = Duration::from_millis(50);

/// The processor time that the other threads of this process had used at some moment.
#[derive(Clone, Copy)]
pub struct LoadReading {
    taken_at: Instant,
    other_threads_time: Duration,
}

impl LoadReading {
    /// Reads the clocks. Call it on the scrub's thread.
    pub fn now() -> LoadReading {
        let used = ProcessorTime::now();
        LoadReading {
            taken_at: Instant::now(),
            other_threads_time: used.process.saturating_sub(used.thread),
        }
    }
}

/// The state from which one scrub's rests are computed.
pub struct ScrubPace {
    step_bytes: usize,
    period_start: LoadReading,
    rest: Duration,
}

impl ScrubPace {
    /// Begins at the pace of an idle process.
    pub fn new(now: LoadReading) -> ScrubPace {
        ScrubPace {
            step_bytes: 0,
            period_start: now,
            rest: IDLE_REST,
        }
    }

    /// Counts a row or frame that was read, and returns the number of steps that it completes.
    pub fn count(&mut self, bytes: usize) -> usize {
        let total_bytes = self.step_bytes + bytes + ITEM_OVERHEAD_BYTES;
        self.step_bytes = total_bytes % STEP_BYTES;
        total_bytes / STEP_BYTES
    }

    /// Returns how long to rest after a step.
    pub fn rest(&mut self, now: LoadReading) -> Duration {
        let period = now.taken_at - self.period_start.taken_at;
        if period >= LOAD_PERIOD {
            let used = now
                .other_threads_time
                .saturating_sub(self.period_start.other_threads_time);
            let is_busy = used > period.mul_f64(BUSY_CORE_SHARE);
            self.rest = if is_busy { BUSY_REST } else { IDLE_REST };
            self.period_start = now;
        }
        self.rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rests_are_long_only_while_other_threads_work() {
        let start = Instant::now();
        let reading = |elapsed_ms, used_ms| LoadReading {
            taken_at: start + Duration::from_millis(elapsed_ms),
            other_threads_time: Duration::from_millis(used_ms),
        };
        let mut pace = ScrubPace::new(reading(0, 0));
        assert_eq!(pace.rest(reading(4, 4)), IDLE_REST, "one tick says nothing");
        assert_eq!(pace.rest(reading(100, 10)), IDLE_REST);
        assert_eq!(pace.rest(reading(200, 70)), BUSY_REST);
        assert_eq!(pace.rest(reading(232, 70)), BUSY_REST);
        assert_eq!(pace.rest(reading(264, 71)), IDLE_REST);
    }

    #[test]
    fn small_and_large_rows_add_up_to_steps() {
        let mut pace = ScrubPace::new(LoadReading::now());
        let steps: usize = (0..STEP_BYTES / ITEM_OVERHEAD_BYTES).map(|_| pace.count(0)).sum();
        assert_eq!(steps, 1);
        assert_eq!(pace.count(8 * STEP_BYTES), 8);
    }
}
