//! Returns free memory to the kernel, so that the process does not stay as large as its largest past load.
//!
//! Two allocators serve blocks of different sizes, and neither can reuse what the other has free. So memory is also returned
//! whenever the process grows. Otherwise loads that follow each other would add up.

use keelson_allocator::ImmediatePurge;
use keelson_metrics::process::resident_bytes;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const RELEASE_INTERVAL: Duration = Duration::from_secs(10);
/// The growth that causes an early release is this much, or one part in [`GROWTH_DIVISOR`] of a large process.
const GROWTH_BYTES_MIN: u64 = 16 << 20;
const GROWTH_DIVISOR: u64 = 16;
/// The time in which a small cluster starts, and the size beyond which a cluster is not small.
const START_TIME: Duration = Duration::from_secs(10);
const SMALL_PROCESS_BYTES_MAX: u64 = 160 << 20;

/// Starts the task. It cannot fail, so it is not supervised, and `keelson status` does not list it.
pub fn start(stop: CancellationToken) {
    let immediate_purge = ImmediatePurge::begin();
    tokio::spawn(stop.run_until_cancelled_owned(async {
        wait_for_time_or_size(START_TIME, SMALL_PROCESS_BYTES_MAX).await;
        drop(immediate_purge);
        loop {
            // The only possible error is that the runtime is ending.
            let _ = tokio::task::spawn_blocking(keelson_allocator::release_free_pages).await;
            let bytes = resident_bytes();
            wait_for_time_or_size(RELEASE_INTERVAL, bytes + GROWTH_BYTES_MIN.max(bytes / GROWTH_DIVISOR)).await;
        }
    }));
}

async fn wait_for_time_or_size(time: Duration, bytes_max: u64) {
    let began = Instant::now();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if began.elapsed() >= time || resident_bytes() > bytes_max {
            return;
        }
    }
}
