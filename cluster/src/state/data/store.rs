//! The datastore's folder: whether it is whole, and how another takes its place.

use super::{entries, name, survey};
use crate::state::layout::{Layout, private_dir};
use keelson_kvstore::archive;
use keelson_kvstore::membership::{self, ids_of};
use keelson_stdx::failure::{Context, Failure, Result};
use std::path::{Path, PathBuf};

const IDENTITY: &str = "identity.json";

/// Adds the remedy to what is wrong with the datastore. It verifies a snapshot before it names that.
pub fn damaged(layout: &Layout, what: impl std::fmt::Display) -> Failure {
    let remedy = if crate::state::control_plane::has_record_of_others(layout) {
        "run the line of another master's `keelson token create --master` here, which refills it".to_owned()
    } else if let Some(snapshot) = crate::state::snapshots::newest_intact_snapshot(layout) {
        format!("run `keelson up --restore {}`", snapshot.display())
    } else {
        "run `keelson up --restore FILE` with a backup or a snapshot".to_owned()
    };
    Failure::new(format!(
        "the datastore in {} is missing or damaged ({what}): mount its disk or put the file back; otherwise {remedy}",
        layout.store().display()
    ))
}

/// Adds the remedy to damage that a running datastore has not been able to repair.
pub fn unrepaired(layout: &Layout, what: &str) -> Failure {
    if !crate::state::control_plane::has_record_of_others(layout) {
        return damaged(layout, what);
    }
    Failure::new(format!(
        "the datastore in {} is damaged ({what}): it repairs itself once it reaches the other control-plane nodes and has \
         free space; otherwise run the line of another node's `keelson token create --master` here",
        layout.store().display()
    ))
}

/// Returns the damaged files and directories that repairs have set aside.
pub fn kept_by_repairs(layout: &Layout) -> Vec<PathBuf> {
    let mut paths = [entries(&layout.store()), entries(&layout.store().join("log"))].concat();
    paths.retain(|path| name(path).contains(".damaged-"));
    paths
}

/// Fails if a start would create an empty datastore in the place of one that existed.
pub fn check_identity(layout: &Layout) -> Result<()> {
    let found = membership::ids_of(&layout.store()).map_err(|error| damaged(layout, error))?;
    if found.is_none() && (survey::has_run(layout) || !entries(&layout.store()).is_empty()) {
        let file = layout.store().join(IDENTITY);
        return Err(damaged(layout, format!("{} does not exist", file.display())));
    }
    Ok(())
}

/// Fails if a start on the stopped datastore would fail or lose writes. Nothing is changed.
pub fn check(layout: &Layout) -> Result<()> {
    check_identity(layout)?;
    let (store, log) = (layout.store(), layout.store().join("log"));
    if !store.join(IDENTITY).exists() {
        return Ok(());
    }
    if let Some(file) = keelson_kubelet::mounts_below(&store.join("state"))
        .iter()
        .find(|point| point.is_file())
    {
        let file = file.display();
        return Err(Failure::new(format!(
            "the datastore must replace {file}: run `umount {file}`"
        )));
    }
    let report = archive::check(&store).map_err(|error| match archive::lost_entries(&store, None) {
        Ok(Some(lost)) if lost.last_kept > 0 && !crate::state::control_plane::has_record(layout) => {
            Failure::new(format!(
                "{}, or continue without these writes with `keelson up --accept-log-loss`",
                damaged(layout, lost)
            ))
        }
        Ok(Some(lost)) => damaged(layout, lost),
        _ => damaged(layout, error),
    })?;
    if report.segments == 0 && !report.installing && !report.recovering && survey::has_run(layout) {
        return Err(damaged(layout, format!("{} has no .wal file", log.display())));
    }
    Ok(())
}

/// Like [`check`], and reads every value too.
pub fn verify(layout: &Layout) -> Result<()> {
    check(layout)?;
    let verified = archive::verify(&layout.store(), None).map_err(|error| damaged(layout, error))?;
    verified
        .problems
        .first()
        .map_or(Ok(()), |what| Err(damaged(layout, what)))
}

/// A folder of this name on the datastore's disk: inside a folder that is a mount point or a link, else beside it.
pub fn neighbour(store: &Path, name: &str) -> PathBuf {
    if store.is_symlink() || keelson_kubelet::is_mounted(store) {
        store.join(name)
    } else {
        store.with_extension(name)
    }
}

/// Moves a file or directory, durably.
pub fn rename(from: &Path, to: &Path) -> Result<()> {
    let sync = |path: &Path| std::fs::File::open(path.parent().unwrap_or(path))?.sync_all();
    let renamed = std::fs::rename(from, to)
        .and_then(|()| sync(to))
        .and_then(|()| sync(from));
    renamed.context(|| format!("move {} to {}", from.display(), to.display()))
}

/// A datastore's files, its identity first. A folder without that is never started.
fn parts(folder: &Path) -> Vec<PathBuf> {
    let mut parts = entries(folder);
    parts.retain(|path| {
        [
            IDENTITY,
            "log",
            archive::END_MARK_FILE,
            archive::SNAPSHOT_LIST_FILE,
            "state",
        ]
        .contains(&name(path))
            || name(path).starts_with("state.")
    });
    parts
}

/// Moves the datastore into `aside`. The folder itself stays, since it may be a disk. It can be repeated after a crash.
pub fn set_aside(store: &Path, aside: &Path) -> Result<()> {
    if store.exists() && !store.is_dir() {
        rename(store, aside)?;
    }
    for part in parts(store) {
        private_dir(aside)?;
        rename(&part, &aside.join(name(&part)))?;
    }
    private_dir(store)
}

/// Moves the datastore into `aside`, and the complete one in `new` into its place. It can be repeated after a crash.
pub fn replace(store: &Path, new: &Path, aside: &Path) -> Result<()> {
    // The state moves first. While it has not, all that is in `store` is old.
    if new.join("state").exists() {
        set_aside(store, aside)?;
    }
    for part in parts(new).iter().rev() {
        rename(part, &store.join(name(part)))?;
    }
    super::delete::if_empty(new);
    Ok(())
}

/// Returns the ids of the cluster and the member in a datastore's directory.
pub fn ids(store: &Path) -> Result<Option<(u64, u64)>> {
    ids_of(store).context(|| "read the datastore's identity")
}

/// Returns where the data of the cluster before a recovery is kept.
pub fn before_recovery(store: &Path, cluster_id: u64) -> PathBuf {
    neighbour(store, &format!("before-recovery-{cluster_id:x}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_replacement_goes_on_after_a_crash_at_any_move() {
        let old = ["identity.json", "log", "log-end", "state", "state.2"].map(|part| ("store", "aside", part));
        let new = ["state", "log", "identity.json"].map(|part| ("new", "store", part));
        let moves = [&old[..], &new[..]].concat();
        for done in 0..=moves.len() {
            let root = tempfile::tempdir().unwrap();
            let at = |folder: &str, part: &str| root.path().join(folder).join(part);
            for (from, to, part) in &moves {
                fs::create_dir_all(at(from, ""))
                    .and(fs::create_dir_all(at(to, "")))
                    .unwrap();
                fs::write(at(from, part), from).unwrap();
            }
            for (from, to, part) in &moves[..done] {
                fs::rename(at(from, part), at(to, part)).unwrap();
            }
            replace(&at("store", ""), &at("new", ""), &at("aside", "")).unwrap();
            for (from, to, part) in &moves {
                assert_eq!(fs::read_to_string(at(to, part)).unwrap(), *from, "after {done} moves");
            }
        }
    }
}
