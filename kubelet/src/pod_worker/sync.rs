//! Makes a pod that should run, run.
use super::crash_loop::Subject;
use super::plan::{Kill, KillReason, Knowledge, Plan, Start};
use super::{Hold, Next, RETRY, Worker, earlier, instant_of, plan};
use crate::cri::{ContainerView, PodView};
use crate::images::now_nanos;
use crate::pod::files::Writable;
use crate::pod::{PodExt, RestartPolicy, container_policy, restarts_after};
use crate::probes::results::Health;
use crate::status::{EXIT_CODE_UNKNOWN, Waiting};
use crate::volumes;
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_stdx::Backoff;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A sandbox that fails is tried again after this, doubled up to the maximum.
const SANDBOX_RETRY: Duration = Duration::from_millis(500);
const SANDBOX_RETRY_MAX: Duration = Duration::from_secs(30);

impl Knowledge for Worker {
    fn health(&self, id: &str) -> Health {
        self.agent.probes.get(id)
    }
    fn to_restart(&self, id: &str) -> bool {
        self.to_restart.contains(id)
    }
    fn round(&self) -> u32 {
        self.context.round
    }
    fn lost_exit_code(&self, name: &str) -> Option<i32> {
        let lists = [
            &self.last_status.container_statuses,
            &self.last_status.init_container_statuses,
            &self.last_status.ephemeral_container_statuses,
        ];
        let status = lists.into_iter().flatten().flatten().find(|s| s.name == name)?;
        let state = status.state.as_ref()?;
        match &state.terminated {
            Some(ended) => Some(ended.exit_code),
            None if state.running.is_some() => Some(EXIT_CODE_UNKNOWN),
            None => {
                // It waits for a restart, so an earlier success was not its end.
                let code = status.last_state.as_ref()?.terminated.as_ref()?.exit_code;
                Some(if code == 0 { EXIT_CODE_UNKNOWN } else { code })
            }
        }
    }
}

impl Worker {
    pub(super) async fn sync(&mut self, pod: &Arc<Pod>) -> Next {
        let pod = &self.agree(pod);
        let mut view = match self.agent.cri.pod_view(pod.uid()).await {
            Ok(v) => v,
            Err(e) => {
                tracing::warn!(pod = pod.full_name(), error = %e, "ask the runtime about the pod");
                return Next::Wait(Some(Instant::now() + RETRY));
            }
        };
        if !self.adopted {
            self.adopt(pod, &view);
            self.adopted = true;
            if view.ready_sandbox().is_some() {
                self.agent.devices.adopt(pod).await;
            }
        }
        self.announce_addresses(pod, view.ready_sandbox().map_or(&[], |s| &s.ips));
        self.resizing.complete(&mut view);
        self.agent.objects.set(pod.uid(), &volumes::payload::references(pod));
        self.follow_restart_rules(pod, &view);
        if self.context.is_restarting_all {
            self.report(pod, &view);
            if let Err(error) = self.stop_earlier_rounds(pod, &view).await {
                tracing::warn!(pod = pod.full_name(), %error, "stop the containers in order to restart all of them");
                return Next::Wait(Some(Instant::now() + RETRY));
            }
            return Next::Again;
        }
        let plan = plan::plan(pod, &view, &*self);
        self.drop_stale_waits(pod, &view);
        let (due, held) = self.hold_back(pod, plan.starts.clone());
        if plan.done {
            return self.finish(pod, view, &plan).await;
        }
        if plan.sandbox.is_some() {
            match self.unsupported(pod).await {
                Ok(None) => {}
                Ok(Some(refusal)) => {
                    self.refuse(pod, refusal);
                    return Next::Again;
                }
                Err(e) => {
                    tracing::warn!(pod = pod.full_name(), error = %e, "ask the runtime what it can do");
                    return Next::Wait(Some(Instant::now() + RETRY));
                }
            }
        }
        // Upstream stops a changed or unhealthy container and starts its successor with no status in between.
        let is_seamless = plan.kills.is_empty() && self.replaces_at_once(&due).await;
        if !is_seamless {
            self.report(pod, &view);
        }
        let next = self.carry_out(pod, &view, &plan, due, held).await;
        if is_seamless && matches!(next, Next::Wait(_)) {
            self.report(pod, &view);
        }
        next
    }

