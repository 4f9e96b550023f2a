//! Liveness, readiness and startup probes (upstream: pkg/kubelet/prober).
//!
//! One task a probe, for as long as its container runs; what it finds goes to [`results::ProbeResults`], and the pod
//! is woken when that changes something.
mod exec;
mod grpc;
mod http;
mod request_target;
pub mod results;
mod tcp;
pub use http::{Failure as HttpFailure, HttpTarget, get as http_get};

use crate::agent::Agent;
use crate::cri::ContainerView;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::{Container, HTTPGetAction, Pod, Probe};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use results::Kind;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// Output kept for an event, in bytes.
pub(crate) const OUTPUT_BYTES_MAX: usize = 10 << 10;
/// Attempts of one probe that cannot run.
const ATTEMPTS_MAX: usize = 3;
/// A new container that is not ready is probed again this often, a second apart, before its period applies.
const EARLY_PROBES: u32 = 2;

/// What one attempt found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Success,
    /// A success that the user should hear of.
    Warning(String),
    Failure(String),
    /// The probe itself could not run: nothing was learnt of the container.
    Error(String),
}

/// The probe tasks of one pod.
#[derive(Default)]
pub struct ProbeSet {
    tasks: HashMap<(String, Kind), AbortOnDropHandle<()>>,
}

/// Where a pod's probes go by default.
#[derive(Clone)]
struct Target {
    agent: Arc<Agent>,
    pod: Arc<Pod>,
    container: Container,
    container_id: String,
    pod_ip: String,
}

impl ProbeSet {
    /// Starts probes of containers that run, ends those of containers that no longer do. While the pod terminates,
    /// only readiness goes on.
    pub fn sync<'a>(
        &mut self,
        agent: &Arc<Agent>,
        pod: &Arc<Pod>,
        running: impl Iterator<Item = (&'a Container, &'a ContainerView)>,
        pod_ip: &str,
        terminating: bool,
    ) {
        let mut wanted = HashMap::new();
        for (c, view) in running {
            agent.probes.set_pod(&view.id, pod.uid());
            for kind in [Kind::Startup, Kind::Readiness, Kind::Liveness] {
                if terminating && kind != Kind::Readiness {
                    continue;
                }
                if kind == Kind::Startup && agent.probes.get(&view.id).started == Some(true) {
                    continue;
                }
                if let Some(probe) = kind.of(c) {
                    wanted.insert((view.id.clone(), kind), (probe.clone(), c, view));
                }
            }
        }
        self.tasks.retain(|key, _| wanted.contains_key(key));
        for (key, (probe, c, view)) in wanted {
            if self.tasks.contains_key(&key) {
                continue;
            }
            let target = Target {
                agent: agent.clone(),
                pod: pod.clone(),
                container: c.clone(),
                container_id: view.id.clone(),
                pod_ip: pod_ip.to_owned(),
            };
            let task = tokio::spawn(watch(target, key.1, probe, view.started_at));
            self.tasks.insert(key, AbortOnDropHandle::new(task));
        }
    }

    pub fn stop(&mut self) {
        self.tasks.clear();
    }
}

fn seconds(value: Option<i32>, default: u32) -> Duration {
    Duration::from_secs(times(value, default).into())
}

fn times(value: Option<i32>, default: u32) -> u32 {
    value
        .and_then(|v| u32::try_from(v).ok())
        .filter(|v| *v > 0)
        .unwrap_or(default)
}

/// The time until the first probe of a container that has run for `age`.
fn first_pause(kind: Kind, delay: Duration, period: Duration, age: Duration) -> Duration {
    if kind == Kind::Readiness {
        return delay.saturating_sub(age);
    }
    // Manifests count on upstream's ticker, which starts just before the container. It skips the ticks within the delay,
    // and those before the startup probe has passed.
    let due = (delay.max(age).as_secs() + 1).next_multiple_of(period.as_secs());
    Duration::from_secs(due).saturating_sub(age)
}

async fn watch(target: Target, kind: Kind, probe: Probe, started_at: i64) {
    let results = target.agent.probes.clone();
    let (period, timeout) = (seconds(probe.period_seconds, 10), seconds(probe.timeout_seconds, 1));
    let (to_fail, to_succeed) = (times(probe.failure_threshold, 3), times(probe.success_threshold, 1));
    if kind != Kind::Startup && target.container.startup_probe.is_some() {
        results.wait_started(&target.container_id).await;
    }
    let age = u64::try_from(crate::images::now_nanos().saturating_sub(started_at)).unwrap_or(0);
    let delay = seconds(probe.initial_delay_seconds, 0);
    let is_new = kind == Kind::Readiness && delay.is_zero() && results.get(&target.container_id).ready.is_none();
    let mut early = if is_new { EARLY_PROBES } else { 0 };
    tokio::time::sleep(first_pause(kind, delay, period, Duration::from_nanos(age))).await;
    let mut tick = tokio::time::interval(period);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut good, mut bad) = (0u32, 0u32);
    loop {
        tick.tick().await;
        let began = std::time::Instant::now();
        let outcome = attempt_with_retries(&target, &probe, timeout).await;
        results.count(&target.pod, &target.container.name, kind, &outcome, began.elapsed());
        // Hardly any program listens in the instant of its start.
        if early != EARLY_PROBES || !matches!(outcome, Outcome::Failure(_)) {
            tell(&target, kind, &outcome);
        }
        if early > 0 && matches!(outcome, Outcome::Failure(_)) {
            early -= 1;
            tick.reset_after(Duration::from_secs(1));
        } else {
            early = 0;
        }
        let ok = match outcome {
            Outcome::Success | Outcome::Warning(_) => true,
            Outcome::Failure(_) => false,
            Outcome::Error(_) => continue,
        };
        if ok {
            (good, bad) = (good.saturating_add(1), 0);
        } else {
            (good, bad) = (0, bad.saturating_add(1));
        }
        let decided = (ok && good >= to_succeed) || (!ok && bad >= to_fail);
        if !decided {
            continue;
        }
        if results.set(&target.container_id, kind, ok) {
            tracing::debug!(
                pod = target.pod.full_name(),
                container = target.container.name,
                ?kind,
                ok,
                "probe"
            );
            (results.wake)(target.pod.uid());
        }
        // The container will be killed, or needs no further startup probe: this task has done its part.
        if matches!((kind, ok), (Kind::Startup, _) | (Kind::Liveness, false)) {
            return;
        }
    }
}

