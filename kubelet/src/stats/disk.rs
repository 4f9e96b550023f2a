//! What a pod's logs, local volumes and other writable files occupy.
use crate::pod::PodExt;
use crate::pod::files::Writable;
use crate::{Options, pod_worker, volumes};
use k8s_openapi::api::core::v1::{Pod, Volume};
use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Used {
    pub bytes: u64,
    pub inodes: u64,
}

impl Used {
    pub fn plus(self, other: Used) -> Used {
        Used {
            bytes: self.bytes.saturating_add(other.bytes),
            inodes: self.inodes.saturating_add(other.inodes),
        }
    }
}

/// A volume whose files the kubelet keeps.
pub struct LocalVolume {
    pub name: String,
    pub path: PathBuf,
    pub used: Used,
    /// Whether it counts as `ephemeral-storage`. Volumes in memory do not.
    pub on_disk: bool,
}

#[derive(Default)]
pub struct PodFiles {
    pub volumes: Vec<LocalVolume>,
    /// By container name.
    pub logs: BTreeMap<String, Used>,
    /// All that is [`Writable`].
    others: Used,
}

impl PodFiles {
    /// Walks the pod's folders. It blocks.
    pub fn measure(options: &Options, pod: &Pod) -> PodFiles {
        let root = volumes::pod_dir(&options.root_dir, pod.uid()).join("volumes");
        let volume = |volume: &Volume| {
            let (plugin, on_disk) = plugin(volume)?;
            let path = root.join(format!("kubernetes.io~{plugin}")).join(&volume.name);
            Some(LocalVolume {
                name: volume.name.clone(),
                used: walk(&path)?,
                path,
                on_disk,
            })
        };
        let logs = pod_worker::log_dir(&options.pod_logs_dir, pod.namespace(), pod.name(), pod.uid());
        let logs = fs::read_dir(logs).into_iter().flatten().flatten();
        PodFiles {
            others: Writable::ALL
                .iter()
                .filter_map(|file| walk(&file.path(&options.root_dir, pod.uid())))
                .fold(Used::default(), Used::plus),
            volumes: pod.spec().volumes.iter().flatten().filter_map(volume).collect(),
            logs: logs
                .filter_map(|entry| entry.file_name().into_string().ok().zip(walk(&entry.path())))
                .collect(),
        }
    }

    pub fn on_disk(&self) -> Used {
        let volumes = self
            .volumes
            .iter()
            .filter(|volume| volume.on_disk)
            .map(|volume| volume.used);
        volumes.chain(self.logs.values().copied()).fold(self.others, Used::plus)
    }

    pub fn logs_of(&self, container: &str) -> Used {
        self.logs.get(container).copied().unwrap_or_default()
    }
}

/// The folder of the volume's kind, and whether it is on disk.
fn plugin(volume: &Volume) -> Option<(&'static str, bool)> {
    match volume {
        Volume {
            empty_dir: Some(dir), ..
        } => Some(("empty-dir", dir.medium.as_deref().is_none_or(str::is_empty))),
        Volume {
            config_map: Some(_), ..
        } => Some(("configmap", true)),
        Volume { secret: Some(_), .. } => Some(("secret", false)),
        Volume { projected: Some(_), .. } => Some(("projected", false)),
        Volume {
            downward_api: Some(_), ..
        } => Some(("downward-api", false)),
        _ => None,
    }
}

/// Counts as `du -x` does. Files that vanish meanwhile are skipped.
fn walk(root: &Path) -> Option<Used> {
    let used = |meta: &fs::Metadata| Used {
        bytes: meta.blocks().saturating_mul(BLOCK_BYTES),
        inodes: 1,
    };
    let top = fs::symlink_metadata(root).ok()?;
    let (mut total, mut linked) = (used(&top), HashSet::new());
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let Ok(meta) = entry.metadata() else { continue };
            if meta.is_dir() {
                if meta.dev() != top.dev() {
                    continue;
                }
                folders.push(entry.path());
            } else if meta.nlink() > 1 && !linked.insert(meta.ino()) {
                continue;
            }
            total = total.plus(used(&meta));
        }
    }
    Some(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_holes_take_no_room() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir(at("sub")).unwrap();
        fs::write(at("sub/data"), vec![1; 1 << 20]).unwrap();
        fs::hard_link(at("sub/data"), at("hard")).unwrap();
        std::os::unix::fs::symlink(dir.path(), at("loop")).unwrap();
        fs::File::create(at("sparse")).unwrap().set_len(1 << 30).unwrap();
        let used = walk(dir.path()).unwrap();
        assert_eq!((used.bytes >> 20, used.inodes), (1, 5));
    }
}
