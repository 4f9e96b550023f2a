//! Finds the sockets below a directory, and waits for changes by inotify.
use crate::logs::watch::Watch;
use rustix::fs::inotify::WatchFlags;
use std::collections::HashMap;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

const DEPTH_MAX: usize = 8;
/// The directory is polled only while inotify fails.
const POLL_EVERY: Duration = Duration::from_secs(2);

/// Tells a socket from its successor at the same path: inode and modification time, because inodes are reused at once.
pub type Identity = (u64, i64, i64);

pub struct Sockets {
    dir: PathBuf,
    watch: io::Result<Watch>,
}

impl Sockets {
    pub fn new(dir: PathBuf) -> Self {
        let watch = Watch::empty().inspect_err(|error| tracing::warn!(%error, "no inotify: polling for plugins"));
        Sockets { dir, watch }
    }

    /// Lists the sockets that exist now. Names with a leading dot are skipped.
    pub fn scan(&mut self) -> HashMap<PathBuf, Identity> {
        let (mut found, dir) = (HashMap::new(), self.dir.clone());
        if let Err(error) = fs::create_dir_all(&dir) {
            self.fall_back(error);
        }
        self.walk(&dir, 0, &mut found);
        found
    }

    /// Returns when a scan may find something else than the last one.
    pub async fn changed(&mut self) {
        let Ok(watch) = &self.watch else {
            return tokio::time::sleep(POLL_EVERY).await;
        };
        if let Err(error) = watch.changed().await {
            self.fall_back(error);
        }
    }

    fn walk(&mut self, dir: &Path, depth: usize, found: &mut HashMap<PathBuf, Identity>) {
        let events = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE | WatchFlags::DELETE_SELF;
        // The watch comes before the listing, so that no socket falls between them.
        if let Ok(Err(error)) = self.watch.as_ref().map(|w| w.add(dir, events))
            && error.kind() != io::ErrorKind::NotFound
        {
            self.fall_back(error);
        }
        // An entry that vanishes meanwhile causes another scan.
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            match entry.metadata() {
                _ if entry.file_name().as_encoded_bytes().starts_with(b".") => {}
                Ok(m) if m.is_dir() && depth < DEPTH_MAX => self.walk(&entry.path(), depth + 1, found),
                Ok(m) if m.file_type().is_socket() => {
                    found.insert(entry.path(), (m.ino(), m.mtime(), m.mtime_nsec()));
                }
                _ => {}
            }
        }
    }

    fn fall_back(&mut self, error: io::Error) {
        if self.watch.is_ok() {
            tracing::warn!(dir = %self.dir.display(), %error, "cannot watch the directory: polling for plugins");
        }
        self.watch = Err(error);
    }
}
