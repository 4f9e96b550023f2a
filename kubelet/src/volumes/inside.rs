//! Opens paths inside a volume that containers write to, without ever leaving it.
use super::mounts::{io, is_mounted};
use crate::{Error, Result};
use rustix::fs::{Mode, OFlags, ResolveFlags};
use std::fs;
use std::io::Read;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

/// Of a file that is read whole.
const TEXT_BYTES_MAX: u64 = 1 << 20;
/// Of a subPath that is created. It is the kernel's limit.
const PATH_BYTES_MAX: usize = 4096;

fn open_root(volume: &Path) -> rustix::io::Result<OwnedFd> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    rustix::fs::open(volume, flags, Mode::empty())
}

/// Resolves the links in the part of `sub` that exists. They may be absolute, but must end in the volume.
fn without_links(volume: &Path, sub: &str) -> std::io::Result<PathBuf> {
    let (volume, sub) = (volume.canonicalize()?, Path::new(sub));
    for known in sub.ancestors() {
        let resolved = match volume.join(known).canonicalize() {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound && sub.as_os_str().len() <= PATH_BYTES_MAX => continue,
            other => other?,
        };
        return match (resolved.strip_prefix(&volume), sub.strip_prefix(known)) {
            (Ok(inside), Ok(missing)) => Ok(inside.join(missing)),
            _ => Err(std::io::Error::other("it leads out of the volume")),
        };
    }
    Err(std::io::ErrorKind::NotFound.into())
}

/// Opens `sub` inside `volume`, making missing directories, and never leaving the volume by a symbolic link.
fn open_inside(volume: &Path, sub: &str) -> Result<OwnedFd> {
    let what = || format!("subPath {sub:?} of {}", volume.display());
    let mut at = open_root(volume).map_err(io(what()))?;
    let path = without_links(volume, sub).map_err(Error::io(what()))?;
    // A link that a container has made since is refused by the kernel.
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let mode = fs::metadata(volume).map_or(0o755, |m| m.permissions().mode() & 0o7777);
    for part in path.components() {
        let Component::Normal(name) = part else {
            if matches!(part, Component::CurDir) {
                continue;
            }
            return Err(Error::Config(format!(
                "{}: must be relative and may not contain \"..\"",
                what()
            )));
        };
        at = match rustix::fs::openat2(&at, name, flags, Mode::empty(), resolve) {
            Ok(fd) => fd,
            Err(rustix::io::Errno::NOENT) => {
                match rustix::fs::mkdirat(&at, name, Mode::from_raw_mode(0o750)) {
                    Ok(()) | Err(rustix::io::Errno::EXIST) => {}
                    Err(e) => return Err(io(what())(e)),
                }
                let fd = rustix::fs::openat2(&at, name, flags, Mode::empty(), resolve).map_err(io(what()))?;
                // The umask does not apply: the directory is the volume's.
                fs::set_permissions(proc_path(&fd), fs::Permissions::from_mode(mode)).map_err(Error::io(what()))?;
                fd
            }
            Err(e) => return Err(io(what())(e)),
        };
    }
    Ok(at)
}

/// The text of a file in a volume that containers write to: never outside it, never something that has no end. `None`
/// when there is no such file.
pub fn read_inside(volume: &Path, sub: &str) -> Result<Option<String>> {
    let what = || format!("read {sub:?} of {}", volume.display());
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    let root = open_root(volume).map_err(io(what()))?;
    let file = match rustix::fs::openat2(&root, sub, flags, Mode::empty(), resolve) {
        Ok(fd) => fs::File::from(fd),
        Err(rustix::io::Errno::NOENT) => return Ok(None),
        Err(e) => return Err(io(what())(e)),
    };
    if !file.metadata().map_err(Error::io(what()))?.is_file() {
        return Err(Error::Config(format!("{}: it is no regular file", what())));
    }
    let mut text = String::new();
    let read = file.take(TEXT_BYTES_MAX + 1).read_to_string(&mut text);
    if read.map_err(Error::io(what()))? as u64 > TEXT_BYTES_MAX {
        return Err(Error::Config(format!(
            "{}: it is larger than {TEXT_BYTES_MAX} bytes",
            what()
        )));
    }
    Ok(Some(text))
}

