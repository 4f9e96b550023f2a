//! postStart and preStop (upstream: pkg/kubelet/lifecycle).
//!
//! What a hook printed, or an HTTP server answered, may hold secrets: it goes to the agent's own log and nowhere else.
use crate::agent::Agent;
use crate::cri::Cri;
use crate::pod::PodExt;
use crate::probes::{self, HttpFailure, HttpTarget};
use k8s_openapi::api::core::v1::{Container, LifecycleHandler, Pod};
use keelson_upstream::KubernetesVersion;
use std::time::Duration;

/// A hook without a bound of its own; preStop is bounded by the grace period.
const HOOK_MAX: Duration = Duration::from_secs(24 * 3600);

/// Records a warning: the container, if it is about one, the reason and the message.
pub type Warn<'a> = &'a (dyn Fn(Option<&str>, &str, String) + Sync);

/// What the hooks of one pod need.
pub struct Hooks<'a> {
    pub cri: &'a Cri,
    pub pod: &'a Pod,
    /// Where HTTP hooks go by default.
    pub pod_ip: &'a str,
    pub warn: Warn<'a>,
    pub version: KubernetesVersion,
}

/// Makes Events of a pod's warnings.
pub fn events<'a>(agent: &'a Agent, pod: &'a Pod) -> impl Fn(Option<&str>, &str, String) + Sync + 'a {
    move |container, reason, message| agent.warning(pod, container, reason, message)
}

/// An error says why the hook failed, without any of its output.
pub async fn run(hooks: &Hooks<'_>, c: &Container, container_id: &str, hook: &LifecycleHandler) -> Result<(), String> {
    let Hooks {
        cri,
        pod,
        pod_ip,
        warn,
        version,
    } = *hooks;
    if let Some(exec) = &hook.exec {
        let command = exec.command.clone().unwrap_or_default();
        let done = cri.exec_sync(container_id, command, HOOK_MAX).await;
        let done = done.map_err(|e| e.to_string())?;
        if done.exit_code == 0 {
            return Ok(());
        }
        tracing::info!(
            pod = pod.full_name(),
            container = c.name,
            exit_code = done.exit_code,
            stdout = probes::clipped(&done.stdout),
            stderr = probes::clipped(&done.stderr),
            "a lifecycle hook failed"
        );
        return Err(format!("command terminated with exit code {}", done.exit_code));
    }
    if let Some(action) = &hook.http_get {
        let target = probes::http_target(c, action, pod_ip, format!("kube-lifecycle/{version}"))?;
        return http(warn, target).await;
    }
    if let Some(sleep) = &hook.sleep {
        tokio::time::sleep(Duration::from_secs(u64::try_from(sleep.seconds).unwrap_or(0))).await;
        return Ok(());
    }
    Err("invalid handler: no action".to_owned())
}

/// Any answer will do. A server without TLS is asked again in plain HTTP.
async fn http(warn: Warn<'_>, mut target: HttpTarget) -> Result<(), String> {
    let failure = match probes::http_get(&target).await {
        Ok(_) => return Ok(()),
        Err(f) => f,
    };
    if target.tls && failure == HttpFailure::NotTls {
        target.tls = false;
        target.headers.retain(|(k, _)| !k.eq_ignore_ascii_case("authorization"));
        if probes::http_get(&target).await.is_ok() {
            let message = format!(
                "request to HTTPS lifecycle hook {} got HTTP response, retry with HTTP succeeded",
                target.authority()
            );
            warn(None, "LifecycleHTTPFallback", message);
            return Ok(());
        }
    }
    Err(failure.to_string())
}