fn tell(target: &Target, kind: Kind, outcome: &Outcome) {
    let (reason, what, detail) = match outcome {
        Outcome::Success => return,
        Outcome::Warning(what) => ("ProbeWarning", "warning", what),
        Outcome::Failure(why) => ("Unhealthy", "failed", why),
        Outcome::Error(why) => ("Unhealthy", "errored and resulted in unknown state", why),
    };
    let (name, message) = (
        &target.container.name,
        format!("{} probe {what}: {detail}", kind.as_str()),
    );
    target.agent.warning(&target.pod, Some(name), reason, message);
}

async fn attempt_with_retries(target: &Target, probe: &Probe, timeout: Duration) -> Outcome {
    let mut attempts = 1;
    loop {
        match attempt(target, probe, timeout).await {
            Outcome::Error(_) if attempts < ATTEMPTS_MAX => attempts += 1,
            outcome => return outcome,
        }
    }
}

async fn attempt(target: &Target, probe: &Probe, timeout: Duration) -> Outcome {
    if let Some(exec) = &probe.exec {
        return match exec::expanded(exec, &target.pod, &target.container) {
            Ok(command) => exec::run(&target.agent.cri, &target.container_id, command, timeout).await,
            Err(why) => Outcome::Error(why.to_string()),
        };
    }
    let user_agent = format!("kube-probe/{}", target.agent.options.features.version());
    if let Some(action) = &probe.http_get {
        return match http_target(&target.container, action, &target.pod_ip, user_agent) {
            Ok(t) => http::probe(&t, timeout).await,
            Err(why) => Outcome::Error(why),
        };
    }
    if let Some(action) = &probe.tcp_socket {
        let host = host(action.host.as_deref(), &target.pod_ip);
        return match port(&target.container, &action.port) {
            Ok(port) => tcp::run(host, port, timeout).await,
            Err(why) => Outcome::Error(why),
        };
    }
    if let Some(action) = &probe.grpc {
        let service = action.service.as_deref().unwrap_or_default();
        return match u16::try_from(action.port) {
            Ok(port) => grpc::run(&target.pod_ip, port, service, user_agent, timeout).await,
            Err(_) => Outcome::Error(format!("invalid port number: {}", action.port)),
        };
    }
    Outcome::Error(format!("missing probe handler for {}", target.pod.full_name()))
}

fn host<'a>(named: Option<&'a str>, pod_ip: &'a str) -> &'a str {
    named.filter(|host| !host.is_empty()).unwrap_or(pod_ip)
}

/// A number, or the name of one of the container's ports.
pub fn port(c: &Container, port: &IntOrString) -> Result<u16, String> {
    let number = match port {
        IntOrString::Int(n) => *n,
        IntOrString::String(name) => {
            let named = c.ports.iter().flatten().find(|p| p.name.as_deref() == Some(name));
            match named.map(|p| p.container_port).or_else(|| name.parse().ok()) {
                Some(n) => n,
                None => return Err(format!("port {name:?} not found")),
            }
        }
    };
    u16::try_from(number)
        .ok()
        .filter(|n| *n > 0)
        .ok_or_else(|| format!("invalid port number: {number}"))
}

pub fn http_target(
    c: &Container,
    action: &HTTPGetAction,
    pod_ip: &str,
    user_agent: String,
) -> Result<HttpTarget, String> {
    let headers = action.http_headers.iter().flatten();
    Ok(HttpTarget {
        user_agent,
        tls: action
            .scheme
            .as_deref()
            .is_some_and(|s| s.eq_ignore_ascii_case("https")),
        host: host(action.host.as_deref(), pod_ip).to_owned(),
        port: port(c, &action.port)?,
        path: request_target::from_path(action.path.as_deref().unwrap_or_default()),
        headers: headers.map(|h| (h.name.clone(), h.value.clone())).collect(),
    })
}

/// Cuts at a character's start.
pub(crate) fn clipped(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes.get(..OUTPUT_BYTES_MAX).unwrap_or(bytes)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_that_kill_wait_for_the_next_period() {
        for (kind, delay, age, pause) in [
            (Kind::Startup, 0, 0, 15),
            (Kind::Liveness, 20, 1, 29),
            (Kind::Liveness, 0, 45, 15),
            (Kind::Liveness, 20, 52, 8),
            (Kind::Readiness, 20, 1, 19),
            (Kind::Readiness, 20, 52, 0),
        ] {
            let [delay, period, age] = [delay, 15, age].map(Duration::from_secs);
            assert_eq!(
                first_pause(kind, delay, period, age).as_secs(),
                pause,
                "{kind:?} {age:?}"
            );
        }
    }
}