/// A path that leads to an open file, whatever has been renamed since.
pub fn proc_path(fd: &OwnedFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", fd.as_fd().as_raw_fd()))
}

/// Binds `sub` of `volume` at `target`, so that the runtime mounts a path that a container cannot swap.
pub fn bind_subpath(volume: &Path, sub: &str, target: &Path) -> Result<()> {
    if is_mounted(target) {
        return Ok(());
    }
    let fd = open_inside(volume, sub)?;
    let source = proc_path(&fd);
    let is_dir = fs::metadata(&source)
        .map_err(Error::io(format!("subPath {sub:?}")))?
        .is_dir();
    let make = || -> std::io::Result<()> {
        // At the last start of the container the subPath may have been of the other type.
        super::mounts::remove_mount_point(target)?;
        if is_dir {
            return fs::create_dir_all(target);
        }
        if let Some(above) = target.parent() {
            fs::create_dir_all(above)?;
        }
        fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(target)
            .map(|_| ())
    };
    make().map_err(Error::io(format!("make {}", target.display())))?;
    // Not recursive: the host's mounts below the subPath would stay writable in a read-only one.
    rustix::mount::mount_bind(&source, target).map_err(io(format!("bind {}", target.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subpath_stays_inside() {
        let dir = tempfile::tempdir().unwrap();
        let (volume, outside) = (dir.path().join("v"), dir.path().join("o"));
        fs::create_dir_all(&volume).unwrap();
        fs::create_dir_all(&outside).unwrap();
        std::os::unix::fs::symlink(&outside, volume.join("way-out")).unwrap();
        assert!(open_inside(&volume, "a/b").is_ok());
        assert!(volume.join("a/b").is_dir());
        assert!(open_inside(&volume, "way-out").is_err());
        assert!(open_inside(&volume, "way-out/new").is_err() && !outside.join("new").exists());
        for (link, target) in [("up", "../../a".into()), ("absolute", volume.join("a"))] {
            std::os::unix::fs::symlink(target, volume.join("a/b").join(link)).unwrap();
            open_inside(&volume, &format!("./a/b/{link}//{link}/new/")).unwrap();
            assert!(volume.join("a").join(link).join("new").is_dir());
        }
        assert!(open_inside(&volume, "../o").is_err());
        assert!(open_inside(&volume, "new/../../o").is_err());
    }

    #[test]
    fn a_container_cannot_lead_the_agent_astray() {
        let dir = tempfile::tempdir().unwrap();
        let volume = dir.path().join("v");
        fs::create_dir_all(&volume).unwrap();
        fs::write(dir.path().join("secret"), "A='1'").unwrap();
        fs::write(volume.join("ok"), "A='2'").unwrap();
        std::os::unix::fs::symlink("../secret", volume.join("out")).unwrap();
        std::os::unix::fs::symlink("ok", volume.join("link")).unwrap();
        let pipe = rustix::fs::CWD;
        rustix::fs::mknodat(pipe, volume.join("pipe"), rustix::fs::FileType::Fifo, Mode::RWXU, 0).unwrap();
        assert_eq!(read_inside(&volume, "ok").unwrap().as_deref(), Some("A='2'"));
        assert_eq!(read_inside(&volume, "link").unwrap().as_deref(), Some("A='2'"));
        assert_eq!(read_inside(&volume, "none").unwrap(), None);
        for bad in ["out", "../secret", "pipe", "."] {
            assert!(read_inside(&volume, bad).is_err(), "{bad}");
        }
    }

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn a_subpath_leaves_out_the_mounts_below_it() {
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| dir.path().join(path);
        fs::create_dir_all(at("volume/sub/disk")).unwrap();
        super::super::mounts::tmpfs(&at("volume/sub/disk"), None).unwrap();
        for file in ["volume/sub/own", "volume/sub/disk/foreign"] {
            fs::write(at(file), "").unwrap();
        }
        bind_subpath(&at("volume"), "sub", &at("target")).unwrap();
        let seen = ["target/own", "target/disk/foreign"].map(|file| at(file).exists());
        crate::unmount_below(dir.path());
        assert_eq!(seen, [true, false]);
    }
}
