//! Offers the socket of the cluster's containerd at the paths where Falco, NVIDIA's operator and crictl look for it.
//!
//! These are hard links, because a symbolic link leads nowhere in a pod that mounts it.

use crate::host::preflight;
use crate::state::data::delete;
use crate::state::layout::Layout;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Result};
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

const OF_CONTAINERD: &str = "/run/containerd/containerd.sock";
const OF_K3S: &str = "/run/k3s/containerd/containerd.sock";

fn marker(layout: &Layout) -> PathBuf {
    layout.run.join("standard-sockets")
}

fn is_same_file(left: &Path, right: &Path) -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    identity(left).is_some_and(|left| Some(left) == identity(right))
}

/// Returns whether no program listens at `path`.
fn is_free(path: &Path) -> bool {
    UnixStream::connect(path)
        .is_err_and(|error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused))
}

/// Links the socket to each standard path that is free. A containerd that starts later replaces the link by its own socket.
pub fn offer(layout: &Layout) -> Result<()> {
    // Docker would take the socket for that of its own containerd.
    let has_docker = preflight::find("dockerd").is_some();
    let paths = [OF_CONTAINERD, OF_K3S].into_iter();
    for path in paths
        .filter(|path| *path != OF_CONTAINERD || !has_docker)
        .map(Path::new)
    {
        if is_same_file(&layout.containerd_socket(), path) || !is_free(path) {
            continue;
        }
        write_private(&marker(layout), b"")?;
        delete::scratch(path)?;
        let directory = path.parent().map_or(Ok(()), fs::create_dir_all);
        directory
            .and_then(|()| fs::hard_link(layout.containerd_socket(), path))
            .context(|| format!("link {}", path.display()))?;
    }
    Ok(())
}

/// Removes the links after containerd has ended.
pub(super) fn withdraw(layout: &Layout) -> Result<()> {
    if !marker(layout).exists() {
        return Ok(());
    }
    for path in [OF_CONTAINERD, OF_K3S].map(Path::new) {
        if is_free(path) {
            delete::scratch(path)?;
        }
    }
    Path::new(OF_K3S).ancestors().skip(1).take(2).for_each(delete::if_empty);
    Ok(())
}
