//! Keeps the logs of containers that are gone, within a size and an age.
//!
//! The layout is that of the live logs, `NAMESPACE_POD_UID/CONTAINER/FILE`, with `pod.json` in each pod's directory. It is
//! below the kubelet's root, where no log collector finds the lines a second time.

use super::{entries, file_name};
use crate::Options;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::Pod;
use keelson_reports::logs::PodFacts;
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The file with a pod's [`PodFacts`].
pub const FACTS: &str = "pod.json";
const BYTES_MAX: u64 = 256 << 20;
const AGE_MAX: Duration = Duration::from_secs(24 * 3600);
/// What is kept of one pod that goes, and of one that was evicted, perhaps for its logs.
pub const POD_BYTES_MAX: u64 = 16 << 20;
pub const EVICTED_BYTES_MAX: u64 = 1 << 20;
/// A file counts as at least this much, which bounds their number.
const FILE_BYTES_MIN: u64 = 64 << 10;
const TRIM_EVERY: Duration = Duration::from_secs(600);

/// The archive of one node.
pub struct Archive {
    pub root: PathBuf,
    /// 0 if it is switched off.
    bytes_max: u64,
    /// What it holds. Locked during each change.
    bytes: parking_lot::Mutex<u64>,
}

/// What a query selects `pod` by.
pub fn facts(pod: &Pod) -> PodFacts {
    let owner = pod
        .metadata
        .owner_references
        .iter()
        .flatten()
        .find(|owner| owner.controller == Some(true));
    PodFacts {
        name: pod.name().into(),
        labels: pod.metadata.labels.clone().unwrap_or_default(),
        owner: owner.map(|owner| (owner.kind.clone(), owner.name.clone())),
    }
}

/// The regular files of a pod's containers.
pub fn logs_in(pod_dir: PathBuf) -> impl Iterator<Item = (PathBuf, fs::Metadata)> {
    let files = entries(pod_dir).flat_map(entries);
    files.filter_map(|path| {
        path.symlink_metadata()
            .ok()
            .filter(fs::Metadata::is_file)
            .map(|about| (path, about))
    })
}

impl Archive {
    pub fn new(options: &Options) -> Archive {
        Archive {
            root: options.root_dir.join("log-archive"),
            bytes_max: if options.insight.archives_logs { BYTES_MAX } else { 0 },
            bytes: 0.into(),
        }
    }

    /// Keeps the newest `room` bytes of the logs in `pod_dir` whose paths begin with `prefix`. The originals stay.
    pub async fn keep(self: &Arc<Self>, pod: Option<&Pod>, pod_dir: &Path, prefix: &str, room: u64) {
        if self.bytes_max > 0 {
            let (facts, pod_dir, prefix) = (pod.map(facts), pod_dir.to_owned(), prefix.to_owned());
            self.change(move |archive, bytes| archive.add(facts, &pod_dir, &prefix, room, bytes))
                .await;
        }
    }

    /// Gives all room back, for a disk under pressure.
    pub async fn clear(self: &Arc<Self>) {
        self.change(|archive, bytes| archive.trim(0, bytes)).await;
    }

    /// Removes what has become too old, until it is dropped.
    pub async fn keep_bounded(self: Arc<Self>) {
        loop {
            self.change(|archive, bytes| archive.trim(archive.bytes_max, bytes))
                .await;
            tokio::time::sleep(TRIM_EVERY).await;
        }
    }

