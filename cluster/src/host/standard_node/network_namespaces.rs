//! Handles the network namespaces of pods in `/run/netns`, which the agents of Istio, Multus and Cilium mount.

use crate::host::containerd;
use crate::state::data::{entries, mounts};
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Result};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const DIRECTORY: &str = "/run/netns";

/// Makes the directory a shared mount, so that an agent sees the namespaces of pods that start after it.
pub(super) fn share() -> Result<()> {
    keelson_kubelet::share_mount(DIRECTORY.as_ref()).context(|| format!("prepare {DIRECTORY}"))
}

/// Undoes [`share`], unless another program has a namespace there.
pub(super) fn unshare() {
    mounts::undo_self_mount(DIRECTORY.as_ref());
}

/// Returns the namespaces of the cluster's own containerd. Other programs have theirs in the standard directory too.
///
/// `processes` are those of the cluster's pods. They identify a namespace whose record is damaged.
pub fn of_cluster(layout: &Layout, processes: &[i32]) -> Vec<PathBuf> {
    let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    let in_use: BTreeSet<_> = processes
        .iter()
        .filter_map(|pid| identity(format!("/proc/{pid}/ns/net").as_ref()))
        .collect();
    let recorded = containerd::database::network_namespace_names(layout);
    let mut namespaces = entries(DIRECTORY.as_ref());
    namespaces.retain(|path| {
        let name = crate::state::data::name(path);
        recorded.contains(name) || (name.starts_with("cni-") && identity(path).is_some_and(|id| in_use.contains(&id)))
    });
    namespaces.extend(entries(
        &layout.containerd_state().join("io.containerd.grpc.v1.cri/netns"),
    ));
    namespaces
}
