//! The garbage collector starts after the other controllers, because in a large cluster its first lists take seconds, and
//! their work is more urgent.

use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The longest wait for the other controllers' first lists. One of them may never succeed.
const FIRST_LISTS_MAX: Duration = Duration::from_secs(60);
/// The longest further wait, in which the other controllers do their urgent work.
const URGENT_WORK_MAX: Duration = Duration::from_secs(1);

/// Waits for the other controllers' first lists, and then for a quarter as long again, so that a small cluster hardly waits.
pub(super) async fn wait_for_other_controllers(first_lists: impl Future<Output = ()>) {
    let waiting_since = Instant::now();
    let _ = timeout(FIRST_LISTS_MAX, first_lists).await;
    sleep((waiting_since.elapsed() / 4).min(URGENT_WORK_MAX)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_wait_grows_with_the_first_lists_and_has_a_limit() {
        for (list_milliseconds, wait_milliseconds) in
            [(0, 0), (40, 50), (2000, 2500), (8000, 9000), (3_600_000, 61_000)]
        {
            let started_at = Instant::now();
            wait_for_other_controllers(sleep(Duration::from_millis(list_milliseconds))).await;
            assert_eq!(started_at.elapsed().as_millis(), wait_milliseconds);
        }
    }
}
