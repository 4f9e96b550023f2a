//! What the node, its pods and their containers use. Everything is read on demand; nothing polls.
//!
//! CPU and memory come from cgroups. A container without a cgroup on the host, as in a VM, has the runtime's figures.
pub mod disk;
pub mod host;

use crate::agent::Agent;
use crate::cgroups::usage::{Group, Memory};
use crate::cri::{Cri, labels};
use crate::pod::PodExt;
use crate::{Error, Result};
use disk::{PodFiles, Used};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use keelson_proto::cri as pb;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The result of a walk is kept this many times as long as the walk took,
const WALK_KEEP_FACTOR: u32 = 1000;
/// but for no more than this many eviction intervals.
const WALK_KEEP_INTERVALS_MAX: u32 = 6;

/// One reading of CPU and memory.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    pub at: Timestamp,
    pub cpu_nanos: u64,
    pub memory: Memory,
}

impl Usage {
    fn now(cpu_nanos: u64, memory: Memory) -> Usage {
        Usage {
            at: Timestamp::now(),
            cpu_nanos,
            memory,
        }
    }

    pub fn of(group: &Group<'_>) -> Option<Usage> {
        Some(Usage::now(group.cpu_nanos()?, group.memory()?))
    }

    fn reported(stats: &pb::ContainerStats) -> Option<Usage> {
        let reported = stats.memory?;
        let memory = Memory {
            usage: value(reported.usage_bytes),
            working_set: value(reported.working_set_bytes),
            rss: value(reported.rss_bytes),
            swap: value(stats.swap.and_then(|swap| swap.swap_usage_bytes)),
            page_faults: value(reported.page_faults),
            major_page_faults: value(reported.major_page_faults),
            ..Memory::default()
        };
        Some(Usage::now(
            value(stats.cpu.and_then(|cpu| cpu.usage_core_nano_seconds)),
            memory,
        ))
    }
}

fn value(number: Option<pb::UInt64Value>) -> u64 {
    number.map_or(0, |number| number.value)
}

impl From<&pb::FilesystemUsage> for Used {
    fn from(usage: &pb::FilesystemUsage) -> Used {
        Used {
            bytes: value(usage.used_bytes),
            inodes: value(usage.inodes_used),
        }
    }
}

/// A container that runs.
#[derive(Default)]
pub struct ContainerStats {
    pub id: String,
    pub name: String,
    pub image: String,
    pub started_at: Timestamp,
    pub usage: Usage,
    pub writable_layer: Used,
}

/// An admitted pod that has not ended.
#[derive(Default)]
pub struct PodStats {
    pub pod: Arc<Pod>,
    /// The id and start of its ready sandbox.
    pub sandbox: Option<(String, Timestamp)>,
    /// `None` before the pod has a cgroup.
    pub usage: Option<Usage>,
    pub pids: Option<u64>,
    pub containers: Vec<ContainerStats>,
    /// Empty unless [`Detail::WithFiles`] was asked for.
    pub files: Arc<PodFiles>,
}

impl PodStats {
    pub fn writable_layers(&self) -> Used {
        self.containers
            .iter()
            .map(|c| c.writable_layer)
            .fold(Used::default(), Used::plus)
    }

    pub fn ephemeral_storage(&self) -> Used {
        self.writable_layers().plus(self.files.on_disk())
    }

    /// The interfaces in the network namespace of the pod, whose cgroup is `group`.
    pub fn interfaces(&self, group: &Group<'_>) -> Vec<host::Interface> {
        let mut ids = self
            .sandbox
            .iter()
            .map(|(id, _)| id)
            .chain(self.containers.iter().map(|c| &c.id));
        ids.find_map(|id| group.child(id).first_process())
            .map(host::interfaces)
            .unwrap_or_default()
    }
}

/// Whether to walk the folders of pods, which is the expensive part.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    WithoutFiles,
    WithFiles,
}

/// A path on each of the runtime's file systems.
#[derive(Clone)]
pub struct RuntimeDisks {
    pub images: PathBuf,
    pub writable_layers: PathBuf,
}

/// What is kept between readings.
#[derive(Default)]
pub struct Stats {
    runtime_disks: OnceLock<RuntimeDisks>,
    /// With the time of expiry, by pod uid.
    files: Mutex<HashMap<String, (Instant, Arc<PodFiles>)>>,
    /// The last reading and the rate that it gave. The keys of a pod and its containers start with its uid.
    cpu: Mutex<HashMap<String, (Timestamp, u64, u64)>>,
}

impl Stats {
    /// Returns where the runtime keeps its files, or `None` while it does not say.
    pub async fn runtime_disks(&self, cri: &Cri) -> Option<&RuntimeDisks> {
        if let Some(known) = self.runtime_disks.get() {
            return Some(known);
        }
        let response = cri.image_fs().await.ok()?;
        let disks = RuntimeDisks {
            images: response.image_filesystems.into_iter().next()?.fs_id?.mountpoint.into(),
            writable_layers: response
                .container_filesystems
                .into_iter()
                .next()?
                .fs_id?
                .mountpoint
                .into(),
        };
        Some(self.runtime_disks.get_or_init(|| disks))
    }

    /// Nanocores used since an earlier call with this key, or else since `started_at`.
    pub fn cpu_rate(&self, key: &str, started_at: Timestamp, usage: &Usage) -> u64 {
        let mut all = self.cpu.lock();
        let start = (started_at, 0, 0);
        let last = all.entry(key.to_owned()).or_insert(start);
        if last.0 < started_at {
            *last = start;
        }
        let seconds = usage.at.duration_since(last.0).as_secs_f64();
        // A shorter window shows mostly noise.
        if seconds >= 1.0 {
            *last = (
                usage.at,
                usage.cpu_nanos,
                (usage.cpu_nanos.saturating_sub(last.1) as f64 / seconds) as u64,
            );
        }
        last.2
    }

