//! The only module that deletes files. Each function names the proof that it may.

use super::{entries, name};
use crate::state::layout::{DATA_ROOT, Layout, RUN_ROOT};
use keelson_kubelet::{is_mounted, mounts_below};
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// What a start or a join creates in the data folder, but for the folders that users fill.
const CREATED: [&str; 18] = [
    "admin.kubeconfig",
    "api-servers.json",
    "cni.conflist",
    "container-logs",
    "containerd",
    "dns.json",
    "kubelet",
    "log",
    "masters.json",
    "node.kubeconfig",
    "pki",
    "pod-logs",
    "removed",
    "store",
    "super-admin.kubeconfig",
    "version",
    "cluster.json.copy",
    "cluster.json",
];
/// The folders that users fill too, and how the names of the cluster's own entries begin.
const SHARED: [(&str, &str); 3] = [("volumes", "pvc-"), ("snapshots", "scheduled-"), ("manifests", "")];
/// How the names of unfinished work and of markers end.
const SCRATCH_ENDS: [&str; 8] = [
    ".part",
    ".partial",
    "restoring",
    "recovered",
    "removed",
    "converting-node.json",
    "-updated.pem",
    "container-logs",
];

/// Proof that the user has asked, on the command line, to delete the cluster from this machine.
pub struct Asked(());

/// The flag of `keelson down`.
#[derive(clap::Args)]
pub struct PurgeFlag {
    /// Also delete the cluster: its data, volumes, images, keys and kubeconfig context
    #[arg(long)]
    purge: bool,
}

impl PurgeFlag {
    /// The proof, if the flag was given.
    pub fn asked(&self) -> Option<Asked> {
        self.purge.then_some(Asked(()))
    }
}

/// The flag of `keelson leave`. That command asks for everything but the volumes.
#[derive(clap::Args)]
pub struct VolumesFlag {
    /// Delete this machine's local volumes and their data
    #[arg(long)]
    delete_volumes: bool,
}

impl VolumesFlag {
    /// The proof, unless there are volumes and the flag was not given.
    pub fn asked(&self, layout: &Layout) -> Result<Asked> {
        if self.delete_volumes || entries(&layout.volumes()).is_empty() {
            return Ok(Asked(()));
        }
        Err(Failure::new(format!(
            "this machine holds local volumes in {}: copy what you need, then pass --delete-volumes",
            layout.volumes().display()
        )))
    }
}

fn remove(path: &Path) -> Result<()> {
    keelson_kubelet::remove_tree(path).context(|| format!("remove {}", path.display()))
}

/// Removes all of `path` but the mounts in it.
fn remove_around_mounts(path: &Path) -> Result<()> {
    if path.is_symlink() || mounts_below(path).is_empty() {
        return remove(path);
    }
    if is_mounted(path) {
        println!("keeping the disk at {}", path.display());
        return Ok(());
    }
    entries(path).iter().try_for_each(|entry| remove_around_mounts(entry))
}

/// Deletes the data folder. A disk that is mounted for one of the cluster's folders loses the cluster's files, and stays
/// mounted. Any other disk is left as it is.
pub fn cluster(layout: &Layout, _: Asked) -> Result<()> {
    for volume in crate::state::data::volumes::paths(layout).unwrap_or_default() {
        match volume.canonicalize() {
            Ok(elsewhere) if layout.volumes().is_symlink() => println!("keeping volume {}", elsewhere.display()),
            _ => println!("deleting volume {}", volume.display()),
        }
    }
    let mut all = entries(&layout.data);
    // While these two are there, an interrupted purge can be told from an empty folder.
    all.sort_by_key(|path| name(path).starts_with("cluster.json"));
    for path in all {
        let shared = SHARED.iter().find(|(folder, _)| *folder == name(&path));
        let own = shared
            .map(|(_, start)| *start)
            .or(CREATED.contains(&name(&path)).then_some(""));
        match own.filter(|_| path.is_dir() && !path.is_symlink() && is_mounted(&path)) {
            Some(start) => {
                let mut own = entries(&path)
                    .into_iter()
                    .filter(|entry| name(entry).starts_with(start));
                own.try_for_each(|entry| remove_around_mounts(&entry))?;
            }
            None => remove_around_mounts(&path)?,
        }
    }
    if_empty(&layout.data);
    if let Some(left) = layout.data.ancestors().find(|folder| folder.exists()) {
        super::sync_disk(left)?;
    }
    if fs::remove_file(super::place::marker(layout)).is_ok() {
        data_link(layout);
    }
    if_empty(Path::new(DATA_ROOT));
    Ok(())
}

/// Removes the link to a data directory, and nothing behind it.
pub fn data_link(layout: &Layout) {
    if layout.data.is_symlink() && fs::remove_file(&layout.data).is_ok() {
        if_empty(Path::new(DATA_ROOT));
    }
}

/// Proof that files are the work of one first start or join: it knows what was there before.
pub struct Attempt {
    data: PathBuf,
    /// The data folder, its entries and theirs.
    found: BTreeSet<PathBuf>,
}

impl Attempt {
    /// Call it before anything is written.
    pub fn begin(layout: &Layout) -> Attempt {
        let top = entries(&layout.data);
        let mut found: BTreeSet<_> = top.iter().flat_map(|folder| entries(folder)).collect();
        found.extend(top);
        found.extend(layout.data.exists().then(|| layout.data.clone()));
        Attempt {
            data: layout.data.clone(),
            found,
        }
    }

