//! A pod's volumes on this node: made before its containers, refreshed while it runs, removed after it.
//!
//! Layout (upstream's): `<root>/pods/<uid>/volumes/kubernetes.io~<kind>/<name>`, subPaths under
//! `<root>/pods/<uid>/volume-subpaths`. Everything here may be called again at any time: what stands is kept.
//! Volumes whose files the kubelet writes itself are set up here, and all others in [`external`].
pub mod atomic;
mod empty_dir;
mod external;
mod host_path;
pub mod inside;
pub mod mounts;
pub mod payload;
pub mod pod_certificates;
pub mod token;
pub mod tree;
pub mod trust_bundles;
mod usage;

pub use external::csi::Registration as CsiRegistration;
pub use external::{Figures, Volumes, figures, node_registered, resume};

use crate::agent::Agent;
use crate::pod::PodExt;
use crate::pod::fields::Facts;
use crate::{Error, Result};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Container, EmptyDirVolumeSource, Pod, Volume};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Where each volume is, and when to come again.
#[derive(Clone, Debug, Default)]
pub struct Ready {
    pub paths: BTreeMap<String, PathBuf>,
    /// Block volumes.
    pub devices: BTreeMap<String, PathBuf>,
    /// Volumes that no container may write to.
    pub read_only: BTreeSet<String>,
    /// Supplemental groups that PersistentVolumes ask for.
    pub groups: BTreeSet<i64>,
    /// Volumes that get the container's SELinux label, on a machine that has SELinux.
    pub relabel: BTreeSet<String>,
    /// Some volume has never been set up, so no container may start.
    pub pending: bool,
    /// Volumes for which the node has no attachment left. The pod must go to another node.
    pub over_limit: Vec<String>,
    /// Why volumes could not be set up or refreshed, by their names.
    pub failures: BTreeMap<String, String>,
    pub renew_at: Option<Timestamp>,
}

pub fn pod_dir(root: &Path, uid: &str) -> PathBuf {
    root.join("pods").join(uid)
}

fn volume_dir(root: &Path, uid: &str, kind: &str, name: &str) -> PathBuf {
    pod_dir(root, uid)
        .join("volumes")
        .join(format!("kubernetes.io~{kind}"))
        .join(name)
}

/// Makes or refreshes the volumes that the pod uses, but those of images, which the runtime mounts itself. One volume
/// that fails does not hold up the others, and one that was set up once stays usable.
///
/// `checked` remembers the hostPath volumes that have passed their check.
pub async fn setup(agent: &Arc<Agent>, pod: &Arc<Pod>, facts: &Facts, checked: &mut BTreeSet<String>) -> Ready {
    let (mut ready, used) = (Ready::default(), usage::used(pod));
    // All files are gathered before any is written, so a pod that is over its budget takes no room.
    let (mut gatherer, mut gathered) = (payload::Gatherer::new(agent, pod, facts), Vec::new());
    let volumes = pod.spec().volumes.iter().flatten();
    let volumes = Vec::from_iter(volumes.filter(|v| v.image.is_none() && used.contains(&*v.name)));
    let began = std::time::Instant::now();
    for &volume in &volumes {
        let dir = |kind| volume_dir(&agent.options.root_dir, pod.uid(), kind, &volume.name);
        if external::handles(volume) {
            external::request(agent, pod, volume, &mut ready);
        } else if let Some(source) = &volume.host_path {
            let outcome = if checked.contains(&volume.name) {
                Ok(())
            } else {
                host_path::check(source.clone()).await
            };
            checked.extend(outcome.is_ok().then(|| volume.name.clone()));
            ready.add(volume, outcome.map(|()| PathBuf::from(&source.path)));
        } else if let Some(source) = &volume.empty_dir {
            let dir = dir("empty-dir");
            ready.add(volume, empty_dir::ensure(&dir, source, pod, facts).map(|()| dir));
        } else if let Some(kind) = payload::kind(volume) {
            let files = match gatherer.is_over_budget() {
                true => None,
                false => Some(gatherer.gather(volume).await),
            };
            gathered.push((volume, dir(kind), files));
        } else {
            let why = format!("volume {:?} is of a type that this node does not support", volume.name);
            ready.add(volume, Err(Error::Config(why)));
        }
    }
    for (volume, dir, files) in gathered {
        let outcome = match files {
            Some(Ok(files)) if !gatherer.is_over_budget() => {
                ready.renew_at = ready.renew_at.into_iter().chain(files.renew_at).min();
                write_files(&dir, volume, files, pod, facts).await
            }
            Some(Err(error)) => Err(error),
            _ => Ok(()),
        };
        ready
            .failures
            .extend(outcome.err().map(|error| (volume.name.clone(), error.to_string())));
        ready.pending |= !atomic::is_written(&dir);
        ready.read_only.insert(volume.name.clone());
        ready.add(volume, Ok(dir));
    }
    agent.metrics.mounted(pod, volumes.into_iter(), &ready, began);
    ready
}

