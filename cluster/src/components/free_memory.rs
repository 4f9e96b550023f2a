//! Returns free memory to the kernel, so that the process does not stay as large as its largest past load.
//!
//! Two allocators serve blocks of different sizes, and neither can reuse what the other has free. So memory is also returned
//! whenever the process grows. Otherwise loads that follow each other would add up.

use keelson_metrics::process::resident_bytes;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const RELEASE_INTERVAL: Duration = Duration::from_secs(10);
/// The growth that causes an early release is this much, or one part in [`GROWTH_DIVISOR`] of a large process.
const GROWTH_BYTES_MIN: u64 = 16 << 20;
const GROWTH_DIVISOR: u64 = 16;

/// Starts the task. It cannot fail, so it is not supervised, and `keelson status` does not list it.
pub fn start(stop: CancellationToken) {
    tokio::spawn(stop.run_until_cancelled_owned(async {
        loop {
            wait_until_release_is_due().await;
            // The only possible error is that the runtime is ending.
            let _ = tokio::task::spawn_blocking(keelson_allocator::release_free_pages).await;
        }
    }));
}

async fn wait_until_release_is_due() {
    let began = Instant::now();
    let bytes = resident_bytes();
    let bytes_max = bytes + GROWTH_BYTES_MIN.max(bytes / GROWTH_DIVISOR);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if began.elapsed() >= RELEASE_INTERVAL || resident_bytes() > bytes_max {
            return;
        }
    }
}
