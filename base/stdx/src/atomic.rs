//! Replaces a file whole or not at all: a reader or a crash finds the old content or the new one.
//!
//! A crash may leave a file beside it whose name ends in `.part`.

use crate::failure::Failure;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

/// Only the owner may read the file.
pub const PRIVATE: u32 = 0o600;
/// Everybody may read the file.
pub const PUBLIC: u32 = 0o644;

/// Replaces `path`. The new content is on disk when this returns. The owner of an existing file stays.
pub fn write(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    replace(path, bytes, mode, true)?;
    sync_parent(path)
}

/// Like [`write`], for state that means nothing after a power cut. The file may be empty then.
pub fn write_unsynced(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    replace(path, bytes, mode, false)
}

/// Makes the creation, renaming or removal of `path` durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

fn replace(path: &Path, bytes: &[u8], mode: u32, syncs: bool) -> io::Result<()> {
    static WRITES: AtomicU32 = AtomicU32::new(0);
    let old = path.metadata().ok();
    let fill = |to: &Path| {
        let mut file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(mode)
            .open(to)?;
        if let Some(old) = &old
            && old.uid() != 0
            && file.metadata()?.uid() == 0
        {
            fchown(&file, Some(old.uid()), Some(old.gid()))?;
        }
        file.write_all(bytes)?;
        if syncs { file.sync_all() } else { Ok(()) }
    };
    // Two threads or processes may write the same file at once.
    let number = WRITES.fetch_add(1, Ordering::Relaxed);
    let part = path.with_added_extension(format!("{}-{number}.part", std::process::id()));
    fill(&part).and_then(|()| fs::rename(&part, path)).or_else(|error| {
        let _ = fs::remove_file(&part);
        match error.kind() {
            // A file that is a mount point cannot be replaced.
            io::ErrorKind::ResourceBusy => fill(path),
            _ => Err(error),
        }
    })
}

/// Writes a file of mode 0600 whole or not at all: a crash leaves the old one. A file that has this content is left alone,
/// so a start needs no free space. The owner stays.
pub fn write_private(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let old = path.metadata().ok().filter(std::fs::Metadata::is_file);
    let is_alike = old
        .as_ref()
        .is_some_and(|old| old.len() == bytes.len() as u64 && std::os::unix::fs::MetadataExt::mode(old) & 0o077 == 0);
    if is_alike && std::fs::read(path).is_ok_and(|content| content == bytes) {
        return Ok(());
    }
    write(path, bytes, PRIVATE).map_err(|error| Failure::of_file(format!("write {}", path.display()), &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_at_once_leave_one_whole_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = &dir.path().join("file");
        std::thread::scope(|scope| {
            for byte in 0..4 {
                scope.spawn(move || {
                    for _ in 0..50 {
                        write_unsynced(path, &[byte; 9000], PRIVATE).unwrap();
                        let found = fs::read(path).unwrap();
                        assert_eq!(found, [found[0]; 9000]);
                    }
                });
            }
        });
        fs::create_dir(dir.path().join("directory")).unwrap();
        assert!(write(&dir.path().join("directory"), b"x", PRIVATE).is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
        assert_eq!(path.metadata().unwrap().mode() & 0o777, PRIVATE);
    }
}