impl Ready {
    fn add(&mut self, volume: &Volume, path: Result<PathBuf>) {
        match path {
            Ok(path) => {
                self.paths.insert(volume.name.clone(), path);
                // A new label would lock the host's own programs out of their files.
                self.relabel
                    .extend(volume.host_path.is_none().then(|| volume.name.clone()));
            }
            Err(error) => {
                self.failures.insert(volume.name.clone(), error.to_string());
                self.pending = true;
            }
        }
    }
}

async fn write_files(dir: &Path, volume: &Volume, gathered: payload::Gathered, pod: &Pod, facts: &Facts) -> Result<()> {
    let place = EmptyDirVolumeSource {
        medium: volume.config_map.is_none().then(|| "Memory".to_owned()),
        size_limit: None,
    };
    empty_dir::ensure(dir, &place, pod, facts)?;
    let (dir, group) = (dir.to_owned(), fs_group(pod));
    // Ends on another thread: a tmpfs is fast, a configMap's disk may not be.
    let written = tokio::task::spawn_blocking(move || {
        atomic::make_mount_points(&dir, &gathered.mount_points, group)?;
        atomic::write(&dir, &gathered.files, group).map(drop)
    });
    written
        .await
        .map_err(|e| Error::Config(format!("write volume {}: {e}", volume.name)))?
}

/// Runs `work` on `path` on a thread that may block. `verb` begins the error message.
///
/// A user's path may be on a share whose server is gone, and the runtime's threads also serve the API and the datastore.
async fn blocking<T: Send + 'static>(
    verb: &'static str,
    path: PathBuf,
    work: impl FnOnce(&Path) -> std::io::Result<T> + Send + 'static,
) -> Result<T> {
    let what = format!("{verb} {}", path.display());
    // Boxed, so that the runtime's task code is compiled once per result type.
    let work: Box<dyn FnOnce() -> std::io::Result<T> + Send> = Box::new(move || work(&path));
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|e| Err(e.into())).map_err(Error::io(what))
}

fn fs_group(pod: &Pod) -> Option<u32> {
    let group = pod.security_context()?.fs_group?;
    u32::try_from(group).ok()
}

fn make_dir(dir: &Path, mode: u32) -> Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    let what = || format!("make {}", dir.display());
    fs::create_dir_all(dir).map_err(Error::io(what()))?;
    fs::set_permissions(dir, fs::Permissions::from_mode(mode)).map_err(Error::io(what()))
}

/// What the runtime mounts for a subPath.
pub async fn subpath(
    agent: &Agent,
    pod: &Pod,
    c: &Container,
    index: usize,
    volume: &str,
    base: &Path,
    sub: &str,
) -> Result<PathBuf> {
    let target = pod_dir(&agent.options.root_dir, pod.uid())
        .join("volume-subpaths")
        .join(volume)
        .join(&c.name)
        .join(index.to_string());
    let (sub, bound) = (crate::pod::paths::in_volume(sub), target.clone());
    let prepare = blocking("stat", base.to_owned(), move |base| {
        fs::metadata(base)?;
        let step = match base.join(&sub).symlink_metadata() {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => "create subPath directory",
            _ => "prepare subPath",
        };
        Ok((step, inside::bind_subpath(base, &sub, &bound)))
    });
    let (step, outcome) = prepare.await?;
    outcome.map_err(|error| {
        // The cause would show the pod's owner what exists outside of the volume.
        tracing::warn!(pod = pod.full_name(), %error, "prepare a subPath");
        Error::Config(format!(
            "failed to {step} for volumeMount {volume:?} of container {:?}",
            c.name
        ))
    })?;
    Ok(target)
}

/// A restarted container sees the subPath as it is now.
pub async fn forget_subpaths(root: &Path, uid: &str, container: &str) -> Result<()> {
    let volumes = fs::read_dir(pod_dir(root, uid).join("volume-subpaths"));
    for volume in volumes.into_iter().flatten().flatten() {
        let unmount = |dir: &Path| {
            mounts::unmount_below(dir);
            Ok(())
        };
        blocking("unmount", volume.path().join(container), unmount).await?;
    }
    Ok(())
}

/// Unmounts the pod's volumes and removes its directory. It never removes data through a mount.
pub async fn teardown(agent: &Arc<Agent>, uid: &str) -> Result<()> {
    if uid.is_empty() || uid.contains('/') || uid.starts_with('.') {
        return Err(Error::Config(format!("{uid:?} is no pod uid")));
    }
    let dir = pod_dir(&agent.options.root_dir, uid);
    let clear = |dir: &Path| {
        mounts::unmount_below(dir);
        tree::remove_tree(dir)
    };
    // A subPath would keep a volume's filesystem in use after its driver has unstaged it.
    blocking("remove", dir.join("volume-subpaths"), clear).await?;
    external::release(agent, uid).await?;
    blocking("remove", dir, clear).await
}

/// Uids of pods that have a directory here.
pub fn pods_on_disk(root: &Path) -> Vec<String> {
    let Ok(entries) = fs::read_dir(root.join("pods")) else {
        return Vec::new();
    };
    entries
        .flatten()
        .filter_map(|e| e.file_name().into_string().ok())
        .collect()
}
