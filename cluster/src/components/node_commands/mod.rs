//! Carries out what a command on a master orders this machine to do, through annotations of its Node.
//!
//! An order carries nothing that must be trusted: keys and programs come from the masters. It is pending until its result
//! is written, so one that restarts the process is finished by the next.

pub mod binary;
pub mod keys;

use super::{Context, Exit};
use crate::host::api::NODES;
use crate::host::handover::Handover;
use crate::operations::rollout::command::{Action, ORDER, OUTCOME, Order, Outcome};
use keelson_client::{ObjectExt, untyped};
use keelson_stdx::failure::{Context as _, Result};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const RETRY: Duration = Duration::from_secs(2);

/// Runs from the end of the start on.
pub async fn follow(ctx: &Context) -> Result<()> {
    // A master may have joined with an older token, or been stopped while it rewrote the Secrets.
    let mut is_behind = ctx.state.is_master();
    let mut backoff = keelson_stdx::Backoff::new(RETRY, 300 * RETRY);
    let (stop, client, name) = (
        CancellationToken::new(),
        ctx.reporting("upgrade", ctx.node_client("keelson")),
        &ctx.state.node_name,
    );
    let (nodes, _informer) = (keelson_client::node::own_node(&client, name, &stop), stop.drop_guard());
    let (changed, mut done) = (Arc::new(tokio::sync::Notify::new()), None);
    let notify = changed.clone();
    nodes.on_event(move |_| notify.notify_one());
    loop {
        if is_behind {
            is_behind = keys::take(ctx)
                .await
                .inspect_err(|error| tracing::warn!(%error, "put the cluster's keys in force"))
                .is_err();
        }
        let pending = nodes.store().get(name).and_then(|node| {
            let order: Order = serde_json::from_str(node.annotation(ORDER)?).ok()?;
            let outcome = node
                .annotation(OUTCOME)
                .and_then(|text| serde_json::from_str::<Outcome>(text).ok());
            (outcome.is_none_or(|outcome| outcome.id != order.id) && done != Some(order.id)).then_some(order)
        });
        if let Some(Order { id, action }) = pending {
            let result = match action {
                Action::Keys => keys::take(ctx).await,
                Action::Upgrade(build) => binary::take(ctx, id, &build).await,
            };
            let outcome = json!(Outcome {
                id,
                failure: result.err().map(|error| error.to_string())
            })
            .to_string();
            while untyped::patch(
                &client,
                &format!("{NODES}/{name}"),
                &json!({"metadata": {"annotations": {OUTCOME: outcome}}}),
            )
            .await
            .is_err()
            {
                tokio::time::sleep(RETRY).await;
            }
            done = Some(id);
        }
        tokio::select! {
            () = changed.notified() => {}
            () = tokio::time::sleep(backoff.next_pause()), if is_behind => {}
        }
    }
}

/// Becomes `program`, or starts again, with the sockets kept open. How that went is written to the file `answer`.
async fn replace_process(ctx: &Context, program: Option<PathBuf>, answer: &Path) -> Result<()> {
    let handover = std::fs::File::create(answer)
        .and_then(|file| Handover::prepare(file.into()))
        .context(|| "keep the sockets open")?;
    ctx.exit.send_replace(Some(match program {
        Some(program) => Exit::Upgrade(program, Arc::new(handover)),
        None => Exit::Upgrade("/proc/self/exe".into(), Arc::new(handover.for_restart(false))),
    }));
    std::future::pending().await
}
