//! Decides whether pods are in the cgroup `/kubepods`, or below the cluster's private cgroup.
//!
//! The kernel holds the decision: the private cgroup exists exactly while it is in use.

use super::{Obstacle, is_standard};
use crate::host::cgroups;
use crate::state::layout::Layout;
use keelson_stdx::failure::Result;

const KUBEPODS: &str = "/kubepods";

fn has_standard_cgroup(layout: &Layout) -> bool {
    is_standard(layout) && !cgroups::exists(&layout.cgroup_parent())
}

/// Returns the cgroup in which the kubelet creates `kubepods`.
pub fn kubelet_root(layout: &Layout) -> String {
    if has_standard_cgroup(layout) {
        "/".into()
    } else {
        layout.cgroup_parent()
    }
}

/// Returns the cgroup that holds all pods of the cluster, and nothing else.
pub fn of_all_pods(layout: &Layout) -> String {
    if has_standard_cgroup(layout) {
        KUBEPODS.into()
    } else {
        layout.cgroup_parent()
    }
}

/// Creates the cluster's cgroup. Until [`claim`] has found `/kubepods` free, that is the private one, so a crash in
/// between does not make another kubelet's pods count as this cluster's.
pub(super) fn prepare(layout: &Layout) -> Result<()> {
    cgroups::create(&of_all_pods(layout))
}

/// Moves the cluster to `/kubepods`, unless a process is in that cgroup or in the private one.
pub(super) fn claim(layout: &Layout) -> Result<Option<Obstacle>> {
    let private = layout.cgroup_parent();
    if has_standard_cgroup(layout) {
        return Ok(None);
    }
    if !cgroups::processes(&private).is_empty() {
        return Ok(Some(Obstacle::expected(format!(
            "Running pods cannot move, so pods stay in the cgroup {private}{KUBEPODS} until the next boot or `keelson down`"
        ))));
    }
    // The removal also fails for the processes of other PID namespaces, which are not listed.
    if !cgroups::processes(KUBEPODS).is_empty() || cgroups::remove(KUBEPODS).is_err() {
        return Ok(Some(Obstacle::unexpected(format!(
            "Another kubelet's pods are in the cgroup {KUBEPODS}, so Cilium and dashboards will not find this cluster's in \
             {private}{KUBEPODS}: end those pods, then run `keelson down` and `keelson up`"
        ))));
    }
    cgroups::remove(&private)?;
    cgroups::create(KUBEPODS).map(|()| None)
}
