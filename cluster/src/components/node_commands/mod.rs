//! Carries out the commands that a control-plane node sends to this machine through annotations of its Node.
//!
//! A command acts only if the control plane has signed it for this node and its current nonce. A command is pending until
//! its result is written, so one that restarts the process is finished by the next process.

pub mod binary;
pub mod keys;

use super::{Context, Exit};
use crate::host::api::NODES;
use crate::host::handover::Handover;
use crate::operations::options::check_restart;
use crate::operations::rollout::command::{
    self, Action, COMMAND_ANNOTATION, CommandResult, NONCE_ANNOTATION, NodeCommand, RESULT_ANNOTATION,
};
use keelson_client::{ObjectExt, untyped};
use keelson_stdx::failure::{Context as _, Failure, Result};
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
            is_behind = keys::apply(ctx, None)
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
        if let Some(pending) = pending {
            let id = pending.id;
            let failure = run(ctx, &pending).await.err().map(|error| error.to_string());
            let annotations = json!({
                RESULT_ANNOTATION: json!(CommandResult { id, failure }).to_string(),
                NONCE_ANNOTATION: command::nonce(&ctx.layout)?,
            });
            let patch = json!({"metadata": {"annotations": annotations}});
            while untyped::patch(&client, &format!("{NODES}/{name}"), &patch)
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

/// Runs a command, unless it is forged or has been run before. It does not return if the process must restart.
async fn run(ctx: &Context, pending: &NodeCommand) -> Result<()> {
    let refused = |error: &Failure| tracing::warn!(%error, "refusing the command in annotation {COMMAND_ANNOTATION}");
    let signed = pending.verify(&ctx.keys, &ctx.state.node_name).inspect_err(refused)?;
    if signed.nonce != command::nonce(&ctx.layout)? {
        // An earlier release has no nonce. It has begun such an upgrade, which leaves nothing to this process but its end.
        if let Action::Upgrade(build) = &signed.action
            && signed.nonce.is_empty()
            && binary::is_running(ctx, build).await?
        {
            return binary::apply(ctx, &signed, build).await;
        }
        return Err(Failure::new(
            "the command is outdated, or the machine has restarted: send it again",
        ))
        .inspect_err(refused);
    }
    let outcome = match &signed.action {
        Action::Keys => match ctx.unblock(check_restart).await {
            Ok(()) => keys::apply(ctx, signed.ca_sha256.as_deref()).await,
            refusal => refusal,
        },
        Action::Upgrade(build) => binary::apply(ctx, &signed, build).await,
    };
    command::replace_nonce(&ctx.layout)?;
    outcome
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
