//! Keeps a copy of the previous binary until an upgrade has become ready.
//!
//! A new binary that fails in an orderly way goes back through the [handover](super::handover). One that crashes
//! cannot, and is still installed. So each later start of that binary runs the copy instead.

use crate::state::data::delete;
use crate::state::layout::{Layout, private_dir};
use keelson_print::eprintln;
use keelson_stdx::failure::{Context, Result};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

const OWN_BINARY: &str = "/proc/self/exe";

/// The size and the modification time of a binary. Unlike its path, they tell an installed file from its replacement.
type Fingerprint = (u64, SystemTime);

/// An upgrade that has not become ready.
#[derive(Serialize, Deserialize)]
struct Attempt {
    previous: Fingerprint,
    copy: Fingerprint,
    /// The binaries that were tried since the previous one.
    tried: Vec<Fingerprint>,
    /// The path from which the previous binary was started.
    installed: PathBuf,
}

fn directory(layout: &Layout) -> PathBuf {
    layout.data.join("upgrade.partial")
}

fn copy_path(layout: &Layout) -> PathBuf {
    directory(layout).join("keelson")
}

fn attempt_path(layout: &Layout) -> PathBuf {
    directory(layout).join("attempt.json")
}

fn fingerprint(path: impl AsRef<Path>) -> io::Result<Fingerprint> {
    fs::metadata(path).and_then(|metadata| Ok((metadata.len(), metadata.modified()?)))
}

fn read_attempt(layout: &Layout) -> Option<Attempt> {
    serde_json::from_slice(&fs::read(attempt_path(layout)).ok()?).ok()
}

/// Returns the failed attempt if this process runs the binary from before it.
fn reverted_attempt(layout: &Layout) -> Option<Attempt> {
    let own = fingerprint(OWN_BINARY).ok()?;
    read_attempt(layout).filter(|attempt| [attempt.previous, attempt.copy].contains(&own))
}

/// Returns the path at which this machine's binary is installed, even if this process runs the copy.
pub fn installed_path(layout: &Layout) -> io::Result<PathBuf> {
    reverted_attempt(layout).map_or_else(std::env::current_exe, |attempt| Ok(attempt.installed))
}

/// Copies this binary, because the process is about to change to `new`.
pub fn keep(layout: &Layout, new: &Path) -> Result<()> {
    let copying = || "keep a copy of this binary";
    let previous = fingerprint(OWN_BINARY).context(copying)?;
    let new = fingerprint(new).context(copying)?;
    if new == previous {
        return Ok(());
    }
    let mut attempt = match reverted_attempt(layout) {
        Some(attempt) => attempt,
        None => {
            delete::scratch(&directory(layout))?;
            private_dir(&directory(layout))?;
            let path = copy_path(layout);
            let copy = fs::copy(OWN_BINARY, &path)
                .and_then(|_| fs::File::open(&path)?.sync_all())
                .and_then(|()| fingerprint(&path));
            // Half a copy must not leave the disk full.
            let copy = copy
                .context(copying)
                .or_else(|error| delete::scratch(&directory(layout)).and(Err(error)))?;
            Attempt {
                previous,
                copy,
                tried: Vec::new(),
                installed: std::env::current_exe().context(copying)?,
            }
        }
    };
    attempt.tried.push(new);
    keelson_stdx::atomic::write_private(&attempt_path(layout), &serde_json::to_vec(&attempt).context(copying)?)
}

/// Becomes the previous binary if an upgrade to this one has not become ready. `variables` are set for it.
pub fn revert_failed_upgrade(layout: &Layout, variables: &[(&str, &str)]) {
    let Some(attempt) = read_attempt(layout) else { return };
    let path = copy_path(layout);
    if fingerprint(OWN_BINARY).is_ok_and(|own| attempt.tried.contains(&own))
        && fingerprint(&path).is_ok_and(|copy| copy == attempt.copy)
    {
        let Err(error) = keelson_process::program::replace(&path, variables);
        eprintln!("keelson: return to the previous binary {}: {error}", path.display());
    }
}

/// Describes the failed upgrade, if this process runs the binary from before it.
pub fn notice(layout: &Layout) -> Option<String> {
    reverted_attempt(layout).map(|_| format!("an upgrade did not become ready, so the previous binary runs. Run `keelson upgrade` to try again, or remove {} \
             to let the next start use the installed binary", directory(layout).display()))
}

/// Removes the copy if a new binary has become ready.
pub fn discard_if_upgraded(layout: &Layout) -> Result<()> {
    if reverted_attempt(layout).is_some() {
        return Ok(());
    }
    delete::scratch(&directory(layout))
}
