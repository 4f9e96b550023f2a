//! Copies the distribution's CNI plugins to `/opt/cni/bin`, where kubeadm's packages put them.
//!
//! Links would not do: in a pod that mounts the directory, they lead nowhere.

use crate::host::packages;
use crate::state::data::{entries, name};
use keelson_stdx::atomic;
use keelson_stdx::failure::{Context, Result};
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The directory of a standard node's CNI plugins.
pub const DIRECTORY: &str = "/opt/cni/bin";
/// The file that tells Keelson's copies from the plugins that others have installed.
const RECORD: &str = ".keelson-copies.json";
const OF_BUILT_IN_NETWORK: [&str; 5] = ["ptp", "host-local", "loopback", "bandwidth", "portmap"];

/// The plugins to copy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Selection {
    /// Only those that the first pod needs, which keeps a first start short.
    BuiltInNetwork,
    All,
}

/// The length and the time of modification of a file. A copy has those of its original.
type Version = (u64, i64);

fn version(path: &Path) -> Option<Version> {
    path.metadata().ok().map(|file| (file.len(), file.mtime()))
}

/// Copies the plugins that `directory` lacks, and renews the copies whose package has been upgraded.
pub fn copy(directory: &Path, selection: Selection) -> Result<()> {
    match packages::cni_dir().map(Path::new) {
        Some(source) if source != directory => copy_from(source, directory, selection),
        _ => Ok(()),
    }
}

fn copy_from(source: &Path, directory: &Path, selection: Selection) -> Result<()> {
    let record = directory.join(RECORD);
    let recorded: BTreeMap<String, Version> =
        serde_json::from_slice(&fs::read(&record).unwrap_or_default()).unwrap_or_default();
    let mut copies = recorded.clone();
    for original in entries(source) {
        let plugin = name(&original);
        let is_selected = selection == Selection::All || OF_BUILT_IN_NETWORK.contains(&plugin);
        if !is_selected || plugin == RECORD || !original.is_file() {
            continue;
        }
        let target = directory.join(plugin);
        let found = version(&target);
        let is_outdated = found.as_ref() == recorded.get(plugin) && found != version(&original);
        if is_outdated || is_missing(&target) {
            write_copy(&original, &target).context(|| format!("write {}", target.display()))?;
            copies.extend(version(&target).map(|version| (plugin.to_owned(), version)));
        }
    }
    if copies == recorded {
        return Ok(());
    }
    atomic::write_private(&record, &serde_json::to_vec(&copies).context(|| "encode the copies")?)
}

/// A copy is not synced, so a power failure can leave it empty or full of zeros.
fn is_missing(path: &Path) -> bool {
    let mut first_byte = [0];
    let read = fs::File::open(path).and_then(|mut file| file.read_exact(&mut first_byte));
    read.is_err() || first_byte == [0]
}

fn write_copy(original: &Path, target: &Path) -> io::Result<()> {
    target.parent().map_or(Ok(()), fs::create_dir_all)?;
    atomic::write_unsynced(target, &fs::read(original)?, 0o755)?;
    fs::File::open(target)?.set_modified(original.metadata()?.modified()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_follow_their_package_and_the_plugins_of_others_stay() {
        let source = tempfile::tempdir().unwrap();
        let target = tempfile::tempdir().unwrap();
        let plugins = ["ptp", "macvlan", "portmap", "loopback"];
        let install = |content: &str| {
            for plugin in plugins {
                fs::write(source.path().join(plugin), content).unwrap();
            }
        };
        let copy = |selection| {
            copy_from(source.path(), target.path(), selection).unwrap();
            plugins.map(|plugin| fs::read_to_string(target.path().join(plugin)).unwrap_or_default())
        };
        install("old");
        assert_eq!(copy(Selection::BuiltInNetwork), ["old", "", "old", "old"]);
        fs::write(target.path().join("portmap"), "Calico's").unwrap();
        fs::write(target.path().join("loopback"), [0; 9]).unwrap();
        assert_eq!(copy(Selection::All), ["old", "old", "Calico's", "old"]);
        install("newer");
        assert_eq!(copy(Selection::All), ["newer", "newer", "Calico's", "newer"]);
    }
}
