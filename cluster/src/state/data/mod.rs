//! The cluster's data folder: what it holds, whether a start may use it, and its removal.
//!
//! Invariants:
//! - Only a folder without a trace of a cluster becomes a new one ([`survey`]).
//! - Only [`delete`] deletes. It demands proof that the user asked, that this attempt created the files, or that they are
//!   of a kind that Keelson makes again. A test finds every other call that deletes.
//! - What is replaced is set aside, on the same disk ([`store`]).

pub mod delete;
pub mod mounts;
pub mod place;
pub mod store;
pub mod survey;
pub mod volumes;

use std::path::{Path, PathBuf};

/// What is in a folder, without the `lost+found` of a disk. A folder that cannot be read has nothing.
pub fn entries(folder: &Path) -> Vec<PathBuf> {
    let all = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths: Vec<_> = all.map(|entry| entry.path()).collect();
    paths.retain(|path| name(path) != "lost+found");
    paths.sort();
    paths
}

/// The last part of a path.
pub fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// The time, for file names.
pub fn timestamp() -> String {
    jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string()
}

/// Keeps a file that is about to be replaced, beside it.
pub fn keep_damaged(path: &Path) -> keelson_stdx::failure::Result<()> {
    match std::fs::read(path) {
        Ok(bytes) if !bytes.is_empty() => {
            let aside = path.with_added_extension(format!("damaged-{}", timestamp()));
            keelson_stdx::atomic::write_private(&aside, &bytes)
        }
        _ => Ok(()),
    }
}

/// Writes to disk what other programs have left in the page cache, on the file system of `path`.
pub fn sync_disk(path: &Path) -> keelson_stdx::failure::Result<()> {
    use keelson_stdx::failure::Context;
    let synced = std::fs::File::open(path).and_then(|file| Ok(rustix::fs::syncfs(file)?));
    synced.context(|| format!("write {} to disk", path.display()))
}

/// The size and the free space of a file system, in bytes.
#[derive(Clone, Copy, Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Disk {
    pub total_bytes: u64,
    pub free_bytes: u64,
}

impl Disk {
    /// The one that holds `path`, or would hold it.
    pub fn of(path: &Path) -> Option<Disk> {
        let stat = path.ancestors().find_map(|at| rustix::fs::statvfs(at).ok())?;
        Some(Disk {
            total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
            free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
        })
    }
}
