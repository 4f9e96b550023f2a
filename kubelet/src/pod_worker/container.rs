//! Starts one container: image, configuration, create, start, postStart.
use super::create::Making;
use super::plan::{Section, Start};
use super::{Worker, hooks, image_volumes, sandbox};
use crate::cri::{RunState, SandboxView};
use crate::images::{PullFailure, Wanted, now_nanos};
use crate::pod::PodExt;
use crate::volumes::Ready;
use k8s_openapi::api::core::v1::{Container, ContainerStatus, Pod};
use keelson_proto::cri::ContainerState;
use std::sync::Arc;
use std::time::Duration;

/// Between tries of a configuration that cannot be made; a changed object wakes the pod sooner.
const CONFIG_RETRY: Duration = Duration::from_secs(5);
const RUNTIME_RETRY: Duration = Duration::from_secs(10);

impl Worker {
    pub(super) async fn start(&mut self, pod: &Arc<Pod>, start: &Start, sandbox: &SandboxView, ready: &Ready) {
        let c = &start.container;
        let agent = self.agent.clone();
        let sandbox_config = match sandbox::config(&agent, pod, sandbox.attempt, ready) {
            Ok(config) => config,
            Err(why) => return self.failed_config(pod, c, why),
        };
        let pulls = async {
            let own = agent.images.ensure(&agent, pod, Wanted::by(c), &sandbox_config).await?;
            let mounted = image_volumes::pulled(&agent, pod, c, &sandbox_config).await?;
            Ok::<_, PullFailure>((own, mounted))
        };
        let Some(pulled) = self.with_readiness(pod, Box::pin(pulls)).await else {
            return;
        };
        let (image, image_volumes) = match pulled {
            Ok(both) => both,
            Err(f) => {
                agent.warning(pod, Some(&c.name), "Failed", format!("Error: {}", f.reason));
                return self.failed_start(c, f.reason, f.message, f.retry_after);
            }
        };
        self.remove_unstarted(&c.name).await;
        let facts = agent.facts(pod, &sandbox.ips);
        let target = match self.debug_target(pod, c) {
            Ok(target) => target,
            Err(why) => return self.failed_config(pod, c, why),
        };
        let making = Making {
            agent: &agent,
            pod,
            container: c,
            target,
            image: &image,
            attempt: self.next_attempt(pod, c, start.section),
            ready,
            image_volumes: &image_volumes,
            facts: &facts,
            handler: &sandbox.handler,
            sandbox: &sandbox_config,
        };
        let mut config = match making.config().await {
            Ok(config) => config,
            Err(why) => return self.failed_config(pod, c, why),
        };
        if self.context.round > 0 {
            config
                .annotations
                .insert(crate::cri::labels::ROUND.into(), self.context.round.to_string());
        }
        // A missing ConfigMap is no crash. If it counted as one, CrashLoopBackOff would hide the reason in the status.
        if let Some(dead) = start.after.as_ref().filter(|v| v.exited()) {
            self.crash_loops.count(c, dead.finished_at, now_nanos());
        }
        let resources = config.linux.as_ref().and_then(|l| l.resources.clone());
        let log_path = config.log_path.clone();
        let id = match agent.cri.create_container(&sandbox.id, config, sandbox_config).await {
            Ok(id) => id,
            Err(e) => {
                agent.warning(pod, Some(&c.name), "Failed", format!("Error: {}", e.message()));
                return self.failed_start(c, "CreateContainerError", e.message(), RUNTIME_RETRY);
            }
        };
        agent.metrics.started_containers.with(&[start.section.label()]).inc();
        self.resizing.created(&id, resources);
        agent.normal(pod, Some(&c.name), "Created", "Container created");
        if let Err(e) = agent.cri.start_container(&id).await {
            agent.warning(pod, Some(&c.name), "Failed", format!("Error: {}", e.message()));
            // The crash loop paces only containers that have ended. Some runtimes leave this one as created.
            let status = agent.cri.container_status(&id).await;
            let has_ended = status.is_ok_and(|s| s.state == ContainerState::ContainerExited as i32);
            let retry = if has_ended { Duration::ZERO } else { RUNTIME_RETRY };
            return self.failed_start(c, "RunContainerError", e.message(), retry);
        }
        if let Some(placement) = &agent.devices.placement {
            // The shared pool may have changed since the container was created.
            placement.changed.notify_one();
        }
        crate::logs::links::add(&agent.options, pod, &c.name, &id, &log_path);
        agent.normal(pod, Some(&c.name), "Started", "Container started");
        self.context.waiting.remove(&c.name);
        self.holds.remove(&c.name);
        if let Err(why) = self.post_start(pod, c, &id, &facts.pod_ips).await {
            // The cause is for those who may read the pod, not for all who may read events.
            agent.warning(pod, Some(&c.name), "FailedPostStartHook", "PostStartHook failed");
            let grace = pod.grace_seconds();
            self.kill_one(pod, &c.name, &id, "FailedPostStartHook", grace).await;
            let message = format!("PostStartHook failed: {why}");
            self.failed_start(c, "PostStartHookError", message, Duration::ZERO);
        }
    }

