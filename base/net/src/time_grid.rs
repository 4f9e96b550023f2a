//! A grid of times that the whole process shares.
//!
//! A timer that fires alone wakes a thread, whose caches are cold by then. Timers that fall on the same point of the grid
//! share that cost.

use hyper::rt::{Sleep, Timer};
use hyper_util::rt::TokioTimer;
use std::pin::Pin;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::Instant;

const SECOND: Duration = Duration::from_secs(1);

/// Returns the last point of the grid that is not after `time`. The points are `period` apart.
pub fn round_down(time: Instant, period: Duration) -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let nanos_after_origin = time.saturating_duration_since(*ORIGIN).as_nanos() as i128;
    let nanos_before_origin = ORIGIN.saturating_duration_since(time).as_nanos() as i128;
    let period_nanos = period.as_nanos().max(1) as i128;
    let nanos_after_point = (nanos_after_origin - nanos_before_origin).rem_euclid(period_nanos);
    time - Duration::from_nanos(nanos_after_point as u64)
}

/// A timer for hyper, whose sleeps last until the next whole second of the grid.
#[derive(Clone, Copy, Debug)]
pub struct WholeSecondTimer;

fn next_whole_second(deadline: std::time::Instant) -> std::time::Instant {
    (round_down(deadline.into(), SECOND) + SECOND).into_std()
}

impl Timer for WholeSecondTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn Sleep>> {
        TokioTimer::new().sleep_until(next_whole_second(deadline))
    }

    fn now(&self) -> std::time::Instant {
        TokioTimer::new().now()
    }

    fn reset(&self, sleep: &mut Pin<Box<dyn Sleep>>, deadline: std::time::Instant) {
        TokioTimer::new().reset(sleep, next_whole_second(deadline));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn times_before_and_after_the_origin_fall_on_one_grid() {
        let point = round_down(Instant::now(), SECOND);
        for start in [point - SECOND * 3600, point - SECOND, point, point + SECOND * 3600] {
            for nanos in [0, 1, 500_000_000, 999_999_999] {
                assert_eq!(round_down(start + Duration::from_nanos(nanos), SECOND), start);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_sleeps_of_many_connections_end_together_and_never_early() {
        let began = Instant::now();
        let sleeps = (0..1000).map(|millis| {
            tokio::spawn(async move {
                let duration = SECOND * 30 + Duration::from_millis(millis);
                let mut sleep = WholeSecondTimer.sleep(duration);
                if millis % 2 == 0 {
                    WholeSecondTimer.reset(&mut sleep, (began + duration).into_std());
                }
                sleep.await;
                assert!(began.elapsed() >= duration);
                Instant::now()
            })
        });
        let mut ends = BTreeSet::new();
        for sleep in sleeps.collect::<Vec<_>>() {
            ends.insert(sleep.await.unwrap());
        }
        assert!(ends.len() <= 2, "{ends:?}");
    }
}
