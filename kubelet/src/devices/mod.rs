//! Devices for containers: from device plugins, and from the drivers of dynamic resource allocation (DRA).
//!
//! Invariants: what a pod holds is on disk before a container can use it, and is given back only after the pod's
//! containers have ended. A container gets all of its devices or does not start.
mod cdi;
mod checkpoint;
mod dra;
mod plugin;
mod pod_resources;
mod socket;

pub use plugin::Unavailable;

use crate::Options;
use crate::agent::Agent;
use crate::plugins::Handler;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_client::Client;
use keelson_proto::cri;
use keelson_stdx::Backoff;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

const ORPHAN_RETRY_MIN: Duration = Duration::from_millis(200);
const ORPHAN_RETRY_MAX: Duration = Duration::from_secs(30);

pub struct Devices {
    pub plugins: plugin::Plugins,
    pub claims: dra::Claims,
}

impl Devices {
    /// Reads the checkpoints.
    pub fn open(options: &Options, client: &Client, stop: &CancellationToken) -> crate::Result<Self> {
        Ok(Devices {
            plugins: plugin::Plugins::open(&options.root_dir)?,
            claims: dra::Claims::open(options, client, stop)?,
        })
    }
}

/// Opens the kubelet's two sockets. Returns the handlers for `plugins_registry`.
pub fn start(agent: &Arc<Agent>, tasks: &TaskTracker) -> [Arc<dyn Handler>; 2] {
    let registrar = plugin::Registrar::start(agent.clone());
    for (folder, routes) in [
        (plugin::FOLDER, registrar.routes()),
        ("pod-resources", pod_resources::routes(agent.clone())),
    ] {
        let dir = agent.options.root_dir.join(folder);
        match socket::bind(&dir) {
            Ok(listener) => drop(tasks.spawn(socket::serve(listener, routes, agent.stop.clone()))),
            // Pods without devices run all the same.
            Err(error) => tracing::error!(dir = %dir.display(), %error, "open kubelet.sock"),
        }
    }
    [Arc::new(registrar), Arc::new(agent.devices.claims.drivers.clone())]
}

/// What its devices add to a container: variables, mounts, device nodes, annotations and CDI devices.
pub async fn edits(agent: &Agent, pod: &Pod, c: &Container) -> Result<cri::ContainerConfig, String> {
    let mut edits = agent.devices.plugins.before_start(pod, c).await?;
    let claimed = agent.devices.claims.of_container(pod, c)?;
    let names = claimed
        .into_iter()
        .flat_map(|(_, devices)| devices)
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
    agent.devices.plugins.release(uid);
    agent.devices.claims.unprepare(uid).await
}