    fn failed_config(&mut self, pod: &Pod, c: &Container, why: String) {
        self.agent
            .warning(pod, Some(&c.name), "Failed", format!("Error: {why}"));
        self.failed_start(c, "CreateContainerConfigError", why, CONFIG_RETRY);
    }

    /// The id of the container that an ephemeral one names as its target.
    fn debug_target(&self, pod: &Pod, c: &Container) -> Result<Option<String>, String> {
        let debugger = pod.ephemeral_containers().iter().find(|e| e.name == c.name);
        let target = debugger
            .and_then(|e| e.target_container_name.as_deref())
            .filter(|name| !name.is_empty());
        let Some(name) = target else { return Ok(None) };
        let running = self.last_view.latest(name).filter(|v| v.running());
        running
            .map(|v| Some(v.id.clone()))
            .ok_or_else(|| format!("unable to find target container {name}"))
    }

    async fn post_start(&mut self, pod: &Pod, c: &Container, id: &str, ips: &[String]) -> Result<(), String> {
        let Some(hook) = c.lifecycle.as_ref().and_then(|l| l.post_start.as_ref()) else {
            return Ok(());
        };
        let ip = ips.first().map(String::as_str).unwrap_or_default();
        let agent = self.agent.clone();
        let hooks = hooks::Hooks {
            version: agent.options.features.version(),
            cri: &agent.cri,
            pod,
            pod_ip: ip,
            warn: &hooks::events(&agent, pod),
        };
        let run = Box::pin(hooks::run(&hooks, c, id, hook));
        self.with_readiness(pod, run).await.unwrap_or(Ok(()))
    }

    /// A container that a crash of ours left created and not started.
    async fn remove_unstarted(&self, name: &str) {
        if let Some(c) = self.last_view.latest(name).filter(|c| c.state == RunState::Created)
            && let Err(e) = self.agent.cri.remove_container(&c.id).await
        {
            tracing::warn!(container = c.id, error = %e, "remove a container that never started");
        }
    }

    /// How often the container was started before, by the runtime, or else by its status and its logs.
    fn next_attempt(&self, pod: &Pod, c: &Container, section: Section) -> u32 {
        if let Some(v) = self.last_view.latest(&c.name) {
            return match v.state {
                RunState::Created => v.restart_count,
                _ => v.restart_count.saturating_add(1),
            };
        }
        let list = match section {
            Section::Init => &self.last_status.init_container_statuses,
            Section::Main => &self.last_status.container_statuses,
            Section::Ephemeral => return 0,
        };
        let known: Option<&ContainerStatus> = list.iter().flatten().find(|s| s.name == c.name);
        let logs = super::log_dir(&self.agent.options.pod_logs_dir, pod.namespace(), pod.name(), pod.uid());
        let by_status = known.and_then(|s| u32::try_from(s.restart_count).ok()).unwrap_or(0);
        by_status.max(crate::logs::starts(&logs.join(&c.name)))
    }
}
