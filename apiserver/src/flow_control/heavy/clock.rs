//! Measures the processor time of a poll. Wall time would also count the time in which other programs run.
use rustix::time::{ClockId, clock_gettime};
use std::cell::Cell;
use std::time::{Duration, Instant};

/// Reading a thread's processor time is a system call, so polls share a reading for this long.
const READING_AGE_MAX: Duration = Duration::from_millis(1);

thread_local! {
    static READING: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) };
}

fn thread_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// A stopwatch. It holds its start time, and an upper limit of the processor time that the thread had used by then.
pub(super) struct ProcessorClock(Cell<(Instant, Duration)>);

impl ProcessorClock {
    pub fn start() -> ProcessorClock {
        let now = Instant::now();
        let (at, time) = match READING.get() {
            Some(reading) if now - reading.0 < READING_AGE_MAX => reading,
            _ => (now, thread_time()),
        };
        READING.set(Some((at, time)));
        ProcessorClock(Cell::new((now, time + (now - at))))
    }

    /// Returns the wall time since the start.
    pub fn elapsed(&self) -> Duration {
        self.0.get().0.elapsed()
    }

    /// Returns the processor time since the start, if it is over `limit`. The clock then starts again.
    pub fn take_if_over(&self, limit: Duration) -> Option<Duration> {
        let (began, before) = self.0.get();
        let now = Instant::now();
        if now - began <= limit {
            return None;
        }
        let time = thread_time();
        let spent = time.checked_sub(before).filter(|spent| *spent > limit)?;
        self.0.set((now, time));
        Some(spent)
    }
}
