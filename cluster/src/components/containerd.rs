//! Keeps containerd running, with its log and Keelson's own images.

use super::Context;
use super::supervisor::Trouble;
use crate::host::containerd::{self, Setup};
use crate::host::{handover, images};
use crate::state::layout::Layout;
use keelson_process::logs;
use keelson_stdx::failure::Result;
use std::sync::Arc;
use std::time::Duration;

const NAME: &str = "containerd";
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

async fn keep(ctx: Context, setup: Arc<Setup>) -> Result<()> {
    let mut is_prepared = false;
    loop {
        let setup = setup.clone();
        let outcome = ctx
            .unblock(move |layout, _| look_after(layout, &setup, is_prepared))
            .await;
        is_prepared = outcome.is_ok();
        ctx.supervisor
            .set_trouble(NAME, outcome.err().map(|error| Trouble::Lasting(error.to_string())));
        tokio::time::sleep(CHECK).await;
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
    // It reads its containers only after it has begun to answer, and can still end there.
    images::ensure(layout)
        .map_err(|error| containerd::running(layout).map_or_else(|| containerd::start_failure(layout), |_| error))
}
