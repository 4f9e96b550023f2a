//! Folders whose names survive a power cut. A file that is synced is not found again while the folder above it does not
//! know its name, and the same is true of a folder (fsync(2)).
use std::{
    fs::{DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt,
    path::Path,
};

/// Makes the folder, private to its owner, and those above it that are missing. Its name is durable when this returns,
/// whoever made it.
pub fn make_dir(dir: &Path) -> io::Result<()> {
    make_and_sync(dir, sync_dir)
}

fn make_and_sync(dir: &Path, mut sync: impl FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    let missing = dir.ancestors().take_while(|d| !here(d).exists()).count();
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    for made in dir.ancestors().take(missing.max(1)) {
        let Some(above) = made.parent() else { break };
        match sync(here(above)) {
            // Some may be written to and not read. They cannot be synced, and are no reason to refuse.
            Err(e) if e.kind() == io::ErrorKind::PermissionDenied => {}
            synced => synced?,
        }
    }
    Ok(())
}

/// An empty path is the folder that the process is in.
fn here(path: &Path) -> &Path {
    if path.as_os_str().is_empty() {
        Path::new(".")
    } else {
        path
    }
}

pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{os::unix::fs::PermissionsExt, path::PathBuf};

    #[test]
    fn every_name_is_synced_where_it_stands() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("data/log");
        let made = |dir: &Path| {
            let mut synced: Vec<PathBuf> = Vec::new();
            make_and_sync(dir, |above| {
                synced.push(above.to_owned());
                sync_dir(above)
            })
            .unwrap();
            synced
        };
        assert_eq!(made(&dir), [root.path().join("data"), root.path().to_owned()]);
        assert_eq!(dir.metadata().unwrap().permissions().mode() & 0o777, 0o700);
        // Whoever made it may have been killed before it was synced.
        assert_eq!(made(&dir), [root.path().join("data")]);
        assert_eq!(made(Path::new("src")), [Path::new(".")]);
    }

    #[test]
    fn what_cannot_be_synced_is_told_and_what_may_not_be_read_is_not() {
        let root = tempfile::tempdir().unwrap();
        let fails = |kind: io::ErrorKind| make_and_sync(&root.path().join("a"), |_| Err(kind.into()));
        assert!(fails(io::ErrorKind::PermissionDenied).is_ok());
        assert!(fails(io::ErrorKind::Other).is_err());
    }
}