    /// Whether all starts are successors of containers that we stopped, and none has to wait for an image or a hook.
    async fn replaces_at_once(&self, due: &[Start]) -> bool {
        for start in due {
            let c = &start.container;
            let was_stopped = |old: &ContainerView| self.to_restart.contains(&old.id);
            let may_wait = self.context.waiting.contains_key(&c.name)
                || c.image_pull_policy.as_deref() == Some("Always")
                || c.lifecycle.as_ref().is_some_and(|hooks| hooks.post_start.is_some());
            let image = c.image.as_deref().unwrap_or_default();
            if may_wait
                || !start.after.as_ref().is_some_and(was_stopped)
                || !matches!(self.agent.cri.image_status(image).await, Ok(Some(_)))
            {
                return false;
            }
        }
        !due.is_empty()
    }

    /// Takes the plan's next step. `due` and `held` are the results of `hold_back`.
    async fn carry_out(
        &mut self,
        pod: &Arc<Pod>,
        view: &PodView,
        plan: &Plan,
        due: Vec<Start>,
        held: Option<Instant>,
    ) -> Next {
        self.sync_probes(pod, view, false);
        if !plan.kills.is_empty() {
            self.run_kills(pod, plan).await;
            return Next::Again;
        }
        if self.resize(pod, view).await {
            return Next::Again;
        }
        let deadline = earlier(self.deadline(pod).map(instant_of), self.resizing.retry_at());
        if std::mem::take(&mut self.sandbox_is_new) {
            if plan.sandbox.is_some() {
                // It has died at once, or has no address.
                self.collect_dead(pod, view).await;
                return self.failed_sandbox(deadline);
            }
            self.sandbox_failures = 0;
        }
        let nothing_to_start = plan.sandbox.is_none() && due.is_empty();
        // Volumes of a running pod follow the objects behind them.
        let ips = view.sandboxes.first().map(|s| s.ips.clone()).unwrap_or_default();
        let Some((ready, renew)) = self.sync_volumes(pod, &ips).await else {
            return Next::Again;
        };
        if nothing_to_start || ready.pending {
            self.collect_dead(pod, view).await;
            return Next::Wait(earlier(held, earlier(deadline, renew)));
        }
        if let Some(attempt) = plan.sandbox {
            if let Err(next) = self.wait_for_cni(pod, deadline).await {
                return next;
            }
            if let Err(next) = self.acquire_devices(pod).await {
                return next;
            }
            return match self.make_sandbox(pod, view, attempt, &ready).await {
                Ok(()) => {
                    self.sandbox_is_new = true;
                    Next::Again
                }
                Err(()) => self.failed_sandbox(deadline),
            };
        }
        let Some(sandbox) = view.ready_sandbox().cloned() else {
            return Next::Again;
        };
        if let Err(next) = self.wait_for_network(pod).await {
            return next;
        }
        for start in due {
            if self.desired.borrow().must_stop() {
                break;
            }
            self.start(pod, &start, &sandbox, &ready).await;
        }
        Next::Again
    }

    fn failed_sandbox(&mut self, deadline: Option<Instant>) -> Next {
        self.sandbox_failures = self.sandbox_failures.saturating_add(1);
        let pause = Backoff::new(SANDBOX_RETRY, SANDBOX_RETRY_MAX).delay(self.sandbox_failures);
        Next::Wait(earlier(Some(Instant::now() + pause), deadline))
    }

    /// Starts that may happen now, and when the next of the others may.
    fn hold_back(&mut self, pod: &Pod, starts: Vec<Start>) -> (Vec<Start>, Option<Instant>) {
        let (mut due, mut held) = (Vec::new(), None);
        let now = Instant::now();
        for start in starts {
            let hold = self.holds.get(&start.container.name);
            let hold = hold.filter(|h| h.until > now && h.subject == Subject::of(&start.container));
            if let Some(until) = hold.map(|h| h.until).or_else(|| self.crash_loop(pod, &start)) {
                held = earlier(held, Some(until));
                continue;
            }
            due.push(start);
        }
        (due, held)
    }