    /// Removes what the attempt has created, and nothing that it has found.
    pub fn undo(self) -> Result<()> {
        let is_new = |path: &PathBuf| !self.found.contains(path);
        for path in CREATED.map(|name| self.data.join(name)) {
            let paths = if is_new(&path) { vec![path] } else { entries(&path) };
            let mut new = paths.into_iter().filter(is_new);
            new.try_for_each(|path| remove_around_mounts(&path))?;
        }
        let shared = SHARED.map(|(folder, _)| self.data.join(folder));
        for folder in shared.into_iter().chain([self.data.clone()]).filter(is_new) {
            if folder.is_symlink() {
                remove(&folder)?;
            }
            if_empty(&folder);
        }
        if_empty(Path::new(DATA_ROOT));
        Ok(())
    }
}

/// Whether Keelson makes this again by itself. Outside its own folders that is never a folder.
fn is_scratch(path: &Path) -> bool {
    let is_link_to_log = path.parent().is_some_and(|folder| name(folder) == "container-logs");
    if path.starts_with(DATA_ROOT) {
        return is_link_to_log || SCRATCH_ENDS.iter().any(|end| name(path).ends_with(end));
    }
    path.starts_with(RUN_ROOT) || path.is_symlink() || !path.is_dir()
}

/// Removes a socket, a marker, a generated file or unfinished work, if it exists.
pub fn scratch(path: &Path) -> Result<()> {
    if !is_scratch(path) {
        return Err(Failure::new(format!("{} may hold data, so it stays", path.display())));
    }
    remove_around_mounts(path)
}

/// Removes the directory of a test cluster whose process ends or has ended. Its data was never anywhere but in memory.
pub fn test_cluster_directory(path: &Path) -> Result<()> {
    fs::remove_dir_all(path).context(|| format!("remove {}", path.display()))
}

/// Removes the directory of a stopped local cluster, for `down --purge` or after its first start has failed.
pub fn local_cluster_directory(path: &Path) -> Result<()> {
    remove_around_mounts(path)?;
    path.parent().into_iter().for_each(if_empty);
    Ok(())
}

/// Proof that a blob does not have the content that its name stands for.
pub struct Mismatch(());

impl Mismatch {
    /// Returns the proof, unless `digest` is the SHA-256 of `content` in hexadecimal.
    pub fn find(content: &[u8], digest: &str) -> Option<Mismatch> {
        (hex::encode(ring::digest::digest(&ring::digest::SHA256, content)) != digest).then_some(Mismatch(()))
    }
}

/// Removes a file of containerd's whose content is not what its name, a digest, says.
pub fn damaged_blob(_: &Mismatch, path: &Path) -> Result<()> {
    remove(path)
}

/// Removes a scheduled snapshot that is past `--snapshot-retention`.
pub fn expired_snapshot(path: &Path) -> io::Result<()> {
    let is_scheduled = name(path).starts_with("scheduled-");
    is_scheduled.then_some(()).ok_or(io::ErrorKind::InvalidInput)?;
    fs::remove_file(path)
}

/// Removes the folder of a volume whose claim the user has deleted, under the reclaim policy `Delete`.
pub fn released_volume(path: &Path) -> io::Result<()> {
    keelson_kubelet::remove_tree(path)
}

/// Removes a folder that holds nothing.
pub fn empty_folder(path: &Path) -> io::Result<()> {
    fs::remove_dir(path)
}

/// Like [`empty_folder`], where a folder that stays is no failure.
pub fn if_empty(path: &Path) {
    let _ = empty_folder(path);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_data_counts_as_scratch() {
        let data = Path::new(DATA_ROOT).join("c");
        let shared = SHARED.map(|(folder, _)| folder);
        let inner = [
            "",
            "pki/ca.key",
            "store/state",
            "volumes/pvc-1",
            "snapshots/scheduled-1Z.db",
        ];
        for name in CREATED.iter().chain(&shared).chain(&inner) {
            assert_eq!(
                is_scratch(&data.join(name)),
                ["removed", "container-logs"].contains(name),
                "{name}"
            );
        }
        assert!(!is_scratch(Path::new("/etc")));
    }

    #[test]
    fn an_undo_leaves_all_that_it_found() {
        let root = tempfile::tempdir().unwrap();
        let layout = Layout::at(root.path());
        let write = |names: &[&str]| {
            for path in names.iter().map(|name| layout.data.join(name)) {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, "").unwrap();
            }
        };
        let found = [
            "volumes/pvc-1/a",
            "pki/ca.key",
            "apiserver-files/e",
            "notes",
            "store/lost+found/1",
        ];
        write(&found);
        let attempt = Attempt::begin(&layout);
        let (created, copied) = (
            ["pki/admin.key", "store/log/1", "log/keelson.log", "cluster.json"],
            ["volumes/pvc-2/a"],
        );
        write(&created);
        write(&copied);
        attempt.undo().unwrap();
        assert!(found.iter().chain(&copied).all(|name| layout.data.join(name).exists()));
        assert!(created.iter().all(|name| !layout.data.join(name).exists()));
    }
}
