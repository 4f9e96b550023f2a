//! A started machine: waiting until it is ready, serving, and stopping.

use super::Context;
use crate::fail::{Context as _, Failure, Result};
use crate::layout::Layout;
use crate::network;
use crate::state::State;
use crate::upgrade::handover::{self, Handover};
use k8s_openapi::api::core::v1::Node;
use keelson_client::Api;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// When the start is over for certain, so that what only it needed can be given back.
const RELEASE_AFTER: Duration = Duration::from_secs(20);

/// When and why the cluster ended.
pub enum Ended {
    BeforeReady(Failure),
    Running(Failure),
}

/// Why the process ends without a signal.
#[derive(Clone)]
pub enum Exit {
    /// It starts again, for this reason. Containers keep running.
    Restart(String),
    /// The Node was deleted.
    Removed,
    /// It becomes this program, and keeps its listening sockets.
    Upgrade(std::path::PathBuf, Arc<Handover>),
}

/// Set for a process that has started itself again.
pub const RESTARTED: &str = "KEELSON_RESTARTED";

/// Whether this process has started itself again. Its flags are then older than the state file.
pub fn has_restarted() -> bool {
    std::env::var_os(RESTARTED).is_some()
}

/// A started cluster.
pub struct Cluster {
    pub(super) stop: CancellationToken,
    pub(super) ctx: Context,
    /// Whether the node agent of this start has written its Node as Ready.
    pub(super) posted: watch::Receiver<bool>,
    /// Why the API server cannot start, if another attempt would not help.
    pub(super) misconfigured: watch::Receiver<Option<String>>,
    pub(super) ready: Arc<AtomicBool>,
}

/// Resolves at SIGTERM or SIGINT.
pub async fn signalled() -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut term = signal(SignalKind::terminate()).context(|| "listen for SIGTERM")?;
    let mut int = signal(SignalKind::interrupt()).context(|| "listen for SIGINT")?;
    tokio::select! {
        _ = term.recv() => {}
        _ = int.recv() => {}
    }
    // A stop during an upgrade must not bring the previous program back.
    drop(handover::take());
    Ok(())
}

/// Replaces this process by the same program with these arguments. Returns only if that fails.
fn exec(arguments: Vec<std::ffi::OsString>) -> Failure {
    use std::os::unix::process::CommandExt;
    // Not by its path: the program may have been replaced by a newer one since.
    let mut command = std::process::Command::new("/proc/self/exe");
    command
        .arg0(std::env::args_os().next().unwrap_or_default())
        .args(arguments)
        .env(RESTARTED, "1");
    Failure::new(format!("start this program again: {}", command.exec()))
}

fn is_ready(node: &Node) -> bool {
    let conditions = node.status.as_ref().and_then(|s| s.conditions.as_ref());
    conditions.is_some_and(|c| c.iter().any(|c| c.type_ == "Ready" && c.status == "True"))
}

impl Cluster {
    /// Waits until this machine's Node is Ready, written by this start: the condition left by the last one
    /// does not count.
    pub async fn wait_ready(&self, patience: Duration) -> Result<()> {
        let deadline = tokio::time::Instant::now() + patience;
        let nodes: Api<Node> = Api::all(self.ctx.node_client("keelson"));
        let mut last = Failure::new("nothing answered");
        while tokio::time::Instant::now() < deadline {
            let mut misconfigured = self.misconfigured.clone();
            let node = tokio::select! {
                () = tokio::time::sleep_until(deadline) => break,
                node = nodes.get_opt(&self.ctx.state.node_name) => node,
                Ok(why) = misconfigured.wait_for(Option::is_some) => {
                    return Err(Failure::new(why.clone().unwrap_or_default()));
                }
            };
            match node {
                Ok(Some(n)) if *self.posted.borrow() && is_ready(&n) && self.components_started() => {
                    self.ready.store(true, Ordering::Relaxed);
                    return Ok(());
                }
                Ok(_) => last = Failure::new(format!("node {:?} is not Ready", self.ctx.state.node_name)),
                Err(e) => last = Failure::new(format!("ask for the node: {e}")),
            }
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
        let ill: Vec<String> = self
            .ctx
            .supervisor
            .health()
            .iter()
            .filter(|(_, h)| !h.message.is_empty())
            .map(|(n, h)| format!("{n}: {}", h.message))
            .collect();
        let ill = if ill.is_empty() {
            String::new()
        } else {
            format!(" ({})", ill.join("; "))
        };
        Err(Failure::new(format!(
            "not up after {} s: {last}{ill}",
            patience.as_secs()
        )))
    }

    fn components_started(&self) -> bool {
        self.ctx.supervisor.health().values().all(|h| h.healthy)
    }

    /// Serves until a signal. When the machine's address has changed, the program starts itself again: certificates,
    /// the Node and Service `default/kubernetes` name it.
    pub async fn run(&self, layout: &Layout, state: &State) -> Result<()> {
        let release = async {
            tokio::time::sleep(RELEASE_AFTER).await;
            if let Err(error) = crate::memory::release_start_up() {
                tracing::warn!(%error, "give memory of the start back");
            }
            std::future::pending::<()>().await;
        };
        let mut exit = self.ctx.exit.subscribe();
        let outcome = tokio::select! {
            o = signalled() => o.map(|()| None),
            () = release => Ok(None),
            ip = network::moved(state) => Ok(Some(Exit::Restart(format!("the machine's address has changed to {ip}")))),
            Ok(exit) = exit.wait_for(Option::is_some) => Ok(exit.clone()),
        };
        tracing::info!("stopping; containers go on running");
        self.shutdown().await;
        match outcome? {
            Some(Exit::Restart(why)) => {
                tracing::warn!("{why}; starting again");
                Err(exec(std::env::args_os().skip(1).collect()))
            }
            Some(Exit::Upgrade(program, handover)) => Err(handover.pass_to(&program)),
            Some(Exit::Removed) => {
                tracing::warn!("the Node was deleted; leaving the cluster");
                crate::systemd::disable(&layout.name);
                // Deleting a Node must not delete data.
                let purge = crate::local_volumes::paths(layout)?.is_empty().then_some("--purge");
                Err(exec(
                    ["down", "--name", &layout.name]
                        .into_iter()
                        .chain(purge)
                        .map(Into::into)
                        .collect(),
                ))
            }
            None => Ok(()),
        }
    }

    pub async fn shutdown(&self) {
        self.stop.cancel();
        if !self.ctx.supervisor.join(SHUTDOWN_TIMEOUT).await {
            tracing::warn!("some components did not stop in time");
        }
    }
}