    /// Until when a crashing container waits.
    fn crash_loop(&mut self, pod: &Pod, start: &Start) -> Option<Instant> {
        let dead = start.after.as_ref().filter(|c| c.exited())?;
        let name = &start.container.name;
        let (delay, left) = self.crash_loops.wait(&start.container, dead.finished_at, now_nanos())?;
        let message = format!(
            "back-off {} restarting failed container={name} pod={}",
            keelson_stdx::duration::format(delay),
            pod.full_name()
        );
        let waiting = Waiting {
            reason: "CrashLoopBackOff".to_owned(),
            message,
        };
        if self.context.waiting.get(name) != Some(&waiting) {
            let text = format!("Back-off restarting failed container {name} in pod {}", pod.full_name());
            self.agent.warning(pod, Some(name), "BackOff", text);
            self.context.waiting.insert(name.clone(), waiting);
        }
        Some(Instant::now() + left)
    }

    /// A container that we have stopped in order to restart it must not show an end that its policy makes final: the API
    /// server would refuse every later status in which it runs.
    pub(super) fn mark_stopped_as_waiting(&mut self, pod: &Pod, view: &PodView) {
        if self.to_restart.is_empty() || pod.terminating() {
            return;
        }
        for c in &pod.spec().containers {
            let stopped = view
                .latest(&c.name)
                .filter(|v| v.exited() && self.to_restart.contains(&v.id));
            if stopped.is_some_and(|v| !restarts_after(pod, c, false, v.exit_code)) {
                self.context.waiting.entry(c.name.clone()).or_insert_with(|| Waiting {
                    reason: "ContainerCreating".into(),
                    message: String::new(),
                });
            }
        }
    }

    /// A container that runs, or has ended for good, waits for nothing.
    fn drop_stale_waits(&mut self, pod: &Pod, view: &PodView) {
        let running = |name: &str| view.latest(name).is_some_and(ContainerView::running);
        self.to_restart.retain(|id| view.containers.iter().any(|c| c.id == *id));
        self.context.waiting.retain(|name, _| !running(name));
        self.holds.retain(|name, _| !running(name));
        for c in &pod.spec().containers {
            let ended = view
                .latest(&c.name)
                .filter(|v| v.exited() && !self.to_restart.contains(&v.id));
            if ended.is_some_and(|v| !restarts_after(pod, c, false, v.exit_code)) {
                self.context.waiting.remove(&c.name);
            }
        }
    }

    pub(super) fn sync_probes(&mut self, pod: &Arc<Pod>, view: &PodView, terminating: bool) {
        let ips = view.sandboxes.first().map(|s| s.ips.clone()).unwrap_or_default();
        let ip = self.agent.facts(pod, &ips).pod_ips.into_iter().next();
        let all = pod.lasting_containers();
        let running = all.filter_map(|c| Some((c, view.latest(&c.name).filter(|v| v.running())?)));
        self.probes
            .sync(&self.agent, pod, running, &ip.unwrap_or_default(), terminating);
    }

    async fn run_kills(&mut self, pod: &Pod, plan: &Plan) {
        for k in &plan.kills {
            let container = pod.container(&k.name);
            let restart = match k.reason {
                KillReason::Changed => true,
                KillReason::Liveness | KillReason::Startup | KillReason::SandboxGone | KillReason::Unknown => {
                    container.is_some_and(|c| container_policy(pod, c, false) != RestartPolicy::Never)
                }
                KillReason::PodDone => false,
            };
            if restart {
                self.to_restart.insert(k.id.clone());
            }
        }
        if plan.sandbox.is_some() {
            let (agent, view) = (self.agent.clone(), self.last_view.clone());
            let kills = super::kill::kill_view(&agent, pod, &view, pod.grace_seconds());
            self.with_readiness(pod, Box::pin(kills)).await;
            return;
        }
        for k in &plan.kills {
            let container = pod.container(&k.name);
            let probe = match k.reason {
                KillReason::Liveness => container.and_then(|c| c.liveness_probe.as_ref()),
                KillReason::Startup => container.and_then(|c| c.startup_probe.as_ref()),
                _ => None,
            };
            let grace = probe.and_then(|probe| probe.termination_grace_period_seconds);
            let grace = grace.unwrap_or(pod.grace_seconds());
            let message = kill_message(pod, k, self.to_restart.contains(&k.id));
            if !self.kill_one(pod, &k.name, &k.id, &message, grace).await {
                return;
            }
        }
    }

