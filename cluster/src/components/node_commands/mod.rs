//! Carries out the commands that a control-plane node sends to this machine through annotations of its Node.
//!
//! A command carries nothing that must be trusted: keys and binaries come from the control plane. A command is pending
//! until its result is written, so one that restarts the process is finished by the next process.

pub mod binary;
pub mod keys;

use super::{Context, Exit};
use crate::host::api::NODES;
use crate::host::handover::Handover;
use crate::operations::rollout::command::{Action, COMMAND_ANNOTATION, CommandResult, NodeCommand, RESULT_ANNOTATION};
use keelson_client::{ObjectExt, untyped};
use keelson_stdx::failure::{Context as _, Result};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const RETRY: Duration = Duration::from_secs(2);

/// Watches this machine's Node and runs its commands. Call it when the start has ended.
pub async fn follow(ctx: &Context) -> Result<()> {
    // A control-plane node may have joined with an older token, or been stopped while it rewrote the Secrets.
    let mut is_behind = ctx.state.is_master();
    let mut backoff = keelson_stdx::Backoff::new(RETRY, 300 * RETRY);
    let stop = CancellationToken::new();
    let client = ctx.reporting("upgrade", ctx.node_client("keelson"));
    let name = &ctx.state.node_name;
    let nodes = keelson_client::node::own_node(&client, name, &stop);
    let _informer = stop.drop_guard();
    let changed = Arc::new(tokio::sync::Notify::new());
    let mut done = None;
    let notify = changed.clone();
    nodes.on_event(move |_| notify.notify_one());
    loop {
        if is_behind {
            is_behind = keys::apply(ctx)
                .await
                .inspect_err(|error| tracing::warn!(%error, "could not apply the cluster's keys"))
                .is_err();
        }
        let pending = nodes.store().get(name).and_then(|node| {
            let command: NodeCommand = serde_json::from_str(node.annotation(COMMAND_ANNOTATION)?).ok()?;
            let result = node
                .annotation(RESULT_ANNOTATION)
                .and_then(|text| serde_json::from_str::<CommandResult>(text).ok());
            (result.is_none_or(|result| result.id != command.id) && done != Some(command.id)).then_some(command)
        });
        if let Some(NodeCommand { id, action }) = pending {
            let result = match action {
                Action::Keys => keys::apply(ctx).await,
                Action::Upgrade(build) => binary::apply(ctx, id, &build).await,
            };
            let result = json!(CommandResult {
                id,
                failure: result.err().map(|error| error.to_string())
            })
            .to_string();
            while untyped::patch(
                &client,
                &format!("{NODES}/{name}"),
                &json!({"metadata": {"annotations": {RESULT_ANNOTATION: result}}}),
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

/// Replaces the process by `program`, or restarts it, with the sockets kept open. The result is written to the file
/// `response`.
pub async fn replace_process(ctx: &Context, program: Option<PathBuf>, response: &Path) -> Result<()> {
    let handover = std::fs::File::create(response)
        .and_then(|file| Handover::prepare(file.into()))
        .context(|| "keep the sockets open")?;
    ctx.exit.send_replace(Some(match program {
        Some(program) => Exit::Upgrade(program, Arc::new(handover)),
        None => Exit::Upgrade("/proc/self/exe".into(), Arc::new(handover.for_restart(false))),
    }));
    std::future::pending().await
}
