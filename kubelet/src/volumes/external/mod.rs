//! Volumes whose data is not the kubelet's: claims, NFS shares and CSI volumes (upstream: pkg/kubelet/volumemanager).
//!
//! Each volume of a pod has a task ([`task`]) that mounts, refreshes and unmounts it through its [`plugin::Plugin`].
//! The pod's worker only reads the outcome, so a slow driver never delays it and a call is never abandoned halfway.
//!
//! A [`Record`] is written before each step that may mount something. The node-wide state (which volumes are staged
//! and in use, and by whom) is the sum of the records, so a new agent has it after reading them.
mod api;
mod attach;
pub mod csi;
mod expand;
mod failure;
mod figures;
mod group;
mod local;
mod nfs;
mod plugin;
mod programs;
mod record;
mod selinux;
mod source;
mod task;

pub use figures::{Figures, figures};

use super::Ready;
use crate::agent::Agent;
use crate::cri::events::Wake;
use crate::pod::PodExt;
use crate::{Error, Result};
use k8s_openapi::api::core::v1::{Node, Pod, Volume};
use parking_lot::Mutex;
use record::{Phase, Record};
use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio_util::sync::CancellationToken;

/// How long one call of [`release`] waits. The tasks continue after it.
const RELEASE_WAIT: Duration = Duration::from_secs(10);

/// One volume of one pod.
#[derive(Default)]
struct Entry {
    /// Only the entry's task changes it.
    record: Mutex<Option<Record>>,
    /// Set when the task is spawned.
    task: OnceLock<()>,
    /// Set when the task has given up, because the node can attach no more volumes.
    over_limit: OnceLock<()>,
    refresh: Notify,
    unwanted: CancellationToken,
    released: CancellationToken,
    figures: figures::Cache,
}

impl Entry {
    fn record(&self) -> Option<Record> {
        self.record.lock().clone()
    }

    fn mounted(&self) -> Option<Record> {
        self.record().filter(|r| r.phase == Phase::Mounted)
    }
}

/// The external volumes of this node.
pub struct Volumes {
    /// By pod uid and by the volume's name in the pod.
    entries: Mutex<HashMap<String, BTreeMap<String, Arc<Entry>>>>,
    /// By [`Record::id`].
    locks: Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>,
    in_use: attach::InUse,
    drivers: csi::Drivers,
    wake: Wake,
}

impl Volumes {
    /// Reads the records below `root`. `wake` gets the uid of a pod whose volume has become ready.
    pub fn load(root: &Path, wake: Wake) -> Self {
        let mut entries: HashMap<_, BTreeMap<_, _>> = HashMap::new();
        for record in Record::load_all(root) {
            let of_pod = entries.entry(record.pod_uid.clone()).or_default();
            let entry: &mut Arc<Entry> = of_pod.entry(record.volume.clone()).or_default();
            *entry.record.lock() = Some(record);
        }
        Volumes {
            entries: Mutex::new(entries),
            locks: Mutex::default(),
            in_use: attach::InUse::default(),
            drivers: csi::Drivers::default(),
            wake,
        }
    }

    fn of_pod(&self, uid: &str) -> Vec<Arc<Entry>> {
        self.entries
            .lock()
            .get(uid)
            .into_iter()
            .flat_map(BTreeMap::values)
            .cloned()
            .collect()
    }

    fn records(&self, wanted: &dyn Fn(&Record) -> bool) -> Vec<Record> {
        let entries = self.entries.lock();
        let all = entries.values().flat_map(BTreeMap::values);
        all.filter_map(|e| e.record.lock().as_ref().filter(|r| wanted(r)).cloned())
            .collect()
    }

    /// The other users of the storage behind `record`.
    fn others(&self, record: &Record) -> Vec<Record> {
        self.records(&|r| r.id == record.id && (r.pod_uid != record.pod_uid || r.volume != record.volume))
    }

    /// Serializes the operations on the storage behind `record`, across pods.
    async fn lock(&self, record: &Record) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(&record.id).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(record.id.clone(), Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }
}

/// Whether `volume` belongs to this module.
pub fn handles(volume: &Volume) -> bool {
    volume.persistent_volume_claim.is_some()
        || volume.ephemeral.is_some()
        || volume.csi.is_some()
        || volume.nfs.is_some()
}

/// Starts to mount the volume, and adds it to `ready` once it is mounted.
pub fn request(agent: &Arc<Agent>, pod: &Arc<Pod>, volume: &Volume, ready: &mut Ready) {
    let name = volume.name.clone();
    let entry = {
        let mut entries = agent.volumes.entries.lock();
        entries
            .entry(pod.uid().to_owned())
            .or_default()
            .entry(name.clone())
            .or_default()
            .clone()
    };
    task::ensure(agent, &entry, Some((pod, volume)));
    let Some(record) = entry.mounted() else {
        ready.pending = true;
        ready.over_limit.extend(entry.over_limit.get().map(|()| name));
        return;
    };
    entry.refresh.notify_one();
    if record.read_only || source::claimed_read_only(volume) {
        ready.read_only.insert(name.clone());
    }
    ready.groups.extend(record.group);
    let target = record.target(&agent.options.root_dir);
    // The runtime cannot label a read-only mount, and would not create the container.
    if agent.machine.selinux
        && !record.read_only
        && record.selinux_label.is_none()
        && record.kind.plugin().is_relabelled(&target)
    {
        ready.relabel.insert(name.clone());
    }
    let paths = if record.block {
        &mut ready.devices
    } else {
        &mut ready.paths
    };
    paths.insert(name, target);
}

/// Unmounts the external volumes of a pod whose containers have ended.
pub async fn release(agent: &Arc<Agent>, uid: &str) -> Result<()> {
    let entries = agent.volumes.of_pod(uid);
    for entry in &entries {
        entry.unwanted.cancel();
        task::ensure(agent, entry, None);
    }
    let all = futures::future::join_all(entries.iter().map(|e| e.released.cancelled()));
    if tokio::time::timeout(RELEASE_WAIT, all).await.is_err() {
        return Err(Error::Config("some volumes are not unmounted yet".into()));
    }
    agent.volumes.entries.lock().remove(uid);
    Ok(())
}

/// Goes on unstaging the volumes that an earlier agent's pods have left.
pub fn resume(agent: &Arc<Agent>) {
    for entry in agent.volumes.of_pod(record::NO_POD) {
        task::ensure(agent, &entry, None);
    }
}

/// Brings the CSINode and `volumesInUse` up to date, before the Node becomes Ready.
pub async fn node_registered(agent: &Agent, node: &Node) -> Result<()> {
    csi::node_registered(agent, node).await?;
    attach::node_registered(agent, node).await
}
