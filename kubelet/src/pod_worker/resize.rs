//! In-place resize (KEP-1287; upstream: pkg/kubelet/allocation, computePodResizeAction in pkg/kubelet/kuberuntime).
//!
//! First the node agrees to other resources, or the pod goes on with those it has; then the runtime is told. What is in
//! force is what the runtime reports, and the pod's conditions say what is still missing.
use super::Worker;
use crate::admission::Refusal;
use crate::agent::Agent;
use crate::cri::{ContainerView, PodView};
use crate::pod::agreed::{self, Resources};
use crate::pod::{PodExt, resources};
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_proto::cri as pb;
use serde_json::json;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Between tries of a resize that the runtime refused, or that memory in use forbids.
const RETRY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct Resizing {
    /// What the node agreed to; `None` before the first look at the pod.
    agreed: Option<Resources>,
    /// What the runtime was told last, by container id.
    told: HashMap<String, pb::LinuxContainerResources>,
    /// Containers whose policy wants a restart for what was agreed to, by name.
    restart: BTreeSet<String>,
    /// The ids of the containers that were stopped for such a restart.
    stopped: BTreeSet<String>,
    /// Why the node does not agree to what the specification wants.
    pub pending: Option<Refusal>,
    /// Something agreed to is not in force; why not, where something went wrong.
    in_progress: Option<String>,
    retry_at: Option<Instant>,
    /// The pod may have been resized while no kubelet ran.
    is_cgroup_in_doubt: bool,
}

impl Resizing {
    /// A container was made with these resources.
    pub fn created(&mut self, id: &str, resources: Option<pb::LinuxContainerResources>) {
        if let Some(r) = resources {
            self.told.insert(id.to_owned(), r);
        }
    }
    /// Returns the message of the condition `PodResizeInProgress` for a status that shows `view`. Until a stopped
    /// container has its successor, that is the view from before the resize.
    pub fn progress_in(&self, view: &PodView) -> Option<String> {
        let shows_old_container = view
            .containers
            .iter()
            .any(|container| container.running() && self.stopped.contains(&container.id));
        self.in_progress.clone().or(shows_old_container.then(String::new))
    }

    pub fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Takes over containers that an agent before this one made. A runtime that does not report limits was told what the
    /// pod's status says of the container; one that the status does not know is told again.
    pub fn adopt(&mut self, pod: &Arc<Pod>, view: &PodView, agent: &Agent) {
        self.is_cgroup_in_doubt = view.ready_sandbox().is_some() && pod.metadata.generation > Some(1);
        let then = agreed::applied(pod, &agreed::told(pod));
        for (c, v) in resizable(&then, view).filter(|(_, v)| v.resources.is_none()) {
            if agreed::knows(pod, &v.id) {
                let resources = agent.container_resources(&then, c);
                self.told.insert(v.id.clone(), resources);
            }
        }
    }

    /// Says what is in force where the runtime does not.
    pub fn complete(&self, view: &mut PodView) {
        for c in view.containers.iter_mut().filter(|c| c.resources.is_none()) {
            c.resources = self.told.get(&c.id).cloned();
        }
    }

    /// What a container should get and does not have yet.
    fn change(
        &self,
        pod: &Pod,
        c: &Container,
        v: &ContainerView,
        agent: &Agent,
    ) -> Option<pb::LinuxContainerResources> {
        let wanted = agent.container_resources(pod, c);
        // A runtime may round what it was told: that is no reason to tell it again.
        let told = self.told.get(&v.id).is_some_and(|t| resources::same_limits(t, &wanted));
        let reported = || v.resources.as_ref().is_some_and(|r| resources::same_limits(r, &wanted));
        (!told && !reported()).then_some(wanted)
    }
}

/// Containers that run, with their specification.
fn resizable<'a>(pod: &'a Pod, view: &'a PodView) -> impl Iterator<Item = (&'a Container, &'a ContainerView)> {
    let all = pod.containers();
    all.filter_map(|c| Some((c, view.latest(&c.name).filter(|v| v.running())?)))
}

