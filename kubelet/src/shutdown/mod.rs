//! Graceful node shutdown: a delay lock of systemd-logind holds the machine up until the pods have ended.
pub mod settings;

use crate::agent::Agent;
use crate::dbus::{self, Connection, Object, Value};
use crate::pod::{PodExt, is_static};
use crate::pod_worker::{Cause, Ending};
use settings::Shutdown;
use std::convert::Infallible;
use std::io::{Error, Result};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

const LOGIND: Object = Object {
    service: "org.freedesktop.login1",
    path: "/org/freedesktop/login1",
    interface: "org.freedesktop.login1.Manager",
};
const RECONNECT_AFTER: Duration = Duration::from_secs(5);
const RELOAD_PAUSE: Duration = Duration::from_millis(200);
const RELOAD_CHECKS_MAX: u32 = 15;

/// Follows logind for ever. Returns at once if graceful shutdown is off.
pub async fn run(agent: Arc<Agent>) {
    if agent.options.shutdown.total().is_zero() {
        return;
    }
    let mut reported = String::new();
    loop {
        let Err(error) = follow(&agent).await;
        let message = format!("Failed to start node shutdown manager: {error}");
        if message != reported {
            tracing::error!(%error, "graceful shutdown is unavailable until logind answers");
            agent.node_event("Warning", "KubeletSetupFailed", &message);
            reported = message;
        }
        tokio::time::sleep(RECONNECT_AFTER).await;
    }
}

async fn follow(agent: &Agent) -> Result<Infallible> {
    let mut bus = Connection::open(&agent.options.shutdown.bus).await?;
    raise_delay(&mut bus, &agent.options.shutdown).await?;
    bus.subscribe(LOGIND, "PrepareForShutdown").await?;
    let mut lock = None;
    loop {
        let shutting_down = bus.number(LOGIND, "PreparingForShutdown").await? != 0;
        if agent.admission.set_shutting_down(shutting_down) {
            agent.node_changed.notify_one();
            match shutting_down {
                true => end_pods(agent).await,
                false => resume(agent),
            }
        }
        if shutting_down {
            drop(lock.take());
        } else if lock.is_none() {
            lock = Some(inhibit(&mut bus).await?);
        }
        bus.signalled().await?;
    }
}

/// The shutdown waits until the descriptor is closed.
async fn inhibit(bus: &mut Connection) -> Result<OwnedFd> {
    let arguments = ["shutdown", "kubelet", "Pods need time to terminate", "delay"].map(Value::Str);
    let reply = bus.call(LOGIND, "Inhibit", &arguments).await?;
    reply.fd.ok_or_else(|| Error::other("logind sent no inhibitor lock"))
}

/// logind honours a lock for `InhibitDelayMaxSec` only, which is five seconds by default.
async fn raise_delay(bus: &mut Connection, settings: &Shutdown) -> Result<()> {
    let suffices = |micros| Duration::from_micros(micros) >= settings.total();
    if suffices(bus.number(LOGIND, "InhibitDelayMaxUSec").await?) {
        return Ok(());
    }
    let seconds = settings.total().as_secs_f64().ceil();
    let file = settings.logind_config_dir.join("99-kubelet.conf");
    std::fs::create_dir_all(&settings.logind_config_dir)
        .and_then(|()| std::fs::write(&file, format!("[Login]\nInhibitDelayMaxSec={seconds}\n")))
        .map_err(|error| Error::other(format!("write {}: {error}", file.display())))?;
    let hang_up = rustix::process::Signal::HUP.as_raw();
    let reload = [
        Value::Str("systemd-logind.service"),
        Value::Str("all"),
        Value::I32(hang_up),
    ];
    bus.call(dbus::SYSTEMD, "KillUnit", &reload).await?;
    for _ in 0..RELOAD_CHECKS_MAX {
        if suffices(bus.number(LOGIND, "InhibitDelayMaxUSec").await?) {
            return Ok(());
        }
        tokio::time::sleep(RELOAD_PAUSE).await;
    }
    tracing::error!(seconds, file = %file.display(), "logind keeps a shorter InhibitDelayMaxSec: pods get less time at a shutdown");
    Ok(())
}

/// Ends the groups one after another, the lowest priority first.
async fn end_pods(agent: &Agent) {
    agent.node_event("Normal", "Shutdown", "Shutdown manager detected shutdown event");
    let (settings, pods) = (&agent.options.shutdown, agent.pods.list());
    for (group, period) in &settings.periods {
        let ending = Ending {
            cause: Cause::Shutdown,
            message: "Pod was terminated in response to imminent node shutdown.".to_owned(),
            grace_seconds_max: i64::try_from(period.as_secs()).ok(),
        };
        let members = pods
            .iter()
            .filter(|pod| settings.group_of(pod.spec().priority.unwrap_or(0)) == Some(*group));
        let ended = futures::future::join_all(members.map(|pod| agent.pods.end(pod.uid(), ending.clone())));
        if tokio::time::timeout(*period, ended).await.is_err() {
            tracing::warn!(
                priority = group,
                "some pods did not end within their shutdown grace period"
            );
        }
    }
}

/// No controller replaces static pods. Once removed, they are started again from their manifests.
fn resume(agent: &Agent) {
    agent.node_event("Normal", "Shutdown", "Shutdown manager detected shutdown cancellation");
    for pod in agent.pods.list().iter().filter(|pod| is_static(pod)) {
        agent.pods.remove_static(pod);
    }
}
