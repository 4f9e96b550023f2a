//! Reports on a container runtime that Keelson does not manage, and gives it Keelson's own images.

use super::Context;
use super::supervisor::Trouble;
use crate::host::{images, runtime};
use keelson_stdx::failure::Result;
use std::time::Duration;

/// The component's name in `keelson status`.
pub const NAME: &str = "runtime";
const CHECK: Duration = Duration::from_secs(2);

pub fn start(ctx: &Context) {
    let own = ctx.clone();
    ctx.supervisor
        .set_trouble(NAME, Some(Trouble::Passing("connecting".into())));
    ctx.supervisor.run_until_stop(NAME, move || keep(own.clone()));
}

async fn keep(ctx: Context) -> Result<()> {
    let mut was_reachable = false;
    loop {
        let outcome = ctx
            .unblock(move |layout, state| {
                runtime::check_external(&runtime::socket(layout, state))?;
                if !was_reachable && let Err(error) = images::import_missing(layout) {
                    tracing::info!(%error, "the runtime does not get Keelson's own images");
                }
                Ok(())
            })
            .await;
        was_reachable = outcome.is_ok();
        // At a boot, the runtime's service may start after Keelson's.
        ctx.supervisor
            .set_trouble(NAME, outcome.err().map(|error| Trouble::Passing(error.to_string())));
        tokio::time::sleep(CHECK).await;
    }
}
