//! Holds a pod back for its network: its sandbox until the CNI is ready, and its containers until its policies take effect.
use super::{Next, RETRY, Worker, earlier};
use crate::pod::PodExt;
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Pod;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// After this time a pod that still waits gets an event, and its worker looks at it again.
const WAIT_MAX: Duration = Duration::from_secs(15);

/// What enforces network policies in the kubelet's process.
pub trait NetworkGate: std::fmt::Debug + Send + Sync {
    /// Tells the addresses of the pod's sandbox: none if it has none that runs. It must not block.
    fn set_addresses(&self, pod: &Pod, ips: Vec<IpAddr>);
    /// Resolves when containers of the pod may start.
    fn wait<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, ()>;
}

impl Worker {
    fn network_gate(&self, pod: &Pod) -> Option<&dyn NetworkGate> {
        self.agent
            .options
            .network_gate
            .as_deref()
            .filter(|_| !pod.host_network())
    }

    pub(super) fn announce_addresses(&self, pod: &Pod, ips: &[String]) {
        if let Some(gate) = self.network_gate(pod) {
            gate.set_addresses(pod, ips.iter().filter_map(|ip| ip.parse().ok()).collect());
        }
    }

    /// A sandbox that is created before the CNI is ready can be neither used nor removed.
    pub(super) async fn wait_for_cni(&self, pod: &Pod, deadline: Option<Instant>) -> Result<(), Next> {
        if pod.host_network() {
            return Ok(());
        }
        match self.agent.cri.health().await {
            Ok(health) if !health.network_ready => {
                let message = format!("network is not ready: {}", health.message);
                self.agent.warning(pod, None, "NetworkNotReady", message);
                Err(Next::Wait(earlier(Some(Instant::now() + RETRY), deadline)))
            }
            // The creation of the sandbox reports a runtime that does not respond.
            _ => Ok(()),
        }
    }

    pub(super) async fn wait_for_network(&self, pod: &Pod) -> Result<(), Next> {
        let Some(gate) = self.network_gate(pod) else {
            return Ok(());
        };
        tokio::select! {
            () = gate.wait(pod.uid()) => return Ok(()),
            () = self.interrupted() => {}
            () = tokio::time::sleep(WAIT_MAX) => {
                let message = "network is not ready: the pod's network policies are not in force yet; see the node's log";
                self.agent.warning(pod, None, "NetworkNotReady", message.to_owned());
            }
        }
        Err(Next::Again)
    }
}
