//! containerd's two databases. It starts on a missing one as if it had never run, and then deletes the files of running
//! containers as garbage. So it is not started on damaged ones.

use crate::data::{entries, name, timestamp};
use crate::fail::{Context, Failure, Result};
use crate::layout::{Layout, private_dir};
use std::path::PathBuf;

const SNAPSHOTTER: &str = "io.containerd.snapshotter.v1.overlayfs";
const SET_ASIDE: &str = "damaged-";

fn files(layout: &Layout) -> [PathBuf; 2] {
    let root = layout.containerd_root();
    [
        root.join("io.containerd.metadata.v1.bolt/meta.db"),
        root.join(SNAPSHOTTER).join("metadata.db"),
    ]
}

/// What is wrong with them, if anything. With `thorough` every page is read, which needs a containerd that is stopped.
pub fn damage(layout: &Layout, thorough: bool) -> Option<String> {
    let snapshots = layout.containerd_root().join(SNAPSHOTTER).join("snapshots");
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

/// The folders that [`replace`] has left.
pub fn set_aside(layout: &Layout) -> Vec<PathBuf> {
    let mut folders = entries(&layout.containerd_root());
    folders.retain(|path| name(path).starts_with(SET_ASIDE));
    folders
}
