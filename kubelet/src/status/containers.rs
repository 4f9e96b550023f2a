//! Container statuses (upstream: convertToAPIContainerStatuses in pkg/kubelet/kubelet_pods.go).
use super::{Context, whole_seconds};
use crate::agent::Agent;
use crate::cri::view::timestamp;
use crate::cri::{ContainerView, PodView, RunState};
use crate::pod::resources::{Amounts, in_force, nanos};
use crate::pod::{PodExt, is_sidecar};
use k8s_openapi::api::core::v1::{
    Container, ContainerState, ContainerStateRunning, ContainerStateTerminated, ContainerStateWaiting, ContainerStatus,
    ContainerUser, LinuxContainerUser, Pod, ResourceRequirements, VolumeMount, VolumeMountStatus,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use std::collections::{BTreeMap, HashMap};

/// Why a container does not run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    pub reason: String,
    pub message: String,
}

/// Termination messages already read, by container id.
pub type Messages = HashMap<String, String>;

/// Of a container that the runtime has lost.
pub const EXIT_CODE_UNKNOWN: i32 = 137;
const LOST_WHILE_RUNNING: &str =
    "The container could not be located when the pod was deleted.  The container used to be Running";

pub struct Source<'a> {
    pub agent: &'a Agent,
    pub pod: &'a Pod,
    pub view: &'a PodView,
    pub context: &'a Context,
    pub messages: &'a Messages,
    pub old: &'a [ContainerStatus],
    pub waiting_reason: &'static str,
    pub init: bool,
}

impl Source<'_> {
    /// `containerd://<id>`
    fn container_id(&self, view: &ContainerView) -> String {
        format!("{}://{}", self.view.runtime, view.id)
    }

    pub fn status(&self, c: &Container) -> ContainerStatus {
        let old = self.old.iter().find(|s| s.name == c.name);
        let mut status = match self.view.latest(&c.name) {
            Some(view) => self.seen(c, view, old),
            None => self.unseen(c, old),
        };
        self.replace_by_waiting(c, &mut status);
        self.set_health(c, &mut status);
        let view = self.view.latest(&c.name);
        status.volume_mounts = volume_mounts(c, view);
        if let Some(view) = view {
            status.resources = Some(resources(self.pod, c, view));
            status.user = user(view);
            status.allocated_resources = c.resources.as_ref().and_then(|r| r.requests.clone());
        }
        status
    }

    fn seen(&self, c: &Container, view: &ContainerView, old: Option<&ContainerStatus>) -> ContainerStatus {
        let id = self.container_id(view);
        let state = match view.state {
            RunState::Running => ContainerState {
                running: Some(ContainerStateRunning {
                    started_at: timestamp(view.started_at).map(whole_seconds),
                }),
                ..Default::default()
            },
            RunState::Exited => ended(self.terminated(view, old)),
            // Neither started nor ended.
            RunState::Created => waiting(self.waiting_reason, ""),
            RunState::Unknown if old.is_some_and(|o| o.state.as_ref().is_some_and(|s| s.running.is_some())) => {
                ended(lost("The container could not be located when the pod was terminated"))
            }
            RunState::Unknown => waiting(self.waiting_reason, ""),
        };
        let previous = self.view.previous(&c.name).filter(|p| p.exited());
        let last_state = match previous {
            Some(p) => Some(ended(self.terminated(p, None))),
            None => old.and_then(|o| {
                // The one before was removed; what the API knew of it stands.
                let same = o.container_id.as_deref() == Some(&id);
                if same {
                    o.last_state.clone()
                } else {
                    match o.state.as_ref()? {
                        state if state.terminated.is_some() => Some(state.clone()),
                        state if state.running.is_some() => Some(ended(lost(LOST_WHILE_RUNNING))),
                        _ => o.last_state.clone(),
                    }
                }
            }),
        };
        ContainerStatus {
            name: c.name.clone(),
            image: view.image.clone(),
            image_id: view.image_ref.clone(),
            container_id: Some(id),
            restart_count: i32::try_from(view.restart_count).unwrap_or(i32::MAX),
            state: Some(state),
            last_state: Some(last_state.unwrap_or_default()),
            ..Default::default()
        }
    }

    fn terminated(&self, view: &ContainerView, old: Option<&ContainerStatus>) -> ContainerStateTerminated {
        let id = self.container_id(view);
        let known = old
            .and_then(|o| o.state.as_ref()?.terminated.as_ref())
            .filter(|t| t.container_id.as_deref() == Some(&id))
            .and_then(|t| t.message.clone());
        let read = self.messages.get(&view.id).cloned().filter(|m| !m.is_empty());
        let reason = match (view.reason.as_str(), view.exit_code) {
            ("", 0) => "Completed",
            ("", _) => "Error",
            (r, _) => r,
        };
        ContainerStateTerminated {
            container_id: Some(id),
            exit_code: view.exit_code,
            reason: Some(reason.to_owned()),
            message: read.or(known),
            signal: None,
            // Never started: the epoch, as the runtime has it.
            started_at: timestamp(view.started_at.max(1)).map(whole_seconds),
            finished_at: timestamp(view.finished_at.max(1)).map(whole_seconds),
        }
    }

    /// The runtime knows nothing (any more).
    fn unseen(&self, c: &Container, old: Option<&ContainerStatus>) -> ContainerStatus {
        let mut status = ContainerStatus {
            name: c.name.clone(),
            image: c.image.clone().unwrap_or_default(),
            state: Some(waiting(self.waiting_reason, "")),
            last_state: Some(ContainerState::default()),
            ..Default::default()
        };
        let Some(old) = old else { return status };
        let state = old.state.clone().unwrap_or_default();
        if state.terminated.is_some() {
            return old.clone();
        }
        status.restart_count = old.restart_count;
        status.last_state = old.last_state.clone().or(status.last_state);
        let ended_before = status.last_state.as_ref().is_some_and(|l| l.terminated.is_some());
        if state.running.is_some() && !ended_before {
            status.last_state = Some(ended(lost(LOST_WHILE_RUNNING)));
            if !self.pod.terminating() {
                status.restart_count = status.restart_count.saturating_add(1);
            }
        }
        status
    }

    /// A container that could not be started (again) waits; how it ended before moves to the last state.
    fn replace_by_waiting(&self, c: &Container, status: &mut ContainerStatus) {
        let Some(w) = self.context.waiting.get(&c.name) else {
            return;
        };
        if self.context.terminal {
            return;
        }
        let state = status.state.take().unwrap_or_default();
        if state.running.is_some() {
            status.state = Some(state);
            return;
        }
        if state.terminated.is_some() {
            status.last_state = Some(state);
        }
        status.state = Some(waiting(&w.reason, &w.message));
    }

    fn set_health(&self, c: &Container, status: &mut ContainerStatus) {
        let running = status.state.as_ref().is_some_and(|s| s.running.is_some());
        let succeeded = status
            .state
            .as_ref()
            .and_then(|s| s.terminated.as_ref())
            .is_some_and(|t| t.exit_code == 0);
        let regular_init = self.init && !is_sidecar(c);
        let id = status
            .container_id
            .as_deref()
            .and_then(|i| i.split_once("://"))
            .map_or("", |(_, id)| id);
        let health = self.agent.probes.get(id);
        let started = running && health.has_started(c);
        status.started = Some(if regular_init { running } else { started });
        status.ready = match regular_init {
            true => succeeded,
            false => started && (c.readiness_probe.is_none() || health.ready == Some(true)),
        };
    }
}

