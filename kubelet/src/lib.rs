//! The node agent: makes the pods bound to one node run, over CRI, and tells the API how they are.
//!
//! What it is: node registration and Lease, admission, a worker per pod, static pods, probes, volumes, images, logs,
//! eviction, graceful shutdown, and the HTTPS server behind `kubectl logs|exec|attach|port-forward`.
//!
//! What it is not: it decides no placement, programs no Service, runs no CNI plugin (the runtime does), and reads
//! nothing but through the API and CRI.
//!
//! Invariants:
//! - The runtime is the truth about containers: labels and annotations on sandboxes and containers carry all that a
//!   new agent needs. On disk are the volumes, the ids of user namespaces beside them, who may use which image,
//!   and which pod holds which device and CPU.
//! - A pod's API object is deleted only after its containers are gone and its final status was written, and only
//!   with its uid as precondition.
//! - No data is removed through a mount or a link. A volume is recorded on disk before anything may mount it.
//! - One worker task owns one pod uid: no two act on the same pod.
//!
//! Entry points: [`Options`], [`Kubelet::start`], [`Handle`].
//!
//! A crash or a cancel leaves containers running, mounts in place and directories under `root_dir/pods`; the next
//! start adopts what still has an API object and removes the rest.

mod addresses;
mod admission;
mod agent;
mod cgroups;
pub mod credentials;
mod cri;
mod dbus;
mod devices;
mod env;
mod error;
mod eviction;
#[cfg(test)]
mod fixture;
mod images;
mod limits;
mod logs;
mod metrics;
mod node;
mod objects;
mod options;
mod placement;
mod plugins;
mod pod;
mod pod_worker;
mod pods;
mod pods_api;
mod probes;
mod registry_auth;
mod run;
mod server;
mod shutdown;
mod static_pods;
mod stats;
mod status;
#[cfg(test)]
mod tests;
mod trace;
mod usage;
mod userns;
mod volumes;

pub use cgroups::CgroupDriver;
pub use cri::find_network_namespace;
pub use error::{Error, Result};
pub use eviction::settings::{Amount, Eviction, EvictionMaps, Signal, Threshold};
pub use images::preload_image;
pub use images::verification::ImageVerification;
pub use node::Registration;
pub use options::{ImageGc, Insight, Options, Reserved, SwapBehavior, resolv_conf_for_pods};
pub use placement::settings::{MemoryAmounts, PlacementSettings, StaticCpuOptions, TopologyPolicy, TopologySettings};
pub use placement::{check_placement, parse_cpu_set};
pub use pod_worker::network_gate::NetworkGate;
pub use pod_worker::stop_all::{StopAll, StopProgress, stop_all};
pub use registry_auth::{CredentialProvider, docker_config_files};
pub use server::Serving;
pub use shutdown::settings::Shutdown;
pub use volumes::mounts::{below as mounts_below, is_mounted, share_mount, unmount_below};
pub use volumes::tree::remove_tree;

use futures::future::BoxFuture;
use keelson_client::Client;
use std::net::SocketAddr;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The node agent's entry point.
pub struct Kubelet;

/// A running agent; cheap to clone.
#[derive(Clone)]
pub struct Handle {
    local_addr: SocketAddr,
    ready: watch::Receiver<Option<bool>>,
    tasks: TaskTracker,
    count_pods: pods::Counter,
}

impl Kubelet {
    /// Binds the HTTPS port, then registers the node and syncs pods in tasks until `stop`. The runtime and the API
    /// server may come later: both are retried. Containers are left running at `stop`.
    ///
    /// The future is boxed here, so that the agent is compiled with this crate and not with each that starts one.
    #[inline(never)]
    pub fn start(options: Options, client: Client, stop: CancellationToken) -> BoxFuture<'static, Result<Handle>> {
        Box::pin(run::start(options, client, stop))
    }
}

impl Handle {
    /// Where the HTTPS server listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }
    /// Returns when the Node was written with condition Ready=True, or when the agent stopped (`false`).
    pub async fn wait_ready(&self) -> bool {
        self.ready.clone().wait_for(|r| *r == Some(true)).await.is_ok()
    }
    /// Returns when the Node's status was written, Ready or not, or when the agent stopped (`false`).
    pub async fn wait_reported(&self) -> bool {
        self.ready.clone().wait_for(Option::is_some).await.is_ok()
    }
    /// Whether the Node was last written as Ready.
    pub fn is_ready(&self) -> bool {
        *self.ready.borrow() == Some(true)
    }
    /// Returns how many pods the agent works on. It blocks if the agent is deadlocked over them.
    pub fn pod_count(&self) -> usize {
        (self.count_pods)()
    }

    /// Returns when all of the agent's tasks have ended, after `stop`.
    pub async fn wait_stopped(&self) {
        self.tasks.wait().await;
    }
}
