//! containerd's two databases. It starts on a missing one as if it had never run, and then deletes the files of running
//! containers as garbage. So it is not started on damaged ones.

use crate::state::data::{entries, name, timestamp};
use crate::state::layout::{Layout, private_dir};
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

const SET_ASIDE: &str = "damaged-";

/// The directory of the snapshotter, if it is one whose files are known.
pub fn snapshotter(layout: &Layout) -> Option<PathBuf> {
    let state = crate::state::State::load_or_copy(layout).unwrap_or_default();
    let name = Some(state.snapshotter()).filter(|name| ["overlayfs", "native"].contains(name))?;
    Some(
        layout
            .containerd_root()
            .join(format!("io.containerd.snapshotter.v1.{name}")),
    )
}

fn metadata_file(layout: &Layout) -> PathBuf {
    layout.containerd_root().join("io.containerd.metadata.v1.bolt/meta.db")
}

/// Returns the file names of the network namespaces that containerd has recorded, which it does before a CNI plugin runs.
/// It searches the bytes of the database, so it works while containerd holds the lock, or when pages are damaged.
pub fn network_namespace_names(layout: &Layout) -> BTreeSet<String> {
    let Ok(pattern) = regex::bytes::Regex::new("cni-[0-9a-f-]{36}") else {
        return BTreeSet::new();
    };
    let database = std::fs::read(metadata_file(layout)).unwrap_or_default();
    pattern
        .find_iter(&database)
        .map(|found| String::from_utf8_lossy(found.as_bytes()).into_owned())
        .collect()
}

fn files(layout: &Layout) -> Vec<PathBuf> {
    [metadata_file(layout)]
        .into_iter()
        .chain(snapshotter(layout).map(|dir| dir.join("metadata.db")))
        .collect()
}

/// What is wrong with them, if anything. With `thorough` every page is read, which needs a containerd that is stopped.
pub fn damage(layout: &Layout, thorough: bool) -> Option<String> {
    let snapshots = snapshotter(layout).map(|dir| dir.join("snapshots")).unwrap_or_default();
    let is_used = || !entries(&snapshots).is_empty() || !super::shims(layout).is_empty();
    files(layout).into_iter().find_map(|file| {
        if file.metadata().ok().is_none_or(|found| found.len() == 0) {
            return is_used().then(|| format!("{} is missing or empty", file.display()));
        }
        let checked = keelson_bolt::Reader::open(&file).and_then(|db| if thorough { db.check() } else { Ok(()) });
        checked
            .err()
            .map(|error| format!("{} is damaged ({error})", file.display()))
    })
}

/// Makes room for new databases, unless containers run, which only the old ones know.
pub fn replace(layout: &Layout, damage: &str) -> Result<()> {
    if !super::shims(layout).is_empty() {
        return Err(Failure::new(format!(
            "{damage}; running containers go on, and no other can start. Put the file back, or run `keelson down` and \
             `keelson up`, which gives containerd a new one; imported images must then be imported again"
        )));
    }
    let root = layout.containerd_root();
    let aside = root.join(format!("{SET_ASIDE}{}", timestamp()));
    let mut parts = entries(&root);
    parts.retain(|path| !name(path).starts_with(SET_ASIDE));
    // The databases move last, so that an interrupted move is noticed again.
    parts.sort_by_key(|path| files(layout).iter().any(|file| file.starts_with(path)));
    private_dir(&aside)?;
    for part in parts {
        std::fs::rename(&part, aside.join(name(&part))).context(|| format!("set {} aside", part.display()))?;
    }
    tracing::warn!(damage, aside = %aside.display(), "containerd starts with new databases");
    Ok(())
}

/// Writes the files again in which containerd notes the state of running containers. Without its folder a container is
/// forgotten, and the kubelet starts a second one beside it. Without the file its state is unknown, and the kubelet ends it.
pub fn mend_container_states(layout: &Layout) -> Result<()> {
    let folders = layout.containerd_root().join("io.containerd.grpc.v1.cri/containers");
    for task in entries(&layout.containerd_state().join("io.containerd.runtime.v2.task/k8s.io")) {
        let folder = folders.join(name(&task));
        let file = folder.join("status");
        if file.is_file() && keelson_kubelet::is_mounted(&file) {
            return Err(Failure::new(format!(
                "containerd must replace {0}: run `umount {0}`",
                file.display()
            )));
        }
        let found: Value = serde_json::from_slice(&std::fs::read(&file).unwrap_or_default()).unwrap_or_default();
        let is_sandbox = || {
            let bundle = std::fs::read(task.join("config.json")).unwrap_or_default();
            let bundle: Value = serde_json::from_slice(&bundle).unwrap_or_default();
            bundle["annotations"]["io.kubernetes.cri.container-type"] != "container"
        };
        if found["Version"].is_string() || is_sandbox() {
            continue;
        }
        // containerd takes the rest from the task.
        let created = task
            .metadata()
            .map_or(1, |task| task.mtime())
            .saturating_mul(1_000_000_000);
        let status = json!({"Version": "v1", "CreatedAt": created}).to_string();
        private_dir(&folder).and_then(|()| write_private(&file, status.as_bytes()))?;
    }
    Ok(())
}

/// The folders that [`replace`] has left.
pub fn set_aside(layout: &Layout) -> Vec<PathBuf> {
    let mut folders = entries(&layout.containerd_root());
    folders.retain(|path| name(path).starts_with(SET_ASIDE));
    folders
}