/// The message of an event about a resize.
fn describe(stage: &str, pod: &Pod, error: &str) -> String {
    let mut summary = json!({"generation": pod.metadata.generation.unwrap_or(0)});
    for (key, list) in [
        ("containers", pod.spec().containers.as_slice()),
        ("initContainers", pod.init_containers()),
    ] {
        if !list.is_empty() {
            summary[key] = list
                .iter()
                .map(|c| json!({"name": c.name, "resources": c.resources}))
                .collect();
        }
    }
    if !error.is_empty() {
        summary["error"] = error.into();
    }
    format!("Pod resize {stage}: {summary}")
}

impl Worker {
    /// The pod with the resources that the node has agreed to so far.
    pub(super) fn as_agreed(&self, pod: &Arc<Pod>) -> Arc<Pod> {
        match &self.resizing.agreed {
            Some(agreed) => agreed::applied(pod, agreed),
            None => pod.clone(),
        }
    }

    /// The pod with the resources that the node has agreed to, after asking it for those that the specification wants.
    pub(super) fn agree(&mut self, pod: &Arc<Pod>) -> Arc<Pod> {
        let wanted = agreed::wanted(pod);
        let agreed = self.resizing.agreed.get_or_insert_with(|| agreed::told(pod));
        let other = |name: &String| {
            let (old, new) = (agreed.get(name), wanted.get(name));
            !agreed::same(old.and_then(Option::as_ref), new.and_then(Option::as_ref))
        };
        if !wanted.keys().any(other) {
            if self.resizing.pending.take().is_some() {
                self.agent.admission.adopt(pod);
            }
            return pod.clone();
        }
        let current = agreed::applied(pod, agreed);
        let obstacle = match self.agent.memory.resizes_swap(&current, pod) {
            true => Some("In-place resize of containers with swap is not supported."),
            false => self
                .agent
                .devices
                .placement
                .as_ref()
                .and_then(|placement| placement.resize_obstacle(&current, pod)),
        };
        let decision = if let Some(obstacle) = obstacle {
            self.agent.admission.adopt(&current);
            Err(Refusal::new("Infeasible", obstacle))
        } else {
            self.agent.admission.resize(&current, pod)
        };
        match decision {
            Ok(()) => {
                let restarts = pod
                    .containers()
                    .filter(|container| resources::resize_restarts(container, &current, pod));
                self.resizing.restart.extend(restarts.map(|c| c.name.clone()));
                *agreed = wanted;
                self.resizing.pending = None;
                // Also if no container runs: the pod's cgroup must follow before one starts again.
                self.resizing.in_progress = Some(String::new());
                self.resizing.retry_at = None;
                self.agent
                    .normal(pod, None, "ResizeStarted", describe("started", pod, ""));
                pod.clone()
            }
            Err(refusal) => {
                if self.resizing.pending.as_ref() != Some(&refusal) {
                    let message = describe(&refusal.reason, pod, &refusal.message);
                    self.agent
                        .warning(pod, None, &format!("Resize{}", refusal.reason), message);
                }
                self.resizing.pending = Some(refusal);
                current
            }
        }
    }