    async fn change(self: &Arc<Self>, work: impl FnOnce(&Archive, &mut u64) -> io::Result<()> + Send + 'static) {
        let this = self.clone();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || work(&this, &mut this.bytes.lock())).await {
            tracing::warn!(%error, "keep the logs of containers that are gone");
        }
    }

    fn add(
        &self,
        facts: Option<PodFacts>,
        pod_dir: &Path,
        prefix: &str,
        mut room: u64,
        bytes: &mut u64,
    ) -> io::Result<()> {
        let mut logs =
            Vec::from_iter(logs_in(pod_dir.into()).filter(|(path, _)| path.to_string_lossy().starts_with(prefix)));
        logs.sort_by_key(|(_, about)| std::cmp::Reverse(about.modified().ok()));
        let target = self.root.join(file_name(pod_dir));
        for (path, about) in logs {
            let (kept, to) = (
                about.len().min(room),
                target.join(path.strip_prefix(pod_dir).map_err(io::Error::other)?),
            );
            if kept == 0 || to.exists() {
                continue;
            }
            fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(to.with_file_name(""))?;
            room = room.saturating_sub(kept.max(FILE_BYTES_MIN));
            *bytes += kept.max(FILE_BYTES_MIN);
            if kept < about.len() || fs::hard_link(&path, &to).is_err() {
                copy_from(about.len() - kept, &path, &to)?.set_modified(about.modified()?)?;
            }
        }
        if let Some(facts) = facts.filter(|_| target.exists()) {
            let facts = Some(serde_json::to_vec(&facts)?).filter(|text| text.len() as u64 <= FILE_BYTES_MIN);
            keelson_stdx::atomic::write_unsynced(&target.join(FACTS), &facts.unwrap_or_default(), 0o600)?;
        }
        if *bytes > self.bytes_max {
            // With some slack, so that not every pod's end reads the whole archive.
            self.trim(self.bytes_max / 8 * 7, bytes)?;
        }
        Ok(())
    }

    /// Removes old files, and then the oldest of whichever namespace holds the most: no tenant pushes out another.
    fn trim(&self, bytes_max: u64, bytes: &mut u64) -> io::Result<()> {
        let mut namespaces = HashMap::<String, (u64, Vec<_>)>::new();
        let oldest = jiff::Timestamp::now().as_second() - AGE_MAX.as_secs() as i64;
        for pod_dir in entries(&self.root) {
            let (held, files) = namespaces
                .entry(file_name(&pod_dir).split('_').take(1).collect())
                .or_default();
            for (path, about) in logs_in(pod_dir) {
                // Linking or copying has set the time of its last change.
                if about.ctime() < oldest {
                    fs::remove_file(path)?;
                } else {
                    *held += about.len().max(FILE_BYTES_MIN);
                    files.push((
                        std::cmp::Reverse((about.ctime(), about.ctime_nsec())),
                        about.len().max(FILE_BYTES_MIN),
                        path,
                    ));
                }
            }
        }
        namespaces.values_mut().for_each(|(_, files)| files.sort());
        *bytes = namespaces.values().map(|(held, _)| held).sum();
        while *bytes > bytes_max
            && let Some((held, files)) = namespaces.values_mut().max_by_key(|(held, _)| *held)
            && let Some((_, size, path)) = files.pop()
        {
            fs::remove_file(path)?;
            (*held, *bytes) = (*held - size, *bytes - size);
        }
        entries(&self.root)
            .filter(|pod_dir| logs_in(pod_dir.clone()).next().is_none())
            .try_for_each(fs::remove_dir_all)
    }
}

/// Copies the whole lines from `offset` on.
fn copy_from(offset: u64, from: &Path, to: &Path) -> io::Result<File> {
    let (mut from, mut to) = (BufReader::new(File::open(from)?), File::create_new(to)?);
    if offset > 0 {
        from.seek(SeekFrom::Start(offset - 1))?;
        from.skip_until(b'\n')?;
    }
    io::copy(&mut from, &mut to).map(|_| to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_namespace_that_floods_loses_only_its_own_logs() {
        let dir = tempfile::tempdir().unwrap();
        let archive = Arc::new(Archive {
            root: dir.path().join("archive"),
            bytes_max: 8 * FILE_BYTES_MIN,
            bytes: 0.into(),
        });
        for name in std::iter::once("quiet_a_0".to_owned()).chain((0..30).map(|n| format!("loud_b_{n}"))) {
            let pod = dir.path().join(name);
            fs::create_dir_all(pod.join("c")).unwrap();
            fs::write(pod.join("c/0.log"), "first\nsecond\nthird\n").unwrap();
            archive.keep(Some(&Pod::default()), &pod, "", 9).await;
            assert!(entries(&archive.root).count() <= 8);
        }
        assert_eq!(
            fs::read_to_string(archive.root.join("quiet_a_0/c/0.log")).unwrap(),
            "third\n"
        );
        archive.clear().await;
        assert_eq!(entries(&archive.root).count(), 0);
    }
}
