//! What the agent stores about one volume of one pod: enough to unmount it without the API.
use super::plugin::Kind;
use crate::volumes::{mounts, pod_dir, pods_on_disk};
use keelson_stdx::atomic;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

const DIRECTORY: &str = "volume-records";
/// The `pod_uid` of a volume that is still staged after its last pod. Its record is in the kubelet's root.
pub const NO_POD: &str = "";

fn directory(root: &Path, pod_uid: &str) -> PathBuf {
    match pod_uid {
        NO_POD => root.join(DIRECTORY),
        uid => pod_dir(root, uid).join(DIRECTORY),
    }
}

/// How far a volume may have come. A call that timed out, or during which the agent died, may have succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Phase {
    /// Nothing is mounted, but the volume counts as in use.
    Reserved,
    MaybeStaged,
    MaybeMounted,
    Mounted,
}

/// The file `<pod directory>/volume-records/<volume>.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    pub pod_uid: String,
    /// The volume's name in the pod.
    pub volume: String,
    /// The name of the PersistentVolume, or else `volume`.
    pub name: String,
    /// Identifies the storage on this node, in the notation of `volumesInUse`.
    pub id: String,
    pub kind: Kind,
    pub driver: String,
    /// A CSI volume's handle, or the path of a local or hostPath volume.
    pub handle: String,
    pub claim: Option<String>,
    pub block: bool,
    pub read_only: bool,
    pub attachable: bool,
    /// The supplemental group that the PersistentVolume asks for.
    pub group: Option<i64>,
    /// The size up to which this node has expanded the volume.
    pub size_bytes: i64,
    /// The SELinux label that the mount gives to all of the volume's files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selinux_label: Option<String>,
    pub phase: Phase,
}

impl Record {
    /// The directory or device that containers get.
    pub fn target(&self, root: &Path) -> PathBuf {
        self.kind.plugin().target(root, self)
    }

    /// Whether both are volumes of one pod that name the same claim, and so have one mount.
    pub fn shares_mount(&self, other: &Record) -> bool {
        self.pod_uid == other.pod_uid && self.id == other.id && self.name == other.name
    }

    fn file(&self, root: &Path) -> PathBuf {
        directory(root, &self.pod_uid).join(format!("{}.json", self.volume))
    }

    /// Replaces the file as a whole.
    pub fn save(&self, root: &Path) -> io::Result<()> {
        let path = self.file(root);
        fs::create_dir_all(path.parent().unwrap_or(root))?;
        let text = serde_json::to_vec(self)?;
        // A power failure undoes the mounts of the other kinds, but a driver keeps state of its own.
        if self.kind != Kind::Csi {
            return atomic::write_unsynced(&path, &text, atomic::PUBLIC);
        }
        atomic::write(&path, &text, atomic::PUBLIC)?;
        path.ancestors().skip(1).take(2).try_for_each(atomic::sync_parent)
    }

    pub fn remove(&self, root: &Path) -> io::Result<()> {
        crate::remove_tree(&self.file(root))
    }

    /// The records of all pods. A volume counts as mounted only if the kernel agrees: the machine may have rebooted.
    pub fn load_all(root: &Path) -> Vec<Record> {
        let read = |path: &Path| -> io::Result<Record> {
            let mut record: Record = serde_json::from_slice(&fs::read(path)?)?;
            if !mounts::is_mounted(&record.target(root)) {
                record.phase = record.phase.min(Phase::MaybeMounted);
            }
            Ok(record)
        };
        let pods = pods_on_disk(root).into_iter().chain([NO_POD.to_owned()]);
        let files = pods
            .flat_map(|uid| fs::read_dir(directory(root, &uid)))
            .flatten()
            .flatten();
        let mut records = Vec::new();
        for path in files
            .map(|f| f.path())
            .filter(|p| p.extension().is_some_and(|e| e == "json"))
        {
            match read(&path) {
                Ok(record) => records.push(record),
                Err(error) => tracing::warn!(file = %path.display(), %error, "read the record of a volume"),
            }
        }
        records
    }
}
