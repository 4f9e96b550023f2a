//! Mounts below the kubelet's root: the mount table, propagation, tmpfs and unmounting.
use crate::{Error, Result};
use rustix::fs::{AtFlags, StatxAttributes, StatxFlags};
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags};
use std::fs;
use std::path::{Path, PathBuf};

/// Adds what was being done to the error of a system call.
pub(super) fn io(what: String) -> impl FnOnce(rustix::io::Errno) -> Error {
    move |e| Error::Io { what, source: e.into() }
}

fn table() -> String {
    String::from_utf8_lossy(&fs::read("/proc/self/mountinfo").unwrap_or_default()).into_owned()
}

/// Puts `dir` on a shared mount unless it is on one, so that the mounts of CSI drivers reach the node and its pods.
pub fn share_mount(dir: &Path) -> Result<()> {
    let what = || format!("make {} a shared mount", dir.display());
    let dir = fs::create_dir_all(dir)
        .and_then(|()| dir.canonicalize())
        .map_err(Error::io(what()))?;
    if holder(&table(), &dir).is_some_and(|line| line.contains(" shared:")) {
        return Ok(());
    }
    if !is_mounted(&dir) {
        // A new mount would hide those of running pods, which could then never be removed.
        if !below(&dir).is_empty() {
            tracing::warn!(dir = %dir.display(), "not a shared mount: CSI drivers work after a restart without pods");
            return Ok(());
        }
        rustix::mount::mount_bind(&dir, &dir).map_err(io(what()))?;
    }
    rustix::mount::mount_change(&dir, MountPropagationFlags::SHARED).map_err(io(what()))
}

/// Mount points at or below `dir`, deepest first.
pub fn below(dir: &Path) -> Vec<PathBuf> {
    // The table has no symbolic links in its paths.
    let Ok(dir) = &dir.canonicalize() else {
        return Vec::new();
    };
    let mut found: Vec<PathBuf> = table()
        .lines()
        .filter_map(|l| l.split(' ').nth(4))
        .map(|m| PathBuf::from(unescape(m)))
        .filter(|m| m.starts_with(dir))
        .collect();
    found.sort_by_key(|m| std::cmp::Reverse(m.components().count()));
    found
}

/// mountinfo writes space, tab, newline and backslash as octal.
fn unescape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        let (before, after) = rest.split_at(at);
        out.push_str(before);
        let code = after.get(1..4).and_then(|o| u8::from_str_radix(o, 8).ok());
        match code {
            Some(c) => {
                out.push(c as char);
                rest = after.get(4..).unwrap_or_default();
            }
            None => {
                out.push('\\');
                rest = after.get(1..).unwrap_or_default();
            }
        }
    }
    out.push_str(rest);
    out
}

/// Whether `path` is a mount point.
pub fn is_mounted(path: &Path) -> bool {
    let root = StatxAttributes::MOUNT_ROOT;
    match rustix::fs::statx(rustix::fs::CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::empty()) {
        Ok(stat) if stat.stx_attributes_mask.contains(root) => stat.stx_attributes.contains(root),
        // Linux before 5.8.
        _ => path.canonicalize().is_ok_and(|path| below(&path).contains(&path)),
    }
}

/// Unmounts `path` and removes the mount point. Fails while the mount is busy.
pub fn unmount_and_remove(path: &Path) -> std::io::Result<()> {
    loop {
        match rustix::mount::unmount(path, UnmountFlags::NOFOLLOW) {
            Ok(()) => {}
            Err(rustix::io::Errno::INVAL | rustix::io::Errno::NOENT) => return remove_mount_point(path),
            Err(e) => return Err(e.into()),
        }
    }
}

/// Removes an empty directory, or the file on which a device was mounted. Fails if it is still a mount point.
pub fn remove_mount_point(path: &Path) -> std::io::Result<()> {
    match fs::remove_dir(path) {
        Err(e) if e.kind() == std::io::ErrorKind::NotADirectory => fs::remove_file(path),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// `size` in bytes; `None` is the kernel's own bound, half of memory.
pub fn tmpfs(dir: &Path, size: Option<i64>) -> Result<()> {
    let size = size.map(|bytes| format!("size={bytes},")).unwrap_or_default();
    // Secrets must not reach a swap device. Linux has the option since 6.4, and not in user namespaces.
    mount("tmpfs", dir, "tmpfs", &format!("{size}noswap")).or_else(|_| mount("tmpfs", dir, "tmpfs", &size))
}

/// Mounts a filesystem whose files consist of huge pages.
pub fn hugetlbfs(dir: &Path, page_bytes: i64) -> Result<()> {
    mount("nodev", dir, "hugetlbfs", &format!("pagesize={page_bytes}"))
}

fn mount(source: &str, dir: &Path, kind: &str, options: &str) -> Result<()> {
    let options = std::ffi::CString::new(options).unwrap_or_default();
    rustix::mount::mount(source, dir, kind, MountFlags::empty(), options.as_c_str())
        .map_err(io(format!("mount {kind} on {}", dir.display())))
}

/// Whether the filesystem of `path` keeps an SELinux label for each file.
pub fn has_labels(path: &Path) -> bool {
    let is_labelled = |line: &str| line.split([' ', ',']).any(|option| option == "seclabel");
    path.canonicalize()
        .is_ok_and(|path| holder(&table(), &path).is_some_and(is_labelled))
}

/// The line of the mount table for the mount that `path` is on.
fn holder<'a>(table: &'a str, path: &Path) -> Option<&'a str> {
    let mounts = table
        .lines()
        .filter_map(|line| Some((unescape(line.split(' ').nth(4)?), line)));
    let above = mounts.filter(|(point, _)| path.starts_with(point));
    above.max_by_key(|(point, _)| point.len()).map(|(_, line)| line)
}

/// Unmounts everything at or below `dir`. What is busy goes when its last user does.
pub fn unmount_below(dir: &Path) {
    let mounts = below(dir);
    // Without this, an unmount inside a bound directory of the host would propagate to the original.
    for mount in &mounts {
        if let Err(e) = rustix::mount::mount_change(mount, MountPropagationFlags::PRIVATE) {
            tracing::warn!(mount = %mount.display(), error = %e, "make a mount private");
        }
    }
    for mount in mounts {
        if let Err(e) = rustix::mount::unmount(&mount, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW) {
            tracing::warn!(mount = %mount.display(), error = %e, "unmount");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn octal() {
        assert_eq!(unescape("/a\\040b\\134"), "/a b\\");
    }
}
