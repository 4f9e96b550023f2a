//! Ends all pods of a runtime without an agent or an API server, from what their containers' annotations keep.
use super::hooks::Hooks;
use super::kill::{Remembered, kill, skeleton};
use crate::cri::{Cri, PodView, RunState, labels};
use crate::pod::PodExt;
use crate::shutdown::settings::CRITICAL_PRIORITY;
use futures::future::{join_all, try_join_all};
use k8s_openapi::api::core::v1::Pod;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// What [`stop_all`] reports about a pod, which is named `NAMESPACE/NAME`.
pub enum StopProgress<'a> {
    Stopping { pod: &'a str, grace: Duration },
    Stopped { pod: &'a str },
    HookFailed { pod: &'a str, container: &'a str },
}

/// How pods are ended.
pub struct StopAll<'a> {
    /// The runtime's socket.
    pub endpoint: &'a str,
    /// Where HTTP hooks of pods in the node's network go. Its family chooses among a pod's addresses.
    pub node_ip: IpAddr,
    /// The time of all pods together. With none, no hook runs.
    pub time_max: Duration,
    pub progress: &'a (dyn Fn(StopProgress<'_>) + Sync),
}

struct Running {
    pod: Pod,
    view: PodView,
    /// With the ids of the containers.
    containers: Vec<(String, Remembered)>,
}

/// Gives each pod its preStop hooks and its grace period, and then removes its sandboxes. Critical pods end last, since
/// others may need their volumes or network.
pub async fn stop_all(options: &StopAll<'_>) -> crate::Result<()> {
    let (cri, began) = (Cri::new(options.endpoint, Default::default())?, Instant::now());
    let sandboxes = cri.list_sandboxes(None).await?;
    let uids: BTreeSet<&String> = sandboxes.iter().filter_map(|s| s.labels.get(labels::POD_UID)).collect();
    let pods = try_join_all(uids.into_iter().map(|uid| read(&cri, uid))).await?;
    let is_critical = |pod: &&Running| pod.containers.iter().any(|(_, c)| c.priority >= CRITICAL_PRIORITY);
    let (critical, others): (Vec<_>, Vec<_>) = pods.iter().partition(is_critical);
    for group in [others, critical] {
        let left = options.time_max.saturating_sub(began.elapsed());
        join_all(group.into_iter().map(|pod| stop(&cri, options, pod, left))).await;
    }
    let removals = sandboxes.iter().map(|sandbox| async {
        cri.stop_sandbox(&sandbox.id).await?;
        cri.remove_sandbox(&sandbox.id).await
    });
    join_all(removals).await.into_iter().collect()
}

async fn read(cri: &Cri, uid: &str) -> crate::Result<Running> {
    let view = cri.pod_view(uid).await?;
    let mut containers = Vec::new();
    for container in &view.containers {
        if container.running() || container.state == RunState::Unknown {
            containers.push((container.id.clone(), Remembered::read(cri, container).await));
        }
    }
    let pod = skeleton(uid, &view);
    Ok(Running { pod, view, containers })
}

async fn stop(cri: &Cri, options: &StopAll<'_>, running: &Running, left: Duration) {
    let Some(grace) = running.containers.iter().map(|(_, c)| c.grace_seconds).max() else {
        return;
    };
    let seconds = u64::try_from(grace).unwrap_or(0).min(left.as_secs());
    let pod = &format!("{}/{}", running.pod.namespace(), running.pod.name());
    let grace = Duration::from_secs(seconds);
    (options.progress)(StopProgress::Stopping { pod, grace });
    let warn = |container: Option<&str>, _: &str, _: String| {
        if let Some(container) = container {
            (options.progress)(StopProgress::HookFailed { pod, container });
        }
    };
    let hooks = &Hooks {
        // The cluster has stopped, and only the user agent of hooks shows this.
        version: keelson_upstream::KubernetesVersion::DEFAULT,
        cri,
        pod: &running.pod,
        pod_ip: &address(&running.view, options.node_ip),
        warn: &warn,
    };
    let ended: Vec<_> = running
        .containers
        .iter()
        .map(|(_, c)| (c.rank, CancellationToken::new()))
        .collect();
    let kills = running.containers.iter().zip(&ended).map(|((id, c), (_, own))| {
        let first = ended.iter().filter(|(rank, _)| *rank > c.rank);
        let first: Vec<_> = first.map(|(_, token)| token.clone()).collect();
        async move {
            kill(
                hooks,
                Some(&c.container),
                id,
                seconds.try_into().unwrap_or(i64::MAX),
                &first,
            )
            .await;
            own.cancel();
        }
    });
    join_all(kills).await;
    (options.progress)(StopProgress::Stopped { pod });
}

fn address(view: &PodView, node_ip: IpAddr) -> String {
    let ips = view.sandboxes.first().filter(|s| !s.host_network).map(|s| &s.ips);
    let is_primary = |ip: &&String| ip.parse::<IpAddr>().is_ok_and(|ip| ip.is_ipv4() == node_ip.is_ipv4());
    let own = ips.and_then(|ips| ips.iter().find(is_primary).or(ips.first()));
    own.cloned().unwrap_or_else(|| node_ip.to_string())
}
