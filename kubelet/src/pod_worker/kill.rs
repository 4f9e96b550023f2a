//! Ends containers: preStop, the stop signal, the kill (upstream: killContainer in kuberuntime_container.go).
use super::Worker;
use super::hooks::{self, Hooks};
use crate::agent::Agent;
use crate::cri::{ContainerView, Cri, PodView, RunState, labels};
use crate::pod::{PodExt, is_sidecar};
use k8s_openapi::api::core::v1::{Container, LifecycleHandler, Pod};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// However little grace there is, or is left after preStop, the process gets this much between the signals.
const GRACE_MIN: Duration = Duration::from_secs(2);
/// A manifest may ask for more than the clock can count.
const GRACE_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

impl Worker {
    /// Runs preStop within `grace` seconds, then stops with what is left of it. Returns `false` when the whole pod is to
    /// stop first: its termination takes over, with its own grace period.
    pub(super) async fn kill_one(&mut self, pod: &Pod, name: &str, id: &str, message: &str, grace: i64) -> bool {
        let agent = self.agent.clone();
        agent.normal(pod, Some(name), "Killing", message);
        let ip = pod_ip(&agent, &self.last_view);
        let kill = kill_with_events(&agent, pod, pod.container(name), id, &ip, grace, &[]);
        self.with_readiness(pod, Box::pin(kill)).await.is_some()
    }
}

/// Ends every container within `grace` seconds. All preStop hooks start at once; the stop signal of a sidecar waits for
/// the main containers and for the sidecars after it (KEP-753).
pub async fn kill_view(agent: &Agent, pod: &Pod, view: &PodView, grace: i64) {
    let ip = &pod_ip(agent, view);
    let kills = order(pod, view).into_iter().map(|e| async move {
        let (name, id) = (&e.container.name, &e.container.id);
        agent.normal(pod, Some(name), "Killing", format!("Stopping container {name}"));
        if kill_with_events(agent, pod, pod.container(name), id, ip, grace, &e.after).await {
            e.ended.cancel();
        }
    });
    futures::future::join_all(kills).await;
}

/// Where HTTP hooks go by default.
fn pod_ip(agent: &Agent, view: &PodView) -> String {
    match view.sandboxes.first() {
        Some(sandbox) if sandbox.host_network => agent.options.node_ip.to_string(),
        sandbox => sandbox
            .and_then(|s| agent.options.pod_ips(&s.ips).into_iter().next())
            .unwrap_or_default(),
    }
}

/// One container that is to end.
struct Stop<'a> {
    container: &'a ContainerView,
    ended: CancellationToken,
    /// The ends of others that come first.
    after: Vec<CancellationToken>,
}

/// Higher ones end first; what has no rank neither waits nor is waited for.
pub(super) fn rank(pod: &Pod, name: &str) -> Option<usize> {
    let main = pod.spec().containers.iter().any(|c| c.name == name);
    let mut sidecars = pod.init_containers().iter().filter(|c| is_sidecar(c));
    if main {
        Some(usize::MAX)
    } else {
        sidecars.position(|c| c.name == name)
    }
}

fn order<'a>(pod: &Pod, view: &'a PodView) -> Vec<Stop<'a>> {
    let alive = view
        .containers
        .iter()
        .filter(|c| matches!(c.state, RunState::Running | RunState::Unknown));
    let all: Vec<_> = alive
        .map(|c| (c, rank(pod, &c.name), CancellationToken::new()))
        .collect();
    let ending = |(container, own, ended): &(&'a ContainerView, Option<usize>, CancellationToken)| {
        let first = all.iter().filter(|(_, other, _)| own.is_some() && other > own);
        Stop {
            container,
            ended: ended.clone(),
            after: first.map(|(_, _, ended)| ended.clone()).collect(),
        }
    };
    all.iter().map(ending).collect()
}

async fn kill_with_events(
    agent: &Agent,
    pod: &Pod,
    c: Option<&Container>,
    id: &str,
    pod_ip: &str,
    grace: i64,
    turn: &[CancellationToken],
) -> bool {
    let (cri, warn) = (&agent.cri, &hooks::events(agent, pod));
    kill(
        &Hooks {
            version: agent.options.features.version(),
            cri,
            pod,
            pod_ip,
            warn,
        },
        c,
        id,
        grace,
        turn,
    )
    .await
}

