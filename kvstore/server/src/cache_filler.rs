//! Fills the value cache from the disk after a start, and again after a snapshot or a repair has emptied it.

use crate::core::Core;
use keelson_raft::runtime;
use std::ops::ControlFlow;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Runs until `stop`. The reading has a low priority, so requests come first.
pub async fn run(core: Arc<Core>, stop: CancellationToken) {
    let replaced = Arc::new(Notify::new());
    let observer = replaced.clone();
    core.store.on_database_replaced(move || observer.notify_one());
    loop {
        let store = core.store.clone();
        let stopped = stop.clone();
        let filling = runtime::spawn_aside("cache-fill", move || {
            store.fill_value_cache(&mut || {
                if stopped.is_cancelled() {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })
        });
        // Damage is repaired elsewhere, and the cache is filled after that.
        if let Ok(Err(error)) = filling.await {
            tracing::warn!(%error, "the value cache was not filled, so reads may be slower");
        }
        if stop.run_until_cancelled(replaced.notified()).await.is_none() {
            return;
        }
    }
}
