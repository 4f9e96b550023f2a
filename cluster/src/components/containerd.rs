//! Keeps containerd running, with its log and Keelson's own images.

use super::Context;
use super::supervisor::Trouble;
use crate::host::containerd::{self, Setup};
use crate::host::{handover, images, standard_node};
use crate::state::State;
use crate::state::layout::Layout;
use keelson_process::logs;
use keelson_stdx::failure::Result;
use std::sync::Arc;
use std::time::Duration;

/// The component's name in `keelson status`.
pub const NAME: &str = "containerd";
/// How often a dead containerd is looked for. It is a separate process that may outlive us, so no wait on it
/// is possible after a restart.
const CHECK: Duration = Duration::from_secs(2);

pub fn start(ctx: &Context, setup: Setup) {
    let (own, setup) = (ctx.clone(), Arc::new(setup));
    ctx.supervisor
        .set_trouble(NAME, Some(Trouble::Passing("starting".into())));
    ctx.supervisor
        .run_until_stop(NAME, move || keep(own.clone(), setup.clone()));
}

/// Reads the settings again if containerd has ended. That is how NVIDIA's operator announces the runtime that it has
/// installed.
fn reload(layout: &Layout, state: &State) -> Result<Option<Setup>> {
    match containerd::running(layout) {
        Some(_) => Ok(None),
        None => Setup::load(layout, state).map(Some),
    }
}

async fn keep(ctx: Context, mut setup: Arc<Setup>) -> Result<()> {
    let mut is_prepared = false;
    loop {
        let current = setup.clone();
        let outcome = ctx
            .unblock(move |layout, _| look_after(layout, &current, is_prepared))
            .await;
        is_prepared = outcome.is_ok();
        ctx.supervisor
            .set_trouble(NAME, outcome.err().map(|error| Trouble::Lasting(error.to_string())));
        tokio::time::sleep(CHECK).await;
        match ctx.unblock(reload).await {
            Ok(reloaded) => setup = reloaded.map_or(setup, Arc::new),
            Err(error) => tracing::warn!(%error, "containerd starts with its earlier settings"),
        }
    }
}

fn look_after(layout: &Layout, setup: &Setup, is_prepared: bool) -> Result<()> {
    if let Err(error) = keelson_stdx::LogFile::rotate_by_copy(&layout.containerd_log(), logs::LOG_BYTES_MAX) {
        tracing::warn!(%error, "rotate containerd's log");
    }
    setup
        .registries
        .iter()
        .try_for_each(|registries| registries.write(layout))?;
    // Version 0.1 would end all containers if it found another configuration.
    let stays = handover::may_change_program() && containerd::running(layout).is_some() && !setup.is_written(layout);
    let is_new = !stays && containerd::ensure_current(layout, setup)?;
    if is_prepared && !is_new {
        return Ok(());
    }
    if standard_node::is_standard(layout)
        && let Err(error) = standard_node::sockets::offer(layout)
    {
        tracing::warn!(%error, "offer containerd's socket at the standard paths");
    }
    // It reads its containers only after it has begun to answer, and can still end there.
    images::ensure(layout)
        .map_err(|error| containerd::running(layout).map_or_else(|| containerd::start_failure(layout), |_| error))
}
