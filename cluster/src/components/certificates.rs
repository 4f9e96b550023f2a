//! Keeps a master's certificates valid, and its kubeconfigs current. Who uses them reads the files again.

use super::{Context, Master};
use crate::components::supervisor::Trouble;
use crate::host::kubeconfig::targets;
use crate::state::layout::Layout;
use crate::state::{State, pki};
use keelson_stdx::failure::{Context as _, Result};
use std::time::Duration;

const NAME: &str = "certificates";
/// The clock can jump at any time, and a file can be lost.
const CHECK: Duration = Duration::from_secs(30);

pub fn start(ctx: &Context, master: &Master) {
    let (own, members) = (ctx.clone(), master.members.clone());
    let waiting = Trouble::Passing("waiting for the datastore".into());
    ctx.supervisor.set_trouble(NAME, Some(waiting));
    ctx.supervisor.run_until_stop(NAME, move || {
        let (ctx, mut members) = (own.clone(), members.subscribe());
        async move {
            // The kubeconfigs tell later starts that there was a datastore.
            drop(members.wait_for(Option::is_some).await);
            keep(&ctx).await
        }
    });
}

async fn keep(ctx: &Context) -> Result<()> {
    let mut is_first = true;
    loop {
        let Context { layout, state, .. } = ctx.clone();
        // The start has just looked at the certificates.
        let work = move || {
            if is_first {
                targets::write_own(&layout, &state)
            } else {
                renew(&layout, &state)
            }
        };
        let outcome = tokio::task::spawn_blocking(work)
            .await
            .context(|| "renew the certificates")?;
        ctx.supervisor
            .set_trouble(NAME, outcome.err().map(|error| Trouble::Lasting(error.to_string())));
        is_first = false;
        tokio::time::sleep(CHECK).await;
    }
}

fn renew(layout: &Layout, state: &State) -> Result<()> {
    pki::check(layout)?;
    let renewed = pki::prepare(layout, state)?.renewed;
    targets::write_own(layout, state)?;
    if renewed {
        tracing::info!("renewed the cluster's certificates");
        // A later `keelson up` may have named another kubeconfig.
        let saved = State::load_or_copy(layout).unwrap_or_else(|| state.clone());
        targets::renew(layout, &saved)
            .iter()
            .for_each(|warning| tracing::warn!("{warning}"));
    }
    Ok(())
}
