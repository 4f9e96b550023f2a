//! Upkeep in small bits with rests between them, so that what is served finds the processor and the disk free.

use super::Instant;
use std::time::Duration;

/// Rests shorter than this are put off: a sleeping thread is late by about as much.
const REST_MIN: Duration = Duration::from_millis(1);
/// However long a bit took (its thread may not have had the processor), the next one begins after this.
const REST_MAX: Duration = Duration::from_millis(50);

/// Without a write for this long, nobody is in the way. One bit of work proves nothing: it may have kept the writers off the core.
const QUIET: Duration = Duration::from_millis(10);

/// Keeps work to a share of the time.
pub struct Pace {
    /// Rest for each unit of work.
    rests: u32,
    since: Instant,
    owed: Duration,
    /// The last count of writes, and when it changed.
    writes: Option<u64>,
    written: Option<Instant>,
}

impl Pace {
    /// Work takes one part of the time, and rests take so many.
    pub fn resting(rests: u32) -> Pace {
        Pace {
            rests,
            since: Instant::now(),
            owed: Duration::ZERO,
            writes: None,
            written: None,
        }
    }

    /// How long to rest after the bit of work that ends now; zero while too little is owed. Nothing is owed for a bit
    /// during which `idle`: nobody was served.
    fn owes(&mut self, idle: bool) -> Duration {
        if !idle {
            self.owed += self.since.elapsed() * self.rests;
        }
        if self.owed < REST_MIN {
            return Duration::ZERO;
        }
        std::mem::take(&mut self.owed).min(REST_MAX)
    }

    fn is_quiet(&mut self, writes: u64) -> bool {
        if self.writes.replace(writes).is_some_and(|before| before != writes) {
            self.written = Some(Instant::now());
        }
        self.written.is_none_or(|at| at.elapsed() > QUIET)
    }

    /// A bit of work begins now: the time since the last rest was spent waiting.
    pub fn begin(&mut self) {
        self.since = Instant::now();
    }

    /// Ends a bit of work, and tells how long to rest. `writes` is a count that changes with each write of others.
    pub fn end(&mut self, writes: u64) -> Duration {
        let idle = self.is_quiet(writes);
        self.owes(idle)
    }

    /// Rests between two bits of work, on a thread of its own.
    pub fn rest(&mut self, writes: u64) {
        let rest = self.end(writes);
        if !rest.is_zero() {
            std::thread::sleep(rest);
        }
        self.begin();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn worked(pace: &mut Pace, time: Duration, idle: bool) -> Duration {
        pace.since = Instant::now() - time;
        pace.owes(idle)
    }

    #[test]
    fn rests_follow_the_work_and_only_when_others_wait() {
        let mut pace = Pace::resting(3);
        assert_eq!(worked(&mut pace, Duration::from_secs(1), true), Duration::ZERO);
        let rest = worked(&mut pace, Duration::from_millis(5), false);
        assert!(rest >= Duration::from_millis(15) && rest < REST_MAX, "{rest:?}");
        assert_eq!(worked(&mut pace, Duration::from_micros(100), false), Duration::ZERO);
        let rest = worked(&mut pace, Duration::from_micros(300), false);
        assert!(
            rest >= Duration::from_micros(1200),
            "what was put off is not forgotten: {rest:?}"
        );
        assert_eq!(worked(&mut pace, Duration::from_secs(1), false), REST_MAX);
    }

    #[test]
    fn a_rest_is_taken_from_a_write_until_it_is_quiet() {
        let mut pace = Pace::resting(1);
        assert!(pace.is_quiet(7) && pace.is_quiet(7));
        let began = Instant::now();
        pace.since = began - REST_MAX;
        pace.rest(8);
        assert!(began.elapsed() >= REST_MAX);
        assert!(pace.is_quiet(8));
    }
}
