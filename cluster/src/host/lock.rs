//! The two locks of a cluster. Its process holds one for its whole life. A command that changes the machine holds the
//! other, and takes it first.

use crate::state::data::delete;
use crate::state::layout::{Layout, private_dir};
use keelson_print::eprintln;
use keelson_stdx::failure::{Context, Failure, Result};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// [`holder`] takes the lock for a moment, and a new holder needs one to write its pid.
const CONTENTION_MAX: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(5);

fn open(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.create(true).truncate(false).read(true).write(true).mode(0o600);
    options.open(path)
}

fn sign(file: &File, text: &str) -> io::Result<()> {
    file.set_len(0).and_then(|()| file.write_all_at(text.as_bytes(), 0))
}

/// Pid of the process that runs the cluster, if one does.
pub fn holder(layout: &Layout) -> Result<Option<i32>> {
    let (path, began) = (layout.lock_file(), Instant::now());
    let reading = || format!("read {}", path.display());
    while began.elapsed() < CONTENTION_MAX {
        let mut file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.context(reading)?,
        };
        match file.try_lock_shared() {
            Err(TryLockError::WouldBlock) => {}
            free => return free.map(|()| None).context(reading),
        }
        let mut text = String::new();
        file.read_to_string(&mut text).context(reading)?;
        if let Ok(pid) = text.trim().parse() {
            return Ok(Some(pid));
        }
        std::thread::sleep(POLL);
    }
    Err(Failure::new(format!(
        "{0} is locked but names no process: `fuser {0}` does",
        path.display()
    )))
}

/// Takes the lock of the cluster's process.
pub fn hold(layout: &Layout) -> Result<File> {
    layout.create_run()?;
    let (path, began) = (layout.lock_file(), Instant::now());
    let file = open(&path).context(|| format!("open {}", path.display()))?;
    while file.try_lock().is_err() {
        if began.elapsed() > CONTENTION_MAX {
            let name = &layout.name;
            return Err(Failure::new(format!(
                "cluster {name:?} is being started or is up already"
            )));
        }
        std::thread::sleep(POLL);
    }
    sign(&file, &std::process::id().to_string()).context(|| format!("write {}", path.display()))?;
    Ok(file)
}

/// While it lives, no other command changes the cluster on this machine.
pub struct CommandLock {
    path: PathBuf,
    _file: File,
}

/// Waits for the commands before this one, which is `keelson NAME`.
pub fn command(layout: &Layout, name: &str) -> Result<CommandLock> {
    crate::host::preflight::root()?;
    let path = layout.run.with_extension("lock");
    let locking = || format!("lock {}", path.display());
    loop {
        private_dir(path.parent().unwrap_or(&path))?;
        let file = match open(&path) {
            // The command before this one has just removed the folder.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            opened => opened.context(locking)?,
        };
        if file.try_lock().is_err() {
            let other = fs::read_to_string(&path).unwrap_or_default();
            eprintln!(
                "waiting for {}",
                if other.is_empty() { "another command" } else { &other }
            );
            file.lock().context(locking)?;
        }
        // A holder removes the file as it ends, so this lock may be on a file that others no longer find.
        let inode = file.metadata().context(locking)?.ino();
        if fs::metadata(&path).is_ok_and(|now| now.ino() == inode) {
            sign(&file, &format!("`keelson {name}` (process {})", std::process::id())).context(locking)?;
            return Ok(CommandLock { path, _file: file });
        }
    }
}

impl Drop for CommandLock {
    fn drop(&mut self) {
        // A file that stays does no harm: the next command takes it over.
        let _ = delete::scratch(&self.path);
        delete::if_empty(self.path.parent().unwrap_or(&self.path));
    }
}
