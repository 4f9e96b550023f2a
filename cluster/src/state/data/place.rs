//! Data on another disk. The usual path becomes a symbolic link, so every command finds the data without a flag.

use super::{delete, entries, name};
use crate::state::State;
use crate::state::layout::{DATA_ROOT, Layout, private_dir};
use keelson_stdx::failure::{Context, Failure, Result};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// What people put into a data directory before the first start.
const PREPARED: [&str; 4] = ["server", "agent", "manifests", "pki"];

/// A link that this command has made. It goes again unless a cluster is behind it by then.
pub struct NewLink(Layout);

impl Drop for NewLink {
    fn drop(&mut self) {
        if !self.0.state_file().exists() && !marker(&self.0).exists() {
            delete::data_link(&self.0);
        }
    }
}

/// Beside the link: says that a cluster has run behind it, also while its disk is not mounted.
pub fn marker(layout: &Layout) -> PathBuf {
    layout.data.with_extension("elsewhere")
}

fn leads_to(usual: &Path, target: &Path) -> bool {
    usual == target
        || usual.read_link().is_ok_and(|found| found == target)
        || usual
            .canonicalize()
            .is_ok_and(|found| target.canonicalize().is_ok_and(|target| found == target))
}

fn check_is_free(key: &str, usual: &Path, target: &Path) -> Result<()> {
    let (from, to) = (usual.display(), target.display());
    Err(Failure::new(match usual.read_link() {
        _ if leads_to(usual, target) => return Ok(()),
        _ if usual.starts_with(target) || target.starts_with(usual) => {
            format!("{key} {to}: choose a directory that is neither above nor below {from}")
        }
        Ok(other) => format!(
            "{key} {to}: the data is in {}; to move it, run `keelson down`, move that directory, and remove the link {from}",
            other.display()
        ),
        Err(_) if entries(usual).is_empty() => return Ok(()),
        Err(_) => format!("{key} {to}: {from} holds data; to move it, run `keelson down` and `mv -T {from} {to}`"),
    }))
}

fn link(usual: &Path, target: &Path) -> Result<()> {
    delete::if_empty(usual);
    let linked = std::fs::create_dir_all(target).and_then(|()| std::os::unix::fs::symlink(target, usual));
    linked
        .and_then(|()| keelson_stdx::atomic::sync_parent(usual))
        .context(|| format!("link {} to {}", usual.display(), target.display()))
}

/// Puts the cluster's data into `target`. `None` if it is there already.
pub fn data_dir(layout: &Layout, target: &Path) -> Result<Option<NewLink>> {
    if leads_to(&layout.data, target) {
        return Ok(None);
    }
    check_is_free("data-dir", &layout.data, target)?;
    if let Some(other) = Layout::all().iter().find(|other| leads_to(&other.data, target)) {
        return Err(Failure::new(format!(
            "data-dir {} belongs to cluster {:?}",
            target.display(),
            other.name
        )));
    }
    let of_k3s = ["server/db", "server/tls", "agent/containerd"].map(|name| target.join(name));
    let mut foreign = entries(target)
        .into_iter()
        .filter(|path| !PREPARED.contains(&name(path)))
        .chain(of_k3s);
    if let Some(path) = foreign.find(|path| path.exists() && !target.join("cluster.json").exists()) {
        return Err(Failure::new(format!(
            "data-dir: {} is not Keelson's, and `keelson down --purge` would delete it: name an empty directory, such as {}",
            path.display(),
            target.join("keelson").display()
        )));
    }
    private_dir(Path::new(DATA_ROOT))?;
    link(&layout.data, target).map(|()| Some(NewLink(layout.clone())))
}

fn folders<'a>(
    layout: &Layout,
    state: &'a State,
) -> impl Iterator<Item = (&'static str, PathBuf, &'a PathBuf)> + use<'a> {
    [
        (
            "default-local-storage-path",
            layout.volumes(),
            &state.node.default_local_storage_path,
        ),
        (
            "etcd-snapshot-dir",
            layout.data.join("snapshots"),
            &state.master.etcd_snapshot_dir,
        ),
    ]
    .into_iter()
    .filter_map(|(key, usual, target)| Some((key, usual, target.as_ref()?)))
}

/// Fails unless volumes and snapshots can go where the settings say.
pub fn check_folders(layout: &Layout, state: &State) -> Result<()> {
    for (key, usual, target) in folders(layout, state).filter(|(_, usual, target)| !leads_to(usual, target)) {
        check_is_free(key, &usual, target)?;
        if target.metadata().is_ok_and(|dir| dir.mode() & 0o077 != 0) && !entries(target).is_empty() {
            return Err(Failure::new(format!(
                "{key}: {0} holds files, and would be closed to other users: name another directory, or run `chmod 700 {0}`",
                target.display()
            )));
        }
    }
    Ok(())
}

/// Puts them there.
pub fn link_folders(layout: &Layout, state: &State) -> Result<()> {
    folders(layout, state)
        .filter(|(_, usual, target)| !leads_to(usual, target))
        .try_for_each(|(_, usual, target)| link(&usual, target))
}

/// Notes that the cluster has run in a directory of `data-dir`.
pub fn mark(layout: &Layout, state: &State) -> Result<()> {
    if layout.data.is_symlink() && state.origins.contains_key("data-dir") {
        keelson_stdx::atomic::write_private(&marker(layout), b"")?;
    }
    Ok(())
}

/// For a machine without a state file: fails if that is because the disk is away.
pub fn check_is_mounted(layout: &Layout) -> Result<()> {
    match layout.data.read_link() {
        Ok(target) if marker(layout).exists() => Err(Failure::new(format!(
            "the cluster's data is missing from {}: mount its disk. If that is lost, run `rm {} {}`",
            target.display(),
            layout.data.display(),
            marker(layout).display()
        ))),
        _ => Ok(()),
    }
}