    /// The pod is gone.
    pub fn forget(&self, uid: &str) {
        self.files.lock().remove(uid);
        // A summary that was being collected may have brought back the samples of an earlier pod.
        let now = Timestamp::now();
        self.cpu
            .lock()
            .retain(|key, (sampled, ..)| !key.starts_with(uid) && now.duration_since(*sampled).as_hours() < 1);
    }
}

/// Reads the figures of these pods, in the order of namespace and name.
pub async fn pods(agent: &Arc<Agent>, mut pods: Vec<Arc<Pod>>, detail: Detail) -> Result<Vec<PodStats>> {
    if pods.is_empty() {
        return Ok(Vec::new());
    }
    pods.sort_by(|a, b| (a.namespace(), a.name()).cmp(&(b.namespace(), b.name())));
    let cri = &agent.cri;
    let (stats, containers, sandboxes) = tokio::try_join!(
        cri.container_stats(),
        cri.list_containers(None),
        cri.list_sandboxes(None)
    )?;
    let stats = stats
        .into_iter()
        .filter_map(|mut s| Some((s.attributes.take()?.id, s)))
        .collect();
    let listed = Listed {
        stats,
        containers,
        sandboxes,
    };
    blocking(agent, move |agent| {
        pods.into_iter().map(|pod| listed.read(agent, pod, detail)).collect()
    })
    .await
}

/// Reads only [`PodStats::files`], which needs no runtime.
pub async fn files_only(agent: &Arc<Agent>, pods: Vec<Arc<Pod>>) -> Result<Vec<PodStats>> {
    if pods.is_empty() {
        return Ok(Vec::new());
    }
    blocking(agent, |agent| {
        pods.into_iter()
            .map(|pod| PodStats {
                files: files(agent, &pod),
                pod,
                ..PodStats::default()
            })
            .collect()
    })
    .await
}

/// Runs work that reads many files on a thread of its own.
pub async fn blocking<T: Send + 'static>(
    agent: &Arc<Agent>,
    read: impl FnOnce(&Agent) -> T + Send + 'static,
) -> Result<T> {
    let agent = agent.clone();
    let done = tokio::task::spawn_blocking(move || read(&agent)).await;
    done.map_err(|error| Error::io("read usage figures")(error.into()))
}

fn files(agent: &Agent, pod: &Pod) -> Arc<PodFiles> {
    let began = Instant::now();
    if let Some((_, files)) = agent
        .stats
        .files
        .lock()
        .get(pod.uid())
        .filter(|(expiry, _)| *expiry > began)
    {
        return files.clone();
    }
    let files = Arc::new(PodFiles::measure(&agent.options, pod));
    let keep: Duration =
        (began.elapsed() * WALK_KEEP_FACTOR).min(agent.options.eviction.interval * WALK_KEEP_INTERVALS_MAX);
    if agent.admission.holds(pod.uid()) {
        agent
            .stats
            .files
            .lock()
            .insert(pod.uid().to_owned(), (Instant::now() + keep, files.clone()));
    }
    files
}

/// The runtime's answers.
struct Listed {
    /// By container id.
    stats: HashMap<String, pb::ContainerStats>,
    containers: Vec<pb::Container>,
    sandboxes: Vec<pb::PodSandbox>,
}

impl Listed {
    fn read(&self, agent: &Agent, pod: Arc<Pod>, detail: Detail) -> PodStats {
        let group = agent.cgroups.of_pod(&pod);
        let own = |labels: &HashMap<String, String>| labels.get(labels::POD_UID).is_some_and(|uid| uid == pod.uid());
        let time = |nanos| crate::cri::view::timestamp(nanos).unwrap_or_default();
        let container = |c: &pb::Container| {
            let (name, reported) = (c.labels.get(labels::CONTAINER_NAME)?, self.stats.get(&c.id));
            let declared = pod.containers().find(|d| d.name == *name);
            Some(ContainerStats {
                id: c.id.clone(),
                name: name.clone(),
                image: declared
                    .and_then(|d| d.image.clone())
                    .unwrap_or_else(|| c.image_ref.clone()),
                started_at: time(c.created_at),
                usage: Usage::of(&group.child(&c.id)).or_else(|| Usage::reported(reported?))?,
                writable_layer: reported
                    .and_then(|s| s.writable_layer.as_ref())
                    .map(Used::from)
                    .unwrap_or_default(),
            })
        };
        let running = self
            .containers
            .iter()
            .filter(|c| c.state() == pb::ContainerState::ContainerRunning && own(&c.labels));
        let sandbox = self
            .sandboxes
            .iter()
            .find(|s| s.state() == pb::PodSandboxState::SandboxReady && own(&s.labels));
        PodStats {
            sandbox: sandbox.map(|s| (s.id.clone(), time(s.created_at))),
            usage: Usage::of(&group),
            pids: group.pids(),
            containers: running.filter_map(container).collect(),
            files: match detail {
                Detail::WithFiles => files(agent, &pod),
                Detail::WithoutFiles => Arc::default(),
            },
            pod,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_pod_drops_its_cpu_samples_and_all_abandoned_ones() {
        let stats = Stats::default();
        let current = Usage::now(0, Memory::default());
        stats.cpu_rate("abandoned", Timestamp::UNIX_EPOCH, &Usage::default());
        for key in ["ended", "ended/container", "running"] {
            stats.cpu_rate(key, Timestamp::UNIX_EPOCH, &current);
        }
        stats.forget("ended");
        assert_eq!(stats.cpu.lock().keys().collect::<Vec<_>>(), ["running"]);
    }
}
