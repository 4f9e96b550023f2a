//! Stops a cluster on this machine: ends the pods, and removes what `up` created in the kernel. This also works after
//! the cluster's process was killed.

use crate::host::api::block_on;
use crate::host::kubeconfig::targets;
use crate::host::start_request::PROCESS_TIMEOUT;
use crate::host::{
    cgroups, containerd, control, lock, network, pods, requests, runtime, standard_node, systemd, watchdog,
};
use crate::state::State;
use crate::state::data::delete::{self, Asked};
use crate::state::data::{self, mounts};
use crate::state::layout::Layout;
use keelson_print::{eprintln, println};
use keelson_stdx::failure::Result;
use std::net::Ipv4Addr;
use std::time::Duration;

/// How much time pods get to terminate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// Pods get their preStop hooks and grace periods.
    Graceful,
    Now,
}

/// Stops everything and keeps the data. The caller holds the commands' lock.
pub fn stop(layout: &Layout, state: Option<&State>, pace: Pace) -> Result<()> {
    kill_if_hung(layout)?;
    // The API, DNS and Services serve until the pods have ended, whose hooks may need them.
    let held = requests::hold_pods(layout);
    if held.is_none() {
        stop_process(layout)?;
    }
    stop_pods(layout, state, pace);
    stop_process(layout)?;
    drop(held);
    let _process = lock::hold(layout)?;
    teardown(layout)
}

/// Ends the cluster's process, and keeps systemd and its watchdog from starting it again. Containers keep running.
pub fn stop_process(layout: &Layout) -> Result<()> {
    if lock::holder(layout)?.is_some() {
        println!("stopping the cluster's process");
    }
    kill_if_hung(layout)?;
    systemd::stop(&layout.name)?;
    end_process(layout)
}

/// Kills the cluster's process if it does not respond, because it would not shut down cleanly either. No acknowledged
/// write is lost.
pub fn kill_if_hung(layout: &Layout) -> Result<()> {
    let Some(pid) = lock::holder(layout)?.filter(|_| control::ask(layout).is_err()) else {
        return Ok(());
    };
    println!("killing the cluster's process, which does not answer");
    containerd::end(pid, Duration::ZERO)?;
    // systemd would start the process again in a moment.
    systemd::stop(&layout.name)
}

/// Ends the process that holds the cluster's lock, if one does.
pub fn end_process(layout: &Layout) -> Result<()> {
    if let Some(pid) = lock::holder(layout)? {
        containerd::end(pid, PROCESS_TIMEOUT)?;
    }
    watchdog::dismiss(layout)
}

/// Ends the pods. The kubelet must not be running. [`teardown`] kills whatever is left.
pub fn stop_pods(layout: &Layout, state: Option<&State>, pace: Pace) {
    let external_runtime = state.and_then(State::external_runtime);
    let may_have_pods = match external_runtime {
        // Without the standard paths no kubelet of this cluster has run, so the runtime's pods are another's.
        Some(_) => standard_node::is_standard(layout),
        None => containerd::running(layout).is_some() || !containerd::shims(layout).is_empty(),
    };
    if !may_have_pods {
        return;
    }
    let (time_max, blind_grace) = match pace {
        Pace::Graceful => (Duration::MAX, pods::DEFAULT_GRACE),
        Pace::Now => (Duration::ZERO, pods::GRACE_MIN),
    };
    println!(
        "stopping containers{}",
        if time_max.is_zero() {
            ""
        } else {
            " (`keelson down --now` does not wait)"
        }
    );
    let node_ip = state.map_or(Ipv4Addr::LOCALHOST.into(), State::node_ip);
    // Shims outlive a killed containerd, and only a containerd can run hooks in them.
    let stopped = external_runtime
        .map_or_else(|| containerd::ensure_running(layout), runtime::check_external)
        .and_then(|()| block_on(pods::stop_all(layout, node_ip, time_max, &|line| println!("  {line}"))));
    if let Err(error) = stopped {
        eprintln!("keelson: {error}");
        println!("  sending SIGTERM to what is left (up to {} s)", blind_grace.as_secs());
        pods::terminate(layout, blind_grace);
    }
}

/// Removes containers, containerd, mounts, cgroups, links and rules. What is already gone is no failure. The caller
/// holds the lock of the cluster's process.
pub fn teardown(layout: &Layout) -> Result<()> {
    let pods_cgroup = standard_node::cgroup::of_all_pods(layout);
    let namespaces = standard_node::network_namespaces::of_cluster(layout, &cgroups::processes(&pods_cgroup));
    let daemon = containerd::running(layout);
    if daemon.is_some()
        && let Err(error) = containerd::remove_all(layout)
    {
        tracing::warn!(%error, "remove the containers; killing what is left");
    }
    containerd::stop(layout)?;
    if let Some(group) = daemon.and_then(rustix::process::Pid::from_raw) {
        // Kill the CNI plugins that are still running. Usually there are none, and the call fails.
        let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
    }
    network::remove_pod_namespaces(&namespaces)?;
    for pid in cgroups::processes(&pods_cgroup) {
        containerd::end(pid, Duration::ZERO)?;
    }
    cgroups::remove(&pods_cgroup)?;
    standard_node::release(layout)?;
    mounts::unmount_own(layout)?;
    data::entries(&layout.container_logs())
        .iter()
        .try_for_each(|link| delete::scratch(link))?;
    network::remove(layout)?;
    delete::scratch(&layout.run)?;
    delete::if_empty(crate::state::layout::RUN_ROOT.as_ref());
    Ok(())
}

/// Deletes a stopped cluster: its service, which would create a new one at the next boot, its contexts and its data.
pub fn purge(layout: &Layout, state: Option<&State>, asked: Asked) -> Result<()> {
    systemd::remove(&layout.name)?;
    for problem in state.map(|state| targets::remove(layout, state)).unwrap_or_default() {
        eprintln!("keelson: {problem}");
    }
    delete::cluster(layout, asked)
}

/// The message for a machine whose Node was deleted.
pub const REMOVED: &str = "this machine's Node was deleted, so it has stopped; its data is kept. The line of `keelson token \
     create` (with --master for a master) brings it back, and `keelson down --purge` deletes it";
