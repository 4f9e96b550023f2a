//! Keeps containerd running, with its log and Keelson's own images.

use super::Context;
use crate::components::supervisor::Trouble;
use crate::host::{containerd, images};
use crate::state::layout::Layout;
use keelson_process::logs;
use keelson_stdx::failure::{Context as _, Result};
use std::time::Duration;

const NAME: &str = "containerd";
/// How often a dead containerd is looked for. It is a separate process that may outlive us, so no wait on it
/// is possible after a restart.
const CHECK: Duration = Duration::from_secs(2);

pub fn start(ctx: &Context) {
    let own = ctx.clone();
    ctx.supervisor
        .set_trouble(NAME, Some(Trouble::Passing("starting".into())));
    ctx.supervisor.run_until_stop(NAME, move || keep(own.clone()));
}

async fn keep(ctx: Context) -> Result<()> {
    let mut is_prepared = false;
    loop {
        let (layout, selinux) = (ctx.layout.clone(), ctx.state.selinux);
        let looked = tokio::task::spawn_blocking(move || look_after(&layout, selinux, is_prepared));
        let outcome = looked.await.context(|| "look after containerd")?;
        is_prepared = outcome.is_ok();
        ctx.supervisor
            .set_trouble(NAME, outcome.err().map(|error| Trouble::Lasting(error.to_string())));
        tokio::time::sleep(CHECK).await;
    }
}

fn look_after(layout: &Layout, selinux: bool, is_prepared: bool) -> Result<()> {
    if let Err(error) = keelson_stdx::LogFile::rotate_by_copy(&layout.containerd_log(), logs::LOG_BYTES_MAX) {
        tracing::warn!(%error, "rotate containerd's log");
    }
    let is_new = containerd::ensure_current(layout, selinux)?;
    if is_prepared && !is_new {
        return Ok(());
    }
    // It reads its containers only after it has begun to answer, and can still end there.
    images::ensure(layout)
        .map_err(|error| containerd::running(layout).map_or_else(|| containerd::start_failure(layout), |_| error))
}
