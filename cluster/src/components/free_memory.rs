//! Returns free memory to the kernel, so that the process does not stay as large as its largest past load.

use std::time::Duration;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(10);

/// Starts the task. It cannot fail, so it is not supervised, and `keelson status` does not list it.
pub fn start(stop: CancellationToken) {
    tokio::spawn(stop.run_until_cancelled_owned(async {
        loop {
            tokio::time::sleep(INTERVAL).await;
            // The only possible error is that the runtime is ending.
            let _ = tokio::task::spawn_blocking(keelson_allocator::release_free_pages).await;
        }
    }));
}
