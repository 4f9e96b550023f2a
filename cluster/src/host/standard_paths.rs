//! Shows a cluster's directories at `/var/lib/kubelet` and in `/var/log`, where the manifests of CSI drivers, device
//! plugins and log collectors expect them. A path that another cluster or kubelet uses is left alone.

use crate::state::data::{delete, mounts};
use crate::state::layout::Layout;
use keelson_kubelet::{mounts_below, share_mount, unmount_below};
use keelson_stdx::failure::{Context, Result};
use rustix::mount::MountPropagationFlags;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::{fs, io};

const KUBELET: &str = "/var/lib/kubelet";
const DEVICE_PLUGINS: &str = "device-plugins";
/// The node's registry logins, which an administrator may put there before the first start.
const LOGINS: &str = "config.json";
const POD_LOGS: &str = "/var/log/pods";
const CONTAINER_LOGS: &str = "/var/log/containers";

fn pairs(layout: &Layout) -> [(PathBuf, &'static Path); 3] {
    [
        (layout.kubelet(), Path::new(KUBELET)),
        (layout.pod_logs(), Path::new(POD_LOGS)),
        (layout.container_logs(), Path::new(CONTAINER_LOGS)),
    ]
}

/// Whether `own` is mounted at `standard`.
fn shows(own: &Path, standard: &Path) -> bool {
    let identity = |path: &Path| fs::symlink_metadata(path).ok().map(|m| (m.dev(), m.ino()));
    identity(own).is_some_and(|own| Some(own) == identity(standard))
}

fn effective((own, standard): (PathBuf, &Path)) -> PathBuf {
    if shows(&own, standard) {
        standard.to_owned()
    } else {
        own
    }
}

/// Gives the kubelet the standard paths that the cluster has, because it passes them on to drivers and in links.
pub fn configure(layout: &Layout, options: &mut keelson_kubelet::Options) {
    let [root, pod_logs, container_logs] = pairs(layout).map(effective);
    options.root_dir = root;
    options.docker_config_files = [
        vec![Path::new(KUBELET).join(LOGINS)],
        keelson_kubelet::docker_config_files(),
    ]
    .concat();
    options.pod_logs_dir = pod_logs;
    options.container_logs_dir = Some(container_logs);
}

/// Takes the standard paths if they are free, and makes the kubelet's root a shared mount.
pub fn mount(layout: &Layout) -> Result<()> {
    // Two clusters that start at once must not both find the paths free.
    let lock = fs::File::open(layout.run.join("..")).and_then(|dir| dir.lock().map(|()| dir));
    let _lock = lock.context(|| "lock the folder of all clusters")?;
    for (own, standard) in pairs(layout) {
        if let Err(why) = take(&own, standard) {
            tracing::warn!(
                "{} is not available ({why}): this cluster uses {}",
                standard.display(),
                own.display()
            );
            // Whoever has the kubelet's root also writes the logs.
            break;
        }
        keelson_stdx::atomic::write_private(&taken_marker(layout, standard), b"")?;
    }
    share_mount(&effective((layout.kubelet(), Path::new(KUBELET)))).context(|| "prepare the kubelet's root")
}

/// Says that the mount at `standard` is this cluster's, even after the folder that it shows was replaced.
fn taken_marker(layout: &Layout, standard: &Path) -> PathBuf {
    layout
        .run
        .join(format!("mounted-{}", crate::state::data::name(standard)))
}

/// Whatever its root directory, a stock kubelet leaves its socket for device plugins here when it ends.
fn is_used(standard: &Path) -> io::Result<bool> {
    let mut entries = fs::read_dir(standard)?;
    let has_files = entries
        .any(|entry| !entry.is_ok_and(|entry| entry.file_name() == DEVICE_PLUGINS || entry.file_name() == LOGINS));
    Ok(has_files || UnixStream::connect(standard.join(DEVICE_PLUGINS).join("kubelet.sock")).is_ok())
}

fn take(own: &Path, standard: &Path) -> io::Result<()> {
    if shows(own, standard) {
        return Ok(());
    }
    if !mounts::inside(own).is_empty() {
        return Err(io::Error::other("the path can change only after `keelson down`"));
    }
    fs::create_dir_all(standard)?;
    if standard.is_symlink() || is_used(standard)? || !mounts_below(standard).is_empty() {
        return Err(io::Error::other("another cluster or kubelet uses it"));
    }
    // The mount hides the file.
    let modified = |dir: &Path| dir.join(LOGINS).metadata().and_then(|file| file.modified()).ok();
    if modified(standard) > modified(own) {
        keelson_stdx::atomic::write(
            &own.join(LOGINS),
            &fs::read(standard.join(LOGINS))?,
            keelson_stdx::atomic::PRIVATE,
        )?;
    }
    rustix::mount::mount_bind(own, standard)?;
    // In the peer group of its source, each mount of a pod would also appear below `own`.
    rustix::mount::mount_change(standard, MountPropagationFlags::PRIVATE)?;
    Ok(rustix::mount::mount_change(standard, MountPropagationFlags::SHARED)?)
}

/// Gives back the paths that this cluster has, with the volumes of its pods below them.
pub fn unmount(layout: &Layout) -> Result<()> {
    pairs(layout)
        .iter()
        .try_for_each(|(own, standard)| give_back(own, standard, taken_marker(layout, standard).exists()))
}

fn give_back(own: &Path, standard: &Path, was_taken: bool) -> Result<()> {
    if shows(own, standard) || (was_taken && keelson_kubelet::is_mounted(standard)) {
        unmount_below(standard);
        match delete::empty_folder(standard) {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
            removed => removed.context(|| format!("remove {}", standard.display()))?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn a_path_in_use_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second, standard] = ["first", "second", "standard"].map(|name| dir.path().join(name));
        for made in [&first, &second, &standard.join("pods")] {
            fs::create_dir_all(made).unwrap();
        }
        assert!(take(&first, &standard).is_err(), "it has another kubelet's files");
        fs::remove_dir(standard.join("pods")).unwrap();
        take(&first, &standard).unwrap();
        take(&first, &standard).unwrap();
        assert!(take(&second, &standard).is_err());
        give_back(&second, &standard, false).unwrap();
        assert!(shows(&first, &standard));
        give_back(&first, &standard, false).unwrap();
        assert!(!standard.exists());

        let socket = standard.join("device-plugins/kubelet.sock");
        fs::create_dir_all(standard.join(DEVICE_PLUGINS)).unwrap();
        let kubelet = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        assert!(take(&first, &standard).is_err());
        // Closing is not enough while a child of another test still holds the descriptor.
        rustix::net::shutdown(&kubelet, rustix::net::Shutdown::Both).unwrap();
        fs::write(standard.join(LOGINS), "{}").unwrap();
        take(&first, &standard).unwrap();
        assert_eq!(fs::read(standard.join(LOGINS)).unwrap(), b"{}");
        give_back(&first, &standard, false).unwrap();
        assert!(socket.exists());
    }
}