    /// Brings running containers to what was agreed to. Returns whether something was done, so that the runtime must be
    /// looked at again.
    pub(super) async fn resize(&mut self, pod: &Arc<Pod>, view: &PodView) -> bool {
        self.resizing
            .told
            .retain(|id, _| view.containers.iter().any(|c| c.id == *id));
        let restart = std::mem::take(&mut self.resizing.restart);
        if let Some((c, v)) = resizable(pod, view).find(|(c, _)| restart.contains(&c.name)) {
            self.resizing.restart = restart.iter().filter(|n| **n != c.name).cloned().collect();
            self.agent.cgroups.resize_pod(pod, true);
            self.resizing
                .stopped
                .retain(|id| view.containers.iter().any(|container| container.id == *id));
            self.resizing.stopped.insert(v.id.clone());
            self.to_restart.insert(v.id.clone());
            let message = format!("Container {} resize requires restart", c.name);
            self.kill_one(pod, &c.name, &v.id, &message, pod.grace_seconds()).await;
            return true;
        }
        let changes: Vec<_> = resizable(pod, view)
            .filter_map(|(c, v)| Some((c, v, self.resizing.change(pod, c, v, &self.agent)?)))
            .collect();
        let is_settled = changes.is_empty() && self.resizing.in_progress.is_none();
        let is_waiting = self.resizing.retry_at.is_some_and(|at| at > Instant::now());
        if (is_settled && !std::mem::take(&mut self.resizing.is_cgroup_in_doubt)) || is_waiting {
            return false;
        }
        let is_last_step = changes.is_empty();
        let outcome = self.update(pod, changes).await;
        self.resizing.retry_at = outcome.is_err().then(|| Instant::now() + RETRY);
        match outcome {
            Ok(()) if is_last_step => {
                self.agent.cgroups.resize_pod(pod, false);
                if self.resizing.in_progress.take().is_some() {
                    // Few runtimes have this call, and the pod's cgroup has its limits without it.
                    if let Some(sandbox) = view.ready_sandbox()
                        && let Err(error) = self.agent.cri.update_sandbox_resources(&sandbox.id, pod).await
                    {
                        tracing::debug!(%error, "report the resources of a sandbox to the runtime");
                    }
                    self.agent
                        .normal(pod, None, "ResizeCompleted", describe("completed", pod, ""));
                }
            }
            Ok(()) => self.resizing.in_progress = Some(String::new()),
            Err(failure) => {
                if self.resizing.in_progress.as_ref() != Some(&failure) {
                    self.agent
                        .warning(pod, None, "ResizeError", describe("error", pod, &failure));
                }
                self.resizing.in_progress = Some(failure);
            }
        }
        true
    }

    /// Containers give up memory before others get it, so together they never have more than their pod.
    async fn update(&mut self, pod: &Pod, mut changes: Vec<Change<'_>>) -> Result<(), String> {
        self.agent.cgroups.resize_pod(pod, true);
        let fits = self.check_memory(pod, &changes).await;
        fits.map_err(|why| format!("cannot decrease memory limits: {why}"))?;
        changes.sort_by_key(|change| !lowers_memory(change));
        for (c, v, wanted) in changes {
            let wanted = self.agent.memory.apply(pod, c, wanted);
            let updated = self.agent.cri.update_resources(&v.id, wanted.clone()).await;
            updated.map_err(|e| e.to_string())?;
            self.resizing.told.insert(v.id.clone(), wanted);
        }
        Ok(())
    }

    /// Refuses limits below the memory in use, where the kernel would make room by killing.
    async fn check_memory(&self, pod: &Pod, changes: &[Change<'_>]) -> Result<(), String> {
        let mut lowered = Vec::new();
        // The pod also holds what earlier containers wrote to its volumes in memory.
        let limit = resources::pod_limits(pod).memory_bytes.unsigned_abs();
        let now = self.agent.cgroups.of_pod(pod).memory();
        if let Some(now) = now.filter(|now| limit > 0 && now.limit.is_none_or(|before| limit < before)) {
            lowered.push(("pod".to_owned(), limit, now.usage));
        }
        for (c, v, wanted) in changes.iter().filter(|change| lowers_memory(change)) {
            let subject = format!("container {:?}", c.name);
            let used = self.agent.cri.memory_usage(&v.id).await.map_err(|e| e.to_string())?;
            let used = used.ok_or_else(|| format!("missing {subject} memory usage"))?;
            lowered.push((subject, wanted.memory_limit_in_bytes.unsigned_abs(), used));
        }
        let too_low = lowered.iter().filter(|(_, limit, used)| used >= limit);
        let errors = Vec::from_iter(too_low.map(|(subject, limit, used)| {
            format!("attempting to set {subject} memory limit ({limit}) below current usage ({used})")
        }));
        if errors.is_empty() {
            Ok(())
        } else {
            Err(crate::error::aggregate(errors))
        }
    }
}

/// A running container, and the resources that it is to get.
type Change<'a> = (&'a Container, &'a ContainerView, pb::LinuxContainerResources);

fn lowers_memory((_, view, wanted): &Change<'_>) -> bool {
    let before = view.resources.as_ref().map_or(0, |r| r.memory_limit_in_bytes);
    wanted.memory_limit_in_bytes > 0 && (before <= 0 || wanted.memory_limit_in_bytes < before)
}