fn waiting(reason: &str, message: &str) -> ContainerState {
    ContainerState {
        waiting: Some(ContainerStateWaiting {
            reason: (!reason.is_empty()).then(|| reason.to_owned()),
            message: (!message.is_empty()).then(|| message.to_owned()),
        }),
        ..Default::default()
    }
}

pub fn ended(t: ContainerStateTerminated) -> ContainerState {
    ContainerState {
        terminated: Some(t),
        ..Default::default()
    }
}

pub fn lost(message: &str) -> ContainerStateTerminated {
    ContainerStateTerminated {
        exit_code: EXIT_CODE_UNKNOWN,
        reason: Some("ContainerStatusUnknown".to_owned()),
        message: Some(message.to_owned()),
        ..Default::default()
    }
}

fn user(view: &ContainerView) -> Option<ContainerUser> {
    let user = view.user.as_ref()?;
    let groups = user.supplemental_groups.clone();
    Some(ContainerUser {
        linux: Some(LinuxContainerUser {
            uid: user.uid,
            gid: user.gid,
            supplemental_groups: (!groups.is_empty()).then_some(groups),
        }),
    })
}

/// Those of the specification; for a container that runs, with the limits that are in force.
fn resources(pod: &Pod, c: &Container, view: &ContainerView) -> ResourceRequirements {
    let mut said = c.resources.clone().unwrap_or_default();
    let Some(now) = view.resources.as_ref().filter(|_| view.running()) else {
        return said;
    };
    let wanted = Amounts::of(Some(&said));
    let put = |list: &mut Option<BTreeMap<String, Quantity>>, name: &str, value: Option<Quantity>| {
        if let (Some(list), Some(value)) = (
            list.as_mut()
                .filter(|l| l.contains_key(name) || pod.spec().resources.is_some()),
            value,
        ) {
            list.insert(name.to_owned(), value);
        }
    };
    // The kernel takes whole bytes.
    let limit = said.limits.as_ref().and_then(|limits| limits.get("memory"));
    if limit.is_some_and(|limit| nanos(limit) % 1_000_000_000 != 0) {
        put(
            &mut said.limits,
            "memory",
            Some(Quantity(wanted.memory_limit.to_string())),
        );
    }
    let in_force = in_force(&wanted, now);
    put(&mut said.limits, "cpu", in_force.cpu_limit);
    put(&mut said.limits, "memory", in_force.memory_limit);
    put(&mut said.requests, "cpu", in_force.cpu_request);
    said
}

fn volume_mounts(c: &Container, view: Option<&ContainerView>) -> Option<Vec<VolumeMountStatus>> {
    let mounts = c.volume_mounts.as_deref().filter(|m| !m.is_empty())?;
    let mode = |m: &VolumeMount| {
        let recursive = view.is_some_and(|v| v.recursive_read_only.contains(&m.mount_path));
        if recursive { "Enabled" } else { "Disabled" }.to_owned()
    };
    let each = mounts.iter().map(|m| VolumeMountStatus {
        name: m.name.clone(),
        mount_path: m.mount_path.clone(),
        read_only: m.read_only.filter(|r| *r),
        recursive_read_only: (m.read_only == Some(true)).then(|| mode(m)),
    });
    Some(each.collect())
}
