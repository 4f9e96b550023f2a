//! Takes a control-plane node's scheduled snapshots, on its own disk and in S3.

use super::snapshot;
use crate::state::State;
use crate::state::data::{self, Disk, delete};
use crate::state::layout::{Layout, private_dir};
use crate::state::snapshots::{PREFIX, list, newest_snapshot};
use keelson_client::Client;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The shortest wait after a start or a failure.
const DELAY: Duration = Duration::from_secs(300);
const ROOM_LEFT_BYTES: u64 = 256 << 20;

/// Takes the snapshots on schedule. A failure does not stop the machine: it is recorded for [`last_failure`], and the
/// snapshot is tried again.
pub async fn run(layout: &Layout, state: &State, admin: &Client) -> Result<()> {
    while let Err(error) = take_until_failure(layout, state, admin).await {
        tracing::warn!(%error, "take a snapshot of the datastore");
        write_private(&failure_file(layout), error.to_string().as_bytes())?;
        tokio::time::sleep(DELAY.min(state.snapshots.interval().unwrap_or(DELAY))).await;
    }
    Ok(())
}

async fn take_until_failure(layout: &Layout, state: &State, admin: &Client) -> Result<()> {
    let directory = layout.data.join("snapshots");
    let writing = || format!("write a snapshot to {}", directory.display());
    let access = &crate::host::control::etcd_access(layout, state);
    let cron = state
        .master
        .etcd_snapshot_schedule_cron
        .as_deref()
        .map(crate::state::config::parsers::parse_cron)
        .transpose()?;
    // A process that was killed during a snapshot has left this file.
    let partial = directory.join(".partial");
    delete::scratch(&partial)?;
    // After a failed upload, the existing snapshot is sent again, and local snapshots continue.
    let mut unsent = newest_snapshot(layout).filter(|_| state.master.etcd_s3 && has_failed(layout, state));
    while let Some(interval) = state.snapshots.interval() {
        // The time comes from files, so a machine that restarts often still gets its snapshots.
        let newest = list(&directory)
            .context(writing)?
            .pop()
            .unwrap_or_else(|| access.ca.clone());
        let age = fs::metadata(newest)
            .and_then(|file| file.modified())
            .context(writing)?
            .elapsed();
        let now = jiff::Timestamp::now();
        let pause = match cron.as_ref().and_then(|cron| cron.next(now)) {
            Some(next) => next.duration_since(now).unsigned_abs(),
            None => interval
                .saturating_sub(age.unwrap_or_default())
                .max(DELAY.min(interval)),
        };
        let due = tokio::time::Instant::now() + pause;
        while let Some(path) = &unsent {
            if send(layout, state, admin, path).await? || tokio::time::Instant::now() + DELAY >= due {
                unsent = None;
            } else {
                tokio::time::sleep(DELAY).await;
            }
        }
        tokio::time::sleep_until(due).await;
        check_room(layout, &directory)?;
        private_dir(&directory)?;
        let path = directory.join(format!("{PREFIX}{}.db", data::timestamp()));
        if let Err(error) = snapshot::save(access, &File::create(&partial).context(writing)?).await {
            delete::scratch(&partial)?;
            return Err(error);
        }
        fs::rename(&partial, &path)
            .and_then(|()| super::sync_parent(&path))
            .context(writing)?;
        prune(&directory, &path, state.snapshots.retention()).context(|| "remove old snapshots")?;
        tracing::info!(path = %path.display(), "saved a snapshot of the datastore");
        delete::scratch(&failure_file(layout))?;
        unsent = state.master.etcd_s3.then_some(path);
    }
    Ok(())
}

/// Uploads a backup of the snapshot, and returns whether that succeeded.
async fn send(layout: &Layout, state: &State, admin: &Client, snapshot: &Path) -> Result<bool> {
    match super::s3::save(layout, state, Some(admin), super::open(snapshot)?, true).await {
        Ok(uploaded) => {
            tracing::info!(url = uploaded.url, "sent a backup");
            match uploaded.pruning {
                Ok(()) => delete::scratch(&pruning_failure_file(layout))?,
                Err(error) => {
                    tracing::warn!(%error, "delete old backups");
                    write_private(&pruning_failure_file(layout), error.to_string().as_bytes())?;
                }
            }
            delete::scratch(&upload_failure_file(layout)).map(|()| true)
        }
        Err(error) => {
            tracing::warn!(%error, "send a backup");
            write_private(&upload_failure_file(layout), error.to_string().as_bytes()).map(|()| false)
        }
    }
}

fn failure_file(layout: &Layout) -> PathBuf {
    layout.run.join("snapshot-failure")
}

/// Returns why the last scheduled snapshot failed, if it did.
pub fn last_failure(layout: &Layout) -> Option<String> {
    fs::read_to_string(failure_file(layout)).ok()
}

fn upload_failure_file(layout: &Layout) -> PathBuf {
    layout.run.join("upload-failure")
}

/// Returns why the last scheduled snapshot did not reach S3, if it did not.
pub fn last_upload_failure(layout: &Layout) -> Option<String> {
    fs::read_to_string(upload_failure_file(layout)).ok()
}

/// Returns whether the last scheduled snapshot was not saved, or not uploaded.
pub fn has_failed(layout: &Layout, state: &State) -> bool {
    let is_unsent = state.master.etcd_s3 && last_upload_failure(layout).is_some();
    state.snapshots.interval().is_some() && (is_unsent || last_failure(layout).is_some())
}

fn pruning_failure_file(layout: &Layout) -> PathBuf {
    layout.run.join("pruning-failure")
}

/// Returns why the old backups in S3 could not be deleted after the last upload, if they could not.
pub fn last_pruning_failure(layout: &Layout) -> Option<String> {
    fs::read_to_string(pruning_failure_file(layout)).ok()
}

/// Fails if a snapshot would take the disk space that the datastore needs.
fn check_room(layout: &Layout, directory: &Path) -> Result<()> {
    let size = |path: &PathBuf| path.metadata().map_or(0, |file| file.len());
    let needed = ROOM_LEFT_BYTES + newest_snapshot(layout).as_ref().map_or(0, size);
    match Disk::of(directory).filter(|disk| disk.free_bytes < needed) {
        Some(_) => Err(Failure::new(format!(
            "a snapshot needs {} MiB in {}: free some space there",
            needed >> 20,
            directory.display()
        ))),
        None => Ok(()),
    }
}

/// Deletes the snapshots beyond `retention`. `new` is kept even if the clock was set back.
fn prune(directory: &Path, new: &Path, retention: u16) -> io::Result<()> {
    let older = list(directory)?.into_iter().rev().filter(|path| path != new);
    older
        .skip(retention.saturating_sub(1).into())
        .try_for_each(|path| delete::expired_snapshot(&path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_new_snapshot_the_latest_others_and_foreign_files_stay() {
        let directory = tempfile::tempdir().unwrap();
        let paths = ["scheduled-1Z.db", "scheduled-2Z.db", "scheduled-3Z.db", "mine.db"]
            .map(|name| directory.path().join(name));
        paths.iter().for_each(|path| fs::write(path, "").unwrap());
        prune(directory.path(), &paths[0], 2).unwrap();
        assert_eq!(paths.map(|path| path.exists()), [true, false, true, true]);
    }
}
