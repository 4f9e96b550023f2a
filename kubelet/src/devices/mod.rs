//! Devices for containers: from device plugins, and from the drivers of dynamic resource allocation (DRA).
//!
//! Invariants: what a pod holds is on disk before a container can use it, and is given back only after the pod's
//! containers have ended. A container gets all of its devices or does not start.
mod cdi;
mod checkpoint;
mod dra;
pub mod health;
mod plugin;
mod pod_resources;
pub mod socket;

pub use checkpoint::Checkpoint;
pub use dra::comes_from_claim;
pub use plugin::Unavailable;

use crate::Options;
use crate::agent::Agent;
use crate::node::machine::Machine;
use crate::placement::Placement;
use crate::plugins::Handler;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_client::Client;
use keelson_proto::cri;
use keelson_stdx::Backoff;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

const ORPHAN_RETRY_MIN: Duration = Duration::from_millis(200);
const ORPHAN_RETRY_MAX: Duration = Duration::from_secs(30);

pub struct Devices {
    pub plugins: plugin::Plugins,
    pub claims: dra::Claims,
    /// It is `None` without a CPU, memory or topology manager.
    pub placement: Option<Placement>,
    health_changed: Arc<Notify>,
}

impl Devices {
    /// Reads the checkpoints.
    pub fn open(
        options: &Options,
        machine: &Machine,
        client: &Client,
        stop: &CancellationToken,
    ) -> crate::Result<Self> {
        let health_changed = Arc::new(Notify::new());
        Ok(Devices {
            plugins: plugin::Plugins::open(&options.root_dir)?,
            claims: dra::Claims::open(options, client, health_changed.clone(), stop)?,
            placement: Placement::open(options, machine)?,
            health_changed,
        })
    }

    /// Gives a pod its own CPUs and memory, and the devices of plugins that are close to them.
    pub async fn admit(&self, pod: &Pod) -> Result<(), Unavailable> {
        let Some(placement) = &self.placement else {
            return self.plugins.admit(pod, None).await;
        };
        let _turn = placement.admitting.lock().await;
        placement.admit(pod, self.plugins.supplies(pod))?;
        self.plugins.admit(pod, Some(placement)).await
    }

    /// Gives CPUs of its own to a pod that ran before a manager was turned on. It keeps its devices.
    pub async fn adopt(&self, pod: &Pod) {
        let Some(placement) = &self.placement else { return };
        let _turn = placement.admitting.lock().await;
        if let Err(error) = placement.admit(pod, Default::default()) {
            tracing::warn!(pod = pod.full_name(), %error, "the pod stays on the shared CPUs until it is replaced");
        }
    }

    /// Frees what [`Devices::admit`] has given.
    pub fn release(&self, uid: &str) {
        self.plugins.release(uid);
        if let Some(placement) = &self.placement {
            placement.release(uid);
        }
    }
}

/// Opens the kubelet's two sockets. Returns the handlers for `plugins_registry`.
pub fn start(agent: &Arc<Agent>, tasks: &TaskTracker) -> [Arc<dyn Handler>; 2] {
    let registrar = plugin::Registrar::start(agent.clone());
    for (directory, routes) in [
        (plugin::FOLDER, registrar.routes()),
        ("pod-resources", pod_resources::routes(agent.clone())),
    ] {
        socket::start(
            &agent.options.root_dir.join(directory),
            "kubelet.sock",
            routes,
            tasks,
            &agent.stop,
        );
    }
    tasks.spawn(
        agent
            .stop
            .clone()
            .run_until_cancelled_owned(health::wake_pods(agent.clone())),
    );
    [Arc::new(registrar), Arc::new(agent.devices.claims.drivers.clone())]
}

/// What its devices add to a container: variables, mounts, device nodes, annotations and CDI devices.
pub async fn edits(agent: &Agent, pod: &Pod, c: &Container) -> Result<cri::ContainerConfig, String> {
    let mut edits = agent.devices.plugins.before_start(pod, c).await?;
    let claimed = agent.devices.claims.of_container(pod, c)?;
    let names = claimed
        .into_iter()
        .flat_map(|used| used.devices)
        .flat_map(|device| device.cdi_ids);
    edits.cdi_devices.extend(names.map(|name| cri::CdiDevice { name }));
    let mut seen = BTreeSet::new();
    edits.cdi_devices.retain(|device| seen.insert(device.name.clone()));
    if let Some(device) = edits.cdi_devices.first() {
        let supported = cdi::check(&agent.cri).await;
        supported.map_err(|why| format!("cannot inject CDI device {}: {why}", device.name))?;
    }
    Ok(edits)
}

/// Adds `edits` to `config`, except the variables, which are needed earlier.
/// What `config` has under the same name or path wins.
pub fn apply(edits: cri::ContainerConfig, config: &mut cri::ContainerConfig) {
    fn add<T>(list: &mut Vec<T>, more: Vec<T>, key: fn(&T) -> &str) {
        for item in more {
            if !list.iter().any(|other| key(other) == key(&item)) {
                list.push(item);
            }
        }
    }
    add(&mut config.mounts, edits.mounts, |m| &m.container_path);
    add(&mut config.devices, edits.devices, |d| &d.container_path);
    config.cdi_devices = edits.cdi_devices;
    for (key, value) in edits.annotations {
        config.annotations.entry(key).or_insert(value);
    }
}

/// Gives back what pods hold that were deleted while no agent ran. Call it once, after the first list of pods.
pub fn release_orphans(agent: &Arc<Agent>, spared: &std::collections::BTreeSet<String>) {
    let mut orphans = &agent.devices.plugins.pods() | &agent.devices.claims.pods();
    orphans.extend(agent.devices.placement.iter().flat_map(Placement::pods));
    for pod in agent.pods.list() {
        orphans.remove(pod.uid());
    }
    for uid in orphans.into_iter().filter(|uid| !spared.contains(uid)) {
        let agent = agent.clone();
        tokio::spawn(agent.stop.clone().run_until_cancelled_owned(async move {
            let mut backoff = Backoff::new(ORPHAN_RETRY_MIN, ORPHAN_RETRY_MAX).with_factor(1.5);
            while let Err(error) = release_orphan(&agent, &uid).await {
                tracing::info!(uid, error, "waiting to release an orphaned pod's devices");
                tokio::time::sleep(backoff.next_pause()).await;
            }
        }));
    }
}

async fn release_orphan(agent: &Agent, uid: &str) -> Result<(), String> {
    if agent.cri.pod_view(uid).await.map_err(|e| e.to_string())?.any_running() {
        return Err("its containers still run".to_owned());
    }
    agent.devices.release(uid);
    agent.devices.claims.unprepare(uid).await
}
