//! Evicts pods when the node runs out of memory, disk or process ids, and when a pod exceeds its storage limits.
//!
//! Without pressure and without such limits a round reads a few small files and does not call the runtime.
mod disk_layout;
mod monitor;
pub mod settings;
mod victims;

pub use monitor::Pressure;

use crate::Result;
use crate::agent::Agent;
use crate::node::machine::Disk;
use crate::pod::PodExt;
use crate::pod::resources::is_critical;
use crate::pod_worker::{Cause, Ending};
use crate::stats::{self, Detail, RuntimeDisks, host};
use disk_layout::DiskLayout;
use k8s_openapi::api::core::v1::Pod;
use monitor::{Breach, Monitor, Observation};
use settings::Signal;
use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

const HARD_GRACE_SECONDS: i64 = 1;
/// How long the next round waits for an evicted pod, beyond its grace period.
const CLEANUP_SECONDS_MAX: u64 = 30;

struct Manager {
    agent: Arc<Agent>,
    monitor: Monitor,
    runtime_disks: Option<RuntimeDisks>,
    /// The uids of evicted pods that have not ended yet. One that hangs must not shield the next.
    evicted: HashSet<String>,
}

/// Never returns.
pub async fn run(agent: Arc<Agent>) {
    let settings = &agent.options.eviction;
    let mut manager = Manager {
        agent: agent.clone(),
        monitor: Monitor::new(settings),
        runtime_disks: None,
        evicted: HashSet::new(),
    };
    loop {
        match manager.round().await {
            Ok(true) => continue,
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "look for pods to evict"),
        }
        tokio::time::sleep(settings.interval).await;
    }
}

impl Manager {
    /// Returns whether a pod was evicted.
    async fn round(&mut self) -> Result<bool> {
        let agent = self.agent.clone();
        self.runtime_disks = agent.stats.runtime_disks(&agent.cri).await.cloned();
        self.evicted.retain(|uid| agent.admission.holds(uid));
        let breach = self.check();
        if self.enforce_limits().await? {
            return Ok(true);
        }
        let Some(signal) = breach.map(|breach| breach.threshold.signal) else {
            return Ok(false);
        };
        agent.node_event(
            "Warning",
            "EvictionThresholdMet",
            format!("Attempting to reclaim {}", victims::resource(signal)),
        );
        if Pressure::of(signal) == Pressure::Disk
            && let Err(error) = self.reclaim_disk(signal).await
        {
            tracing::warn!(%error, "remove dead containers and unused images");
        }
        match self.check() {
            Some(breach) => self.relieve(&breach).await,
            None => Ok(false),
        }
    }

    /// Observes all signals and publishes the node's conditions.
    fn check(&mut self) -> Option<Breach> {
        let agent = &self.agent;
        let breach = self.monitor.check(Instant::now(), |signal| {
            observe(
                agent,
                self.runtime_disks.as_ref().map(|disks| disks.images.as_path()),
                signal,
            )
        });
        let now = self.monitor.pressures();
        let before = agent.admission.set_pressures(now.clone());
        for (pressure, begins, ends) in [
            (Pressure::Memory, "NodeHasInsufficientMemory", "NodeHasSufficientMemory"),
            (Pressure::Disk, "NodeHasDiskPressure", "NodeHasNoDiskPressure"),
            (Pressure::Pid, "NodeHasInsufficientPID", "NodeHasSufficientPID"),
        ] {
            if now.contains(&pressure) != before.contains(&pressure) {
                let reason = if now.contains(&pressure) { begins } else { ends };
                agent.node_event(
                    "Normal",
                    reason,
                    format!("Node {} status is now: {reason}", agent.options.node_name),
                );
                agent.node_changed.notify_one();
            }
        }
        breach
    }

    fn disk_layout(&self) -> DiskLayout {
        DiskLayout::detect(&self.agent.options.root_dir, self.runtime_disks.as_ref())
    }

    fn candidates(&self) -> Vec<Arc<Pod>> {
        let mut pods = self.agent.admission.active_pods();
        pods.retain(|pod| !is_critical(pod) && !self.evicted.contains(pod.uid()));
        pods
    }

