//! Walks a directory that containers write to. A walk never follows a link and never enters a mount: the kernel
//! enforces both at each step, so a container that swaps files meanwhile cannot redirect it.
use super::inside::proc_path;
use rustix::fs::{AtFlags, Dir, FileType, Gid, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use std::ffi::CStr;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// Each level holds a file descriptor. No path can name a deeper directory.
const DEPTH_MAX: usize = 2048;
const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);
const SETGID: u32 = 0o2000;

/// Gets the parent and the name of an entry.
type Visit<'a> = &'a dyn Fn(BorrowedFd<'_>, &CStr) -> Result<(), Errno>;

fn open(parent: BorrowedFd<'_>, name: &CStr, flags: OFlags) -> Result<OwnedFd, Errno> {
    let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    rustix::fs::openat2(parent, name, flags, Mode::empty(), ResolveFlags::NO_XDEV)
}

/// Visits `name` and everything below it, a directory after its entries. A mount point is visited, but not entered.
/// The walk goes on after an entry has failed, and returns the first failure at its end.
fn walk(top: BorrowedFd<'_>, name: &CStr, visit: Visit<'_>) -> io::Result<()> {
    let mut first = Ok(());
    let mut note = |outcome: Result<(), Errno>| {
        if outcome != Err(Errno::NOENT) {
            first = first.and(outcome);
        }
    };
    let mut stack: Vec<(Dir, std::ffi::CString)> = Vec::new();
    let mut next = Some(name.to_owned());
    loop {
        if let Some(name) = next.take() {
            let parent = stack.last().map_or(Ok(top), |(dir, _)| dir.fd())?;
            match open(parent, &name, DIRECTORY) {
                Ok(_) if stack.len() >= DEPTH_MAX => note(Err(Errno::NAMETOOLONG)),
                Ok(fd) => stack.push((Dir::new(fd)?, name)),
                Err(Errno::NOTDIR | Errno::LOOP | Errno::XDEV | Errno::NOENT) => note(visit(parent, &name)),
                Err(e) => note(Err(e)),
            }
        }
        let Some((dir, _)) = stack.last_mut() else {
            return Ok(first?);
        };
        if let Some(entry) = dir.read() {
            next = Some(entry?.file_name().to_owned()).filter(|n| !matches!(n.to_bytes(), b"." | b".."));
        } else if let Some((_, name)) = stack.pop() {
            note(visit(stack.last().map_or(Ok(top), |(dir, _)| dir.fd())?, &name));
        }
    }
}

/// Removes `path` with its contents, if it exists. A mount at or below it makes the call fail and keeps its data.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::INVAL)?;
    let parent = match rustix::fs::open(parent, DIRECTORY, Mode::empty()) {
        Err(Errno::NOENT) => return Ok(()),
        opened => opened?,
    };
    let name = std::ffi::CString::new(name.as_encoded_bytes())?;
    walk(
        parent.as_fd(),
        &name,
        &|parent, name| match rustix::fs::unlinkat(parent, name, AtFlags::empty()) {
            Err(Errno::ISDIR) => rustix::fs::unlinkat(parent, name, AtFlags::REMOVEDIR),
            other => other,
        },
    )
}

/// Gives a writable volume to a pod's `fsGroup`. The top directory changes last, so that with `on_root_mismatch` an
/// interrupted call is repeated. `visited` counts the entries meanwhile.
pub fn set_group(volume: &Path, group: u32, on_root_mismatch: bool, visited: &AtomicU64) -> io::Result<()> {
    let top = rustix::fs::open(volume, DIRECTORY, Mode::empty())?;
    let of_directories = SETGID | 0o770;
    let stat = rustix::fs::fstat(&top)?;
    if on_root_mismatch && stat.st_gid == group && stat.st_mode & of_directories == of_directories {
        return Ok(());
    }
    walk(top.as_fd(), c".", &|parent, name| {
        visited.fetch_add(1, Ordering::Relaxed);
        let fd = match open(parent, name, OFlags::PATH) {
            Err(Errno::XDEV) => return Ok(()),
            opened => opened?,
        };
        let stat = rustix::fs::fstat(&fd)?;
        let bits = match FileType::from_raw_mode(stat.st_mode) {
            FileType::Symlink => 0,
            FileType::Directory => of_directories,
            _ => 0o660,
        };
        if stat.st_gid == group && stat.st_mode & bits == bits {
            return Ok(());
        }
        rustix::fs::chownat(
            &fd,
            c"",
            None,
            Some(Gid::from_raw_unchecked(group)),
            AtFlags::EMPTY_PATH,
        )?;
        match bits {
            0 => Ok(()),
            _ => rustix::fs::chmod(proc_path(&fd), Mode::from_raw_mode(stat.st_mode | bits)),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{MetadataExt, symlink};

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn links_and_mounts_are_not_entered() {
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| dir.path().join(path);
        let group = |path: &str| fs::metadata(at(path)).unwrap().gid();
        fs::create_dir_all(at("volume/a/mount")).unwrap();
        fs::create_dir(at("other")).unwrap();
        fs::write(at("other/data"), "").unwrap();
        fs::write(at("volume/a/file"), "").unwrap();
        symlink(at("other"), at("volume/link")).unwrap();
        rustix::mount::mount_bind(at("other"), at("volume/a/mount")).unwrap();

        let visited = AtomicU64::new(0);
        set_group(&at("volume"), 7, true, &visited).unwrap();
        assert_eq!(visited.load(Ordering::Relaxed), 5);
        assert_eq!(
            ["volume", "volume/a/file", "other", "other/data"].map(group),
            [7, 7, 0, 0]
        );
        std::os::unix::fs::chown(at("volume/a/file"), None, Some(8)).unwrap();
        for (on_root_mismatch, expected) in [(true, 8), (false, 7)] {
            set_group(&at("volume"), 7, on_root_mismatch, &visited).unwrap();
            assert_eq!(group("volume/a/file"), expected);
        }

        for path in ["volume", "volume/a/mount"] {
            assert_eq!(remove_tree(&at(path)).unwrap_err().kind(), io::ErrorKind::ResourceBusy);
        }
        super::super::mounts::unmount_below(&at("volume"));
        remove_tree(&at("volume")).unwrap();
        remove_tree(&at("volume")).unwrap();
        assert!(at("other/data").exists() && !at("volume").exists());
    }

    #[test]
    fn an_entry_that_fails_does_not_end_the_walk() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("a/immutable")).unwrap();
        let visited = std::cell::RefCell::new(Vec::new());
        let outcome = walk(fs::File::open(&dir).unwrap().as_fd(), c".", &|_, name| {
            visited.borrow_mut().push(name.to_str().unwrap().to_owned());
            if name == c"immutable" { Err(Errno::PERM) } else { Ok(()) }
        });
        assert_eq!(outcome.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
        assert_eq!(visited.into_inner(), ["immutable", "a", "."]);
    }
}