/// Returns whether the container has ended.
pub(super) async fn kill(
    hooks: &Hooks<'_>,
    c: Option<&Container>,
    id: &str,
    grace: i64,
    turn: &[CancellationToken],
) -> bool {
    let pod = hooks.pod;
    let until = Instant::now() + seconds(grace);
    let hook = c.and_then(|c| c.lifecycle.as_ref()?.pre_stop.as_ref());
    if let (Some(c), Some(hook)) = (c, hook)
        && grace > 0
    {
        match tokio::time::timeout_at(until.into(), hooks::run(hooks, c, id, hook)).await {
            Ok(Ok(())) => {}
            Ok(Err(why)) => {
                tracing::info!(pod = pod.full_name(), container = c.name, why, "preStop failed");
                (hooks.warn)(Some(&c.name), "FailedPreStopHook", "PreStopHook failed".to_owned());
            }
            Err(_) => tracing::info!(
                pod = pod.full_name(),
                container = c.name,
                "preStop took the whole grace period"
            ),
        }
    }
    let others = futures::future::join_all(turn.iter().map(CancellationToken::cancelled));
    // When the time is over, all are stopped.
    let _ = tokio::time::timeout_at(until.into(), others).await;
    let left = until.saturating_duration_since(Instant::now());
    let left = left.as_secs() + u64::from(left.subsec_nanos() > 0);
    stop(hooks.cri, id, Duration::from_secs(left).max(GRACE_MIN)).await
}

fn seconds(n: i64) -> Duration {
    Duration::from_secs(u64::try_from(n).unwrap_or(0)).min(GRACE_MAX)
}

async fn stop(cri: &Cri, id: &str, grace: Duration) -> bool {
    match cri.stop_container(id, grace).await {
        Ok(()) => true,
        Err(e) if e.is_cri_not_found() => true,
        Err(e) => {
            tracing::warn!(container = id, error = %e, "stop container");
            // The caller tries again at once.
            tokio::time::sleep(super::RETRY).await;
            false
        }
    }
}

/// Ends and removes everything of a pod that has no API object: found after a start, or left by a race.
pub async fn kill_orphan(agent: &Agent, uid: &str) -> crate::Result<()> {
    let view = agent.cri.pod_view(uid).await?;
    let pod = skeleton(uid, &view);
    tracing::info!(pod = pod.full_name(), "ending a pod that the API does not know");
    let running = view
        .containers
        .iter()
        .filter(|c| c.running() || c.state == RunState::Unknown);
    let ip = pod_ip(agent, &view);
    let kills = running.map(|c| {
        let (pod, ip) = (&pod, &ip);
        async move {
            let known = Remembered::read(&agent.cri, c).await;
            kill_with_events(agent, pod, Some(&known.container), &c.id, ip, known.grace_seconds, &[]).await;
        }
    });
    futures::future::join_all(kills).await;
    for s in &view.sandboxes {
        agent.cri.stop_sandbox(&s.id).await?;
    }
    super::terminate::remove(agent, &view).await?;
    Ok(())
}

pub(super) fn skeleton(uid: &str, view: &PodView) -> Pod {
    let s = view.sandboxes.first();
    let mut pod = Pod::default();
    pod.metadata.uid = Some(uid.to_owned());
    pod.metadata.name = s.map(|s| s.pod_name.clone());
    pod.metadata.namespace = s.map(|s| s.pod_namespace.clone());
    pod
}

/// What a container's annotations keep of its pod.
pub(super) struct Remembered {
    /// With its name, ports and preStop hook.
    pub container: Container,
    pub grace_seconds: i64,
    /// See [`rank`].
    pub rank: usize,
    pub priority: i32,
}

impl Remembered {
    pub(super) async fn read(cri: &Cri, c: &ContainerView) -> Remembered {
        let status = cri.container_status(&c.id).await.unwrap_or_default();
        let get = |key: &str| status.annotations.get(key);
        let hook: Option<LifecycleHandler> = get(labels::PRE_STOP_HANDLER).and_then(|t| serde_json::from_str(t).ok());
        let container = Container {
            name: c.name.clone(),
            ports: get(labels::CONTAINER_PORTS).and_then(|t| serde_json::from_str(t).ok()),
            lifecycle: hook.map(|h| k8s_openapi::api::core::v1::Lifecycle {
                pre_stop: Some(h),
                ..Default::default()
            }),
            ..Default::default()
        };
        Remembered {
            container,
            grace_seconds: get(labels::POD_GRACE_PERIOD).and_then(|g| g.parse().ok()).unwrap_or(30),
            rank: get(labels::SIDECAR_RANK)
                .and_then(|r| r.parse().ok())
                .unwrap_or(usize::MAX),
            priority: get(labels::POD_PRIORITY).and_then(|p| p.parse().ok()).unwrap_or(0),
        }
    }
}