    async fn enforce_limits(&mut self) -> Result<bool> {
        let mut rest = self.candidates();
        let with_container_limits = rest
            .extract_if(.., |pod| victims::container_limits(pod).next().is_some())
            .collect();
        rest.retain(|pod| victims::volume_limits(pod).next().is_some());
        let mut all = stats::files_only(&self.agent, rest).await?;
        all.extend(stats::pods(&self.agent, with_container_limits, Detail::WithFiles).await?);
        let mut evictions = Vec::new();
        for stats in all {
            if let Some((signal, message)) =
                victims::exceeded_limit(&stats, self.disk_layout() == DiskLayout::SeparateRuntime)
            {
                let ending = Ending {
                    cause: Cause::StorageLimit,
                    message,
                    grace_seconds_max: Some(HARD_GRACE_SECONDS),
                };
                evictions.push(self.evict(&stats.pod, signal, ending));
            }
        }
        Ok(!futures::future::join_all(evictions).await.is_empty())
    }

    /// Frees what costs no pod, on the file system that the signal measures.
    async fn reclaim_disk(&self, signal: Signal) -> Result<()> {
        let layout = self.disk_layout();
        if layout.holds_pod_files(signal) {
            self.agent.log_archive.clear().await;
        }
        if layout.holds_writable_layers(signal) {
            self.remove_dead_containers().await?;
        }
        if layout.holds_images(signal) {
            self.agent.images.remove_unused(&self.agent).await?;
        }
        Ok(())
    }

    /// Removes the containers that have ended. The newest of each name stays, because restarts are planned by it.
    async fn remove_dead_containers(&self) -> Result<()> {
        let agent = &self.agent;
        for pod in agent.pods.list() {
            let view = agent.cri.pod_view(pod.uid()).await?;
            for dead in view
                .containers
                .iter()
                .filter(|c| c.exited() && view.latest(&c.name) != Some(c))
            {
                agent.cri.remove_container(&dead.id).await?;
                crate::logs::remove(&dead.log_path);
                agent.probes.forget(&dead.id);
            }
        }
        Ok(())
    }

    /// Evicts one pod.
    async fn relieve(&mut self, breach: &Breach) -> Result<bool> {
        let signal = breach.threshold.signal;
        let detail = if Pressure::of(signal) == Pressure::Disk {
            Detail::WithFiles
        } else {
            Detail::WithoutFiles
        };
        let pods = stats::pods(&self.agent, self.candidates(), detail).await?;
        let Some(victim) = victims::first(&pods, signal, self.disk_layout()) else {
            return Ok(false);
        };
        let grace_seconds_max = match breach.threshold.grace.is_zero() {
            true => Some(HARD_GRACE_SECONDS),
            false => Some(self.agent.options.eviction.pod_grace_seconds_max).filter(|seconds| *seconds >= 0),
        };
        let ending = Ending {
            cause: Cause::Pressure,
            message: victims::message(victim, breach),
            grace_seconds_max,
        };
        self.evict(&victim.pod, signal.as_str(), ending).await;
        Ok(true)
    }

    /// Begins an eviction. The future resolves when the pod's resources should be free.
    fn evict(&mut self, pod: &Pod, signal: &'static str, ending: Ending) -> impl Future<Output = ()> + use<> {
        let name = pod.full_name();
        tracing::info!(pod = name, signal, why = ending.message, "evicting");
        self.agent.metrics.evictions.with(&[signal]).inc();
        self.evicted.insert(pod.uid().to_owned());
        let bound = Duration::from_secs(ending.grace_seconds_max.unwrap_or(0).unsigned_abs() + CLEANUP_SECONDS_MAX);
        let cleaned_up = self.agent.pods.end(pod.uid(), ending);
        async move {
            if tokio::time::timeout(bound, cleaned_up).await.is_err() {
                tracing::warn!(pod = name, "an evicted pod is not cleaned up yet");
            }
        }
    }
}

fn observe(agent: &Agent, image_mount: Option<&Path>, signal: Signal) -> Option<Observation> {
    let bytes = |path| Disk::of(path).map(|disk| (disk.free, disk.usable));
    let inodes = |path| Disk::of(path).map(|disk| (disk.inodes_free, disk.inodes));
    let (available, capacity) = match signal {
        Signal::Memory => (host::memory_available()?, agent.machine.memory_bytes),
        Signal::AllocatableMemory => {
            let memory = agent.cgroups.all_pods().memory()?;
            (memory.available()?.try_into().ok()?, memory.limit?.try_into().ok()?)
        }
        Signal::NodeFs => bytes(agent.options.root_dir.as_path())?,
        Signal::NodeFsInodes => inodes(agent.options.root_dir.as_path())?,
        Signal::ImageFs => bytes(image_mount?)?,
        Signal::ImageFsInodes => inodes(image_mount?)?,
        Signal::Pids => host::pids().map(|(used, limit)| (limit.saturating_sub(used), limit))?,
    };
    // btrfs reports no inodes at all.
    (capacity > 0).then_some(Observation { available, capacity })
}