    /// Everything has ended by itself.
    async fn finish(&mut self, pod: &Arc<Pod>, view: PodView, plan: &Plan) -> Next {
        if !plan.kills.is_empty() {
            // Sidecars, last to first.
            let grace = self.desired.borrow().grace_seconds();
            self.kill_and_report(pod, &view, grace).await;
            return Next::Again;
        }
        if let Err(next) = self.release_devices(pod, &view).await {
            return next;
        }
        self.end(pod, &view);
        let desired = self.desired.borrow().clone();
        self.wind_down(&desired, view).await
    }

    /// Keeps one dead predecessor of each container, for `logs --previous` and the last state.
    async fn collect_dead(&self, pod: &Pod, view: &PodView) {
        const KEPT: usize = 2;
        let mut seen: std::collections::HashMap<&str, usize> = std::collections::HashMap::new();
        for c in &view.containers {
            let n = seen.entry(c.name.as_str()).or_default();
            *n += 1;
            if *n > KEPT && c.exited() {
                if let Err(e) = self.agent.cri.remove_container(&c.id).await {
                    tracing::debug!(container = c.id, error = %e, "remove a dead container");
                }
                if let Some(dir) = std::path::Path::new(&c.log_path).ancestors().nth(2) {
                    self.agent
                        .log_archive
                        .keep(Some(pod), dir, &c.log_path, crate::logs::archive::POD_BYTES_MAX)
                        .await;
                }
                crate::logs::links::remove(&self.agent.options, c.log_path.as_ref());
                crate::logs::remove(&c.log_path);
                // They count as the pod's storage. A message in a volume is the pod's own to remove.
                let ours = Writable::TerminationLogs.path(&self.agent.options.root_dir, pod.uid());
                if let Some(file) = c
                    .termination_message_file
                    .as_ref()
                    .filter(|file| Path::new(file).starts_with(&ours))
                    && let Err(e) = std::fs::remove_file(file)
                {
                    tracing::debug!(file, error = %e, "remove a termination log");
                }
                self.agent.probes.forget(&c.id);
            }
        }
        let used = |id: &str| view.containers.iter().any(|c| c.sandbox_id == id);
        for s in view.sandboxes.iter().skip(1).filter(|s| !s.ready && !used(&s.id)) {
            if let Err(e) = self.agent.cri.remove_sandbox(&s.id).await {
                tracing::debug!(sandbox = s.id, error = %e, "remove a dead sandbox");
            }
        }
    }

    /// Tells why a start failed, and when to try again.
    pub(super) fn failed_start(&mut self, c: &Container, reason: &str, message: String, retry: Duration) {
        let waiting = Waiting {
            reason: reason.to_owned(),
            message,
        };
        self.context.waiting.insert(c.name.clone(), waiting);
        let hold = Hold {
            subject: Subject::of(c),
            until: Instant::now() + retry,
        };
        self.holds.insert(c.name.clone(), hold);
    }
}

fn kill_message(pod: &Pod, k: &Kill, restart: bool) -> String {
    let what = match k.reason {
        KillReason::Liveness => "failed liveness probe",
        KillReason::Startup => "failed startup probe",
        KillReason::Changed => "definition changed",
        KillReason::SandboxGone | KillReason::PodDone | KillReason::Unknown => {
            return format!("Stopping container {}", k.name);
        }
    };
    if pod.init_containers().iter().any(|c| c.name == k.name) {
        return format!("Init container {} {what}", k.name);
    }
    let then = if restart { ", will be restarted" } else { "" };
    format!("Container {} {what}{then}", k.name)
}
