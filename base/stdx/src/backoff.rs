//! Pauses that grow with each failure.

use std::time::Duration;

/// By default a pause is up to this part shorter, by chance, so that clients which failed together do not retry together.
const JITTER: f64 = -0.2;

/// An exponential backoff.
///
/// A retry loop calls [`Backoff::next_pause`]. Code that stores its own count, or whose numbers users can see, calls
/// [`Backoff::delay`] or [`Backoff::after`], which have no jitter.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    factor: f64,
    jitter: f64,
    failures: u32,
}

impl Backoff {
    /// Doubles from `first` to `longest`.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Backoff {
            first,
            longest,
            factor: 2.0,
            jitter: JITTER,
            failures: 0,
        }
    }

    /// Grows by this factor instead.
    pub const fn with_factor(self, factor: f64) -> Self {
        Backoff { factor, ..self }
    }

    /// Makes each pause longer by a random part of at most `jitter`, or shorter if that is negative.
    pub const fn with_jitter(self, jitter: f64) -> Self {
        Backoff { jitter, ..self }
    }

    fn scaled(&self, pause: Duration, factor: f64) -> Duration {
        let nanos = (pause.as_nanos() as f64 * factor).round();
        Duration::from_nanos(nanos as u64).min(self.longest)
    }

    /// The pause that follows `earlier` pauses.
    pub fn delay(&self, earlier: u32) -> Duration {
        self.scaled(self.first, self.factor.powi(earlier.min(1000).cast_signed()))
    }

    /// The pause that follows `previous`.
    pub fn after(&self, previous: Option<Duration>) -> Duration {
        previous.map_or(self.delay(0), |previous| self.scaled(previous, self.factor))
    }

    /// Counts a failure and returns the pause after it.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        self.scaled(pause, 1.0 + self.jitter * rand::random::<f64>())
    }

    /// Whether the pauses have stopped growing.
    pub fn is_at_longest(&self) -> bool {
        self.delay(self.failures) == self.longest
    }

    /// Starts again from the first pause.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_within_their_bounds() {
        let mut backoff = Backoff::new(Duration::from_millis(5), Duration::from_secs(1000));
        let delays = [0, 1, 10, 18, u32::MAX].map(|earlier| backoff.delay(earlier).as_millis());
        assert_eq!(delays, [5, 10, 5120, 1_000_000, 1_000_000]);
        assert_eq!(
            backoff.with_factor(1.5).after(Some(Duration::from_secs(2))).as_secs(),
            3
        );
        for earlier in (0..40).chain(0..1) {
            if earlier == 0 {
                backoff.reset();
            }
            let (pause, delay) = (backoff.next_pause(), backoff.delay(earlier));
            assert!((delay.mul_f64(0.79)..=delay).contains(&pause), "{pause:?} of {delay:?}");
        }
        assert!((0..20).any(|_| backoff.next_pause() != backoff.delay(backoff.failures - 1)));
    }
}
