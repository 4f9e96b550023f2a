//! The private directories of a user's test clusters, below `$TMPDIR/keelson-test-UID`.
//!
//! Each has a named pipe, which its process holds open. So others can tell whether it lives, and stop it, without
//! trusting a process ID. Every command removes the directories that killed processes have left.

use crate::state::data::delete;
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_upstream::KubernetesVersion;
use rustix::fs::{CWD, Mode, OFlags};
use serde::{Deserialize, Serialize};
use std::fs::{DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const STOP_PIPE: &str = "stop";
const DESCRIPTION_FILE: &str = "cluster.json";
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const STOP_CHECK: Duration = Duration::from_millis(2);

/// What `keelson test up -o json` prints about a cluster that is ready.
#[derive(Deserialize, Serialize)]
pub struct Description {
    pub name: String,
    pub kubeconfig: PathBuf,
    pub server: String,
    pub kubernetes: KubernetesVersion,
    /// The number of nodes with which it has started.
    pub nodes: usize,
    /// Whether its nodes are simulated, as they always are.
    pub simulated: bool,
    pub pid: u32,
    pub log: PathBuf,
}

/// The directory of all clusters of this user, locked against other processes.
struct Root {
    path: PathBuf,
    _lock: File,
}

impl Root {
    fn lock() -> Result<Root> {
        let user = rustix::process::geteuid().as_raw();
        let path = crate::host::test_clusters::directory();
        let step = || format!("use {} (TMPDIR chooses another place)", path.display());
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&path)
            .context(step)?;
        let metadata = path.symlink_metadata().context(step)?;
        if !metadata.is_dir() || metadata.uid() != user || metadata.mode() & 0o077 != 0 {
            return Err("it holds credentials, so it must be a directory that only you can enter").context(step);
        }
        let lock = File::open(&path)
            .and_then(|file| file.lock().map(|()| file))
            .context(step)?;
        Ok(Root {
            path: std::path::absolute(&path).context(step)?,
            _lock: lock,
        })
    }

    /// Removes the directories whose process has ended, and returns the others.
    fn prune(&self) -> Result<Vec<PathBuf>> {
        let mut living = Vec::new();
        let entries = self
            .path
            .read_dir()
            .context(|| format!("read {}", self.path.display()))?;
        for path in entries.flatten().map(|entry| entry.path()).filter(|path| path.is_dir()) {
            if has_process(&path) {
                living.push(path);
            } else {
                delete::test_cluster_directory(&path)?;
            }
        }
        living.sort();
        Ok(living)
    }
}

/// Opens the pipe for writing, which fails if no process reads it.
fn open_stop_pipe(directory: &Path) -> rustix::io::Result<File> {
    rustix::fs::open(
        directory.join(STOP_PIPE),
        OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC,
        Mode::empty(),
    )
    .map(File::from)
}

/// Returns whether the process that has created a directory still runs.
pub fn has_process(directory: &Path) -> bool {
    !matches!(
        open_stop_pipe(directory),
        Err(rustix::io::Errno::NXIO | rustix::io::Errno::NOENT)
    )
}

/// Returns a name that no other cluster has.
pub fn unique_name(prefix: &str) -> String {
    format!("{prefix}-{:08x}", rand::random::<u32>())
}

/// The directory of this process. Dropping it removes it.
pub struct OwnDirectory {
    pub path: PathBuf,
    /// A byte in it requests that the process ends.
    pub stop_pipe: File,
    /// systemd-tmpfiles leaves a locked directory alone.
    _lock: File,
}

impl OwnDirectory {
    pub fn create(name: &str) -> Result<OwnDirectory> {
        let root = Root::lock()?;
        let path = root.path.join(name);
        if root.prune()?.contains(&path) {
            return Err(Failure::new(format!(
                "the test cluster {name:?} is up already: choose another --name, or run `keelson test down --name {name}`"
            )));
        }
        let create = || -> io::Result<OwnDirectory> {
            std::fs::create_dir(&path)?;
            let pipe = path.join(STOP_PIPE);
            rustix::fs::mkfifoat(CWD, &pipe, Mode::RUSR | Mode::WUSR)?;
            let stop_pipe = File::options().read(true).write(true).open(&pipe)?;
            let lock = File::open(&path)?;
            lock.lock_shared()?;
            Ok(OwnDirectory {
                path: path.clone(),
                stop_pipe,
                _lock: lock,
            })
        };
        create().context(|| format!("create {}", path.display()))
    }

    /// Makes the cluster known to the other commands.
    pub fn publish(&self, description: &Description) -> Result<()> {
        let path = self.path.join(DESCRIPTION_FILE);
        let step = || format!("write {}", path.display());
        keelson_stdx::atomic::write_unsynced(&path, &serde_json::to_vec(description).context(step)?, 0o600)
            .context(step)
    }
}

impl Drop for OwnDirectory {
    fn drop(&mut self) {
        if let Err(error) = Root::lock().and_then(|_root| delete::test_cluster_directory(&self.path)) {
            keelson_print::eprintln!("keelson: {error}");
        }
    }
}

/// Returns the clusters that are ready, ordered by name.
pub fn list() -> Result<Vec<Description>> {
    let read =
        |directory: &PathBuf| serde_json::from_slice(&std::fs::read(directory.join(DESCRIPTION_FILE)).ok()?).ok();
    Ok(Root::lock()?.prune()?.iter().filter_map(read).collect())
}

/// Stops a cluster, and waits until its process has ended. Returns whether it was running.
pub fn stop(name: &str) -> Result<bool> {
    let directory = Root::lock()?.path.join(name);
    let Ok(mut pipe) = open_stop_pipe(&directory) else {
        return Ok(false);
    };
    let deadline = Instant::now() + STOP_TIMEOUT;
    // A write fails once the process is gone.
    while !pipe
        .write(b"\n")
        .is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
    {
        if Instant::now() > deadline {
            return Err(Failure::new(format!(
                "the test cluster {name:?} does not stop: kill the process that `keelson test list` shows"
            )));
        }
        std::thread::sleep(STOP_CHECK);
    }
    Ok(true)
}
