//! A started machine: waiting until it is ready, serving, and stopping.

use super::Context;
use super::supervisor::Trouble;
use crate::host::handover::{Handover, RESTARTED, signalled};
use crate::host::{network, pods, previous_binary, systemd};
use k8s_openapi::api::core::v1::Node;
use keelson_client::Api;
use keelson_stdx::failure::{Failure, Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

const POLL: Duration = Duration::from_millis(25);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// When the start is over for certain, so that what only it needed can be given back.
const RELEASE_AFTER: Duration = Duration::from_secs(20);

/// Why the components have stopped.
pub enum Ended {
    /// By a signal.
    Stopped,
    /// The Node was deleted.
    Removed,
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

/// A started cluster.
pub struct Cluster {
    pub(super) stop: CancellationToken,
    pub(super) ctx: Context,
    /// Whether the node agent of this start has written its Node as Ready.
    pub(super) posted: watch::Receiver<bool>,
    pub(super) ready: Arc<AtomicBool>,
}

/// Replaces this process by the same program. Returns only if that fails.
fn exec() -> Failure {
    // Not by its path: the program may have been replaced by a newer one since.
    let Err(error) = keelson_process::program::replace("/proc/self/exe".as_ref(), &[(RESTARTED, "1")]);
    Failure::new(format!("start this program again: {error}"))
}

fn is_ready(node: &Node) -> bool {
    let conditions = node.status.as_ref().and_then(|s| s.conditions.as_ref());
    conditions.is_some_and(|c| c.iter().any(|c| c.type_ == "Ready" && c.status == "True"))
}

impl Cluster {
    /// Waits until this machine's Node is Ready, written by this start: the condition left by the last one
    /// does not count. It fails at once on trouble that needs a person.
    pub async fn wait_ready(&self, patience: Duration) -> Result<()> {
        let nodes: Api<Node> = Api::all(self.ctx.node_client("keelson"));
        let mut last = Failure::new("nothing answered");
        let ready = async {
            loop {
                let is_ours = *self.posted.borrow() && self.components_started();
                match nodes.get_opt(&self.ctx.state.node_name).await {
                    Ok(Some(node)) if is_ours && (is_ready(&node) || !self.ctx.state.cluster.has_own_cni()) => return,
                    Ok(_) => last = Failure::new(format!("node {:?} is not Ready", self.ctx.state.node_name)),
                    Err(e) => last = Failure::new(format!("ask for the node: {e}")),
                }
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::select! {
            () = ready => return Ok(()),
            why = self.lasting_trouble() => return Err(Failure::new(why)),
            () = tokio::time::sleep(patience) => {}
        }
        let ill: Vec<String> = self
            .ctx
            .supervisor
            .health()
            .iter()
            .filter(|(_, h)| !h.healthy && !h.message.is_empty())
            .map(|(n, h)| format!("{n}: {}", h.message))
            .collect();
        let ill = if ill.is_empty() {
            String::new()
        } else {
            format!(" ({})", ill.join("; "))
        };
        let advice = if self.ctx.state.joined.is_some() {
            "; check that the masters are up"
        } else {
            ""
        };
        Err(Failure::new(format!(
            "not up after {} s: {last}{ill}{advice}",
            patience.as_secs()
        )))
    }

    async fn lasting_trouble(&self) -> String {
        loop {
            for health in self.ctx.supervisor.health().into_values() {
                if let Some(Trouble::Lasting(why)) = health.trouble {
                    return why;
                }
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn components_started(&self) -> bool {
        self.ctx.supervisor.health().values().all(|h| h.healthy)
    }

    /// From now on `keelson status` and `keelson upgrade` take the start for done.
    pub fn set_ready(&self) {
        self.ready.store(true, Ordering::Relaxed);
    }

    /// Serves until a signal or until `failure` resolves. When the machine's address has changed, the program starts
    /// itself again: certificates, the Node and Service `default/kubernetes` name it.
    pub async fn run(&self, failure: impl Future<Output = Failure>) -> Result<Ended> {
        let release = async {
            tokio::time::sleep(RELEASE_AFTER).await;
            if let Err(error) = keelson_process::memory::release_start_up() {
                tracing::warn!(%error, "give memory of the start back");
            }
            std::future::pending::<()>().await;
        };
        let mut exit = self.ctx.exit.subscribe();
        let outcome = tokio::select! {
            o = signalled() => o.map(|()| None),
            failure = failure => Err(failure),
            () = release => Ok(None),
            ip = network::moved(&self.ctx.state) => Ok(Some(Exit::Restart(format!("the machine's address has changed to {ip}")))),
            Ok(exit) = exit.wait_for(Option::is_some) => Ok(exit.clone()),
        };
        if let Ok(Some(Exit::Upgrade(program, _))) = &outcome
            && let Err(error) = previous_binary::keep(&self.ctx.layout, program)
        {
            tracing::warn!(%error, "the upgrade cannot be reverted if the new binary crashes");
        }
        if matches!(outcome, Ok(None)) && systemd::is_shutting_down() {
            self.stop_with_pods().await;
        } else {
            tracing::info!("stopping; containers go on running");
            self.shutdown().await;
        }
        match outcome? {
            Some(Exit::Restart(why)) => {
                tracing::warn!("{why}; starting again");
                Err(exec())
            }
            Some(Exit::Upgrade(program, handover)) => Err(handover.pass_to(&program)),
            Some(Exit::Removed) => Ok(Ended::Removed),
            None => Ok(Ended::Stopped),
        }
    }

    /// systemd would signal the containers only after the network is down, and run no hook.
    async fn stop_with_pods(&self) {
        tracing::info!("the machine shuts down; ending the pods");
        systemd::notify("STOPPING=1");
        let Context { layout, state, .. } = &self.ctx;
        let _held = self.ctx.kubelet.hold().await;
        let report = |line| tracing::info!("{line}");
        if let Err(error) = pods::stop_all(layout, state.node_ip(), systemd::SHUTDOWN_MAX, &report).await {
            tracing::warn!(%error, "end the pods");
        }
        self.shutdown().await;
    }

    async fn shutdown(&self) {
        self.stop.cancel();
        if !self.ctx.supervisor.join(SHUTDOWN_TIMEOUT).await {
            tracing::warn!("some components did not stop in time");
        }
    }
}
