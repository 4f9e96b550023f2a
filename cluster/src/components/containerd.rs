//! Keeps containerd running.

use super::Context;
use crate::containerd;
use crate::fail::{Context as _, Result};
use crate::layout::Layout;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How often a dead containerd is looked for. It is a separate process that may outlive us, so no wait on it
/// is possible after a restart.
const CONTAINERD_CHECK: Duration = Duration::from_secs(2);

pub fn start(ctx: &Context) {
    let layout = ctx.layout.clone();
    ctx.supervisor
        .keep("containerd", move |stop| watch_containerd(layout.clone(), stop));
}

/// Starts containerd again when it has died.
async fn watch_containerd(layout: Arc<Layout>, stop: CancellationToken) -> Result<()> {
    loop {
        if containerd::running(&layout).is_none() {
            tracing::warn!("containerd is not running; starting it");
            let l = layout.clone();
            let started =
                tokio::task::spawn_blocking(move || containerd::start(&l).and_then(|_| containerd::wait_ready(&l)));
            started.await.context(|| "start containerd")??;
        }
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = tokio::time::sleep(CONTAINERD_CHECK) => {}
        }
    }
}
