//! Tells Keelson's mounts from the user's. Keelson mounts only below its folder in `/run`, below the kubelet's root, in
//! containerd's `tmpmounts`, and at the standard paths that `host/standard_node` lists.

use crate::state::layout::{DATA_ROOT, Layout};
use keelson_kubelet::{is_mounted, mounts_below, unmount_below};
use keelson_stdx::failure::{Failure, Result};
use std::fs;
use std::path::{Path, PathBuf};

/// Mounts can be stacked. More rounds than this mean that something mounts them again.
const ROUNDS_MAX: usize = 16;

/// The mounts below `folder`, without one at the folder itself.
pub fn inside(folder: &Path) -> Vec<PathBuf> {
    let own = folder.canonicalize().ok();
    let mut mounts = mounts_below(folder);
    mounts.retain(|mount| Some(mount) != own.as_ref());
    mounts
}

/// Unmounts what Keelson, its kubelet and its containerd have mounted.
pub fn unmount_own(layout: &Layout) -> Result<()> {
    let kubelet = layout.kubelet();
    // A disk for all of `pods` or `plugins` is the user's; what is mounted in them is a pod's.
    let mut folders = super::entries(&kubelet);
    folders.retain(|folder| !folder.is_symlink());
    folders.extend([layout.run.clone(), layout.containerd_root().join("tmpmounts")]);
    let left = || folders.iter().flat_map(|folder| inside(folder)).collect::<Vec<_>>();
    for mounts in (0..ROUNDS_MAX).map(|_| left()).take_while(|mounts| !mounts.is_empty()) {
        mounts.iter().for_each(|mount| unmount_below(mount));
    }
    if let Some(mount) = left().first() {
        return Err(Failure::new(format!("{} is still mounted", mount.display())));
    }
    undo_self_mount(&kubelet);
    Ok(())
}

/// Unmounts a directory that was mounted on itself, which only made it a shared mount. If it is busy, it stays.
pub fn undo_self_mount(directory: &Path) {
    let table = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    if directory
        .canonicalize()
        .is_ok_and(|path| is_bound_to_itself(&table, &path))
    {
        let _ = rustix::mount::unmount(directory, rustix::mount::UnmountFlags::empty());
    }
}

/// Whether the topmost mount at `folder` shows what is under it.
fn is_bound_to_itself(mountinfo: &str, folder: &Path) -> bool {
    let rows: Vec<Vec<&str>> = mountinfo
        .lines()
        .map(|line| line.split(' ').take(5).collect())
        .collect();
    let top = rows
        .iter()
        .rfind(|row| row.get(4).is_some_and(|point| Path::new(point) == folder));
    let Some([_, parent, device, root, _]) = top.map(Vec::as_slice) else {
        return false;
    };
    rows.iter().any(|row| match row[..] {
        [id, _, under_device, under_root, under_point] if id == *parent && under_device == *device => {
            let hidden = folder
                .strip_prefix(under_point)
                .map(|rest| Path::new(under_root).join(rest));
            hidden.is_ok_and(|hidden| hidden == Path::new(root))
        }
        _ => false,
    })
}

/// The mount points in `/etc/fstab` for the cluster's data at which nothing is mounted.
pub fn missing(layout: &Layout) -> Vec<PathBuf> {
    let table = fs::read_to_string("/etc/fstab").unwrap_or_default();
    let lines = table.lines().filter(|line| !line.trim_start().starts_with('#'));
    let points = lines
        .filter_map(|line| line.split_whitespace().nth(1))
        .map(PathBuf::from);
    points
        .filter(|point| (point == Path::new(DATA_ROOT) || point.starts_with(&layout.data)) && !is_mounted(point))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_or_another_folder_is_not_the_folder_itself() {
        let table = |mount: &str| format!("1 0 8:1 /lib /var/lib rw\n2 1 {mount} /var/lib/k/kubelet rw\n");
        for (mount, expected) in [
            ("8:1 /lib/k/kubelet", true),
            ("8:1 /data/kubelet", false),
            ("8:2 /", false),
        ] {
            assert_eq!(
                is_bound_to_itself(&table(mount), Path::new("/var/lib/k/kubelet")),
                expected
            );
        }
    }
}
