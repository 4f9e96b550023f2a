//! Ends all pods of the machine, for `down` and at a shutdown.

use crate::host::{cgroups, containerd, runtime, standard_node};
use crate::state::layout::Layout;
use keelson_kubelet::{StopAll, StopProgress};
use keelson_stdx::failure::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Kubernetes' default, for containers whose own grace period is not known.
pub const DEFAULT_GRACE: Duration = Duration::from_secs(30);
/// What a container gets between SIGTERM and SIGKILL in any case.
pub const GRACE_MIN: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);

/// Runs each pod's preStop hooks and gives it its grace period, within `time_max` for all. The runtime then takes its
/// network back. `report` gets a line for each step.
pub async fn stop_all(
    layout: &Layout,
    node_ip: IpAddr,
    time_max: Duration,
    report: &(dyn Fn(String) + Sync),
) -> Result<()> {
    let progress = |progress: StopProgress<'_>| {
        report(match progress {
            StopProgress::Stopping { pod, grace } => {
                format!("stopping pod {pod} (up to {} s)", grace.max(GRACE_MIN).as_secs())
            }
            StopProgress::Stopped { pod } => format!("stopped pod {pod}"),
            StopProgress::HookFailed { pod, container } => {
                format!("the preStop hook of {container} in pod {pod} failed")
            }
        });
    };
    let socket = runtime::stored_socket(layout);
    let options = StopAll {
        endpoint: &socket.to_string_lossy(),
        node_ip,
        time_max,
        progress: &progress,
    };
    keelson_kubelet::stop_all(&options).await.context(|| "stop the pods")
}

/// Without a containerd: sends SIGTERM to the first process of each container, and waits for at most `grace`.
pub fn terminate(layout: &Layout, grace: Duration) {
    let (shims, began) = (containerd::shims(layout), Instant::now());
    let processes = || cgroups::processes(&standard_node::cgroup::of_all_pods(layout));
    let first = processes()
        .into_iter()
        .filter(|pid| parent(*pid).is_some_and(|of| shims.contains(&of)));
    for pid in first.filter_map(Pid::from_raw) {
        // It may have ended meanwhile.
        let _ = kill_process(pid, Signal::TERM);
    }
    while began.elapsed() < grace && !processes().is_empty() {
        std::thread::sleep(POLL);
    }
}

fn parent(pid: i32) -> Option<i32> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit(')').next()?.split_whitespace().nth(1)?.parse().ok()
}
