//! A pod's status from what the runtime knows (upstream: pkg/kubelet/kubelet_pods.go, pkg/kubelet/status).
mod conditions;
mod containers;
mod phase;
mod terminal;
mod writer;

pub use containers::{EXIT_CODE_UNKNOWN, Messages, Waiting};
pub use writer::StatusWriter;

use crate::admission::Refusal;
use crate::agent::Agent;
use crate::cri::PodView;
use crate::pod::{PodExt, ephemeral_as_container};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStatus, HostIP, Pod, PodIP, PodStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use keelson_pods::Qos;
use keelson_upstream::Gate;
use std::collections::HashMap;

/// What the worker knows beside the runtime.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// Containers that wait, and why.
    pub waiting: HashMap<String, Waiting>,
    /// The pod ended for a reason of its own: phase Failed with it.
    pub failure: Option<(String, String)>,
    /// The message of the condition DisruptionTarget, if the node ends the pod.
    pub disruption: Option<String>,
    /// Nothing of this pod will be started again.
    pub terminal: bool,
    pub started_at: Option<Timestamp>,
    pub resize: Resize,
    /// How often all containers have been restarted.
    pub round: u32,
    /// Whether a container of an earlier round still runs.
    pub is_restarting_all: bool,
}

/// How far a change of the pod's resources has come.
#[derive(Clone, Debug, Default)]
pub struct Resize {
    /// The node does not agree to what the specification wants: `Infeasible` or `Deferred`.
    pub pending: Option<Refusal>,
    /// What was agreed to is not in force; why not, where something went wrong.
    pub in_progress: Option<String>,
}

/// The status as it should be. `last` is the one computed before, or else the API's.
pub fn compute(
    agent: &Agent,
    pod: &Pod,
    view: &PodView,
    context: &Context,
    messages: &Messages,
    last: &PodStatus,
) -> PodStatus {
    let spec = pod.spec();
    let has_init = !pod.init_containers().is_empty();
    let make = |list: &[k8s_openapi::api::core::v1::Container], old: Option<&Vec<ContainerStatus>>, init: bool| {
        let source = containers::Source {
            agent,
            pod,
            view,
            context,
            messages,
            old: old.map(Vec::as_slice).unwrap_or_default(),
            waiting_reason: if has_init {
                "PodInitializing"
            } else {
                "ContainerCreating"
            },
            init,
        };
        let mut all: Vec<_> = list.iter().map(|c| source.status(c)).collect();
        // Only init containers have an order that means something.
        if !init {
            all.sort_by(|a, b| a.name.cmp(&b.name));
        }
        all
    };
    let mut main = make(&spec.containers, last.container_statuses.as_ref(), false);
    let mut init = make(pod.init_containers(), last.init_container_statuses.as_ref(), true);
    let ephemeral: Vec<_> = pod.ephemeral_containers().iter().map(ephemeral_as_container).collect();
    let mut ephemeral = make(&ephemeral, last.ephemeral_container_statuses.as_ref(), false);
    for debugger in &mut ephemeral {
        (debugger.ready, debugger.started) = (false, None);
        // One that the runtime has lost does not wait for a restart.
        if view.latest(&debugger.name).is_none()
            && let Some(end) = debugger.last_state.take_if(|state| state.terminated.is_some())
        {
            (debugger.state, debugger.last_state) = (Some(end), Some(Default::default()));
            debugger.restart_count = 0;
        }
    }
    if context.terminal {
        terminal::close(&mut init, &mut main);
    }

    // Others may end a pod too, such as the pod garbage collector while this node is unreachable.
    let before = pod.status.as_ref().filter(|_| pod.over()).unwrap_or(last);
    let was = before.phase.as_deref().unwrap_or_default();
    let computed = phase::compute(pod, &init, &main, phase::is_initialized(pod, view), context.terminal);
    let phase = match (&context.failure, was, computed) {
        // A phase that ended stays what it was.
        (_, "Succeeded" | "Failed", _) => was,
        (None, _, "Succeeded") if context.terminal => "Succeeded",
        _ if context.terminal => "Failed",
        // A terminal phase frees the pod's resources, so it waits until nothing runs or will be restarted.
        (_, _, "Succeeded" | "Failed") => "Running",
        (_, "Running", _) if context.round > 0 => "Running",
        (_, _, computed) => computed,
    };
    // A pod that was refused, or was over before it came here, says nothing of its containers. A deleted one does.
    let is_settled = matches!(was, "Succeeded" | "Failed") || (context.terminal && context.failure.is_some());
    let never_began = is_settled && view.containers.is_empty() && last.container_statuses.is_none();
    let told = |list: Vec<ContainerStatus>| (!list.is_empty() && !never_began).then_some(list);
    let (reason, message) = match &context.failure {
        Some((r, m)) => (Some(r.clone()), Some(m.clone())),
        None if phase == was => (before.reason.clone(), before.message.clone()),
        // They explained the earlier phase.
        None => (None, None),
    };
    let ips = if never_began && last.pod_ip.is_none() {
        Vec::new()
    } else {
        pod_ips(agent, pod, view, last)
    };
    let is_refused = never_began && last.host_ip.is_none();
    let mut conditions = if is_refused {
        Vec::new()
    } else {
        conditions::all(pod, view, &init, &main, phase, last, agent.options.features.version())
    };
    if !context.terminal {
        conditions.extend(conditions::of_resize(pod, &context.resize, last));
    }
    if !is_refused && !keelson_pods::declared_features::needed_to_run(spec).is_empty() {
        conditions.push(conditions::all_restarting(pod, phase, context.is_restarting_all, last));
    }
    conditions.extend(
        context
            .disruption
            .as_deref()
            .map(|message| conditions::disruption(pod, message, last)),
    );
    let reports_resources = agent
        .options
        .features
        .has(Gate::InPlacePodLevelResourcesVerticalScaling)
        && !is_refused;
    let allocated = reports_resources.then(|| crate::pod::agreed::of_whole_pod(pod));
    let is_resizing = reports_resources && context.resize.in_progress.is_some();
    PodStatus {
        allocated_resources: allocated.as_ref().and_then(|resources| resources.requests.clone()),
        resources: last.resources.clone().filter(|_| is_resizing).or(allocated),
        phase: Some(phase.to_owned()),
        conditions: Some(conditions),
        reason,
        message,
        host_ip: (!is_refused).then(|| agent.options.node_ip.to_string()),
        host_ips: (!is_refused).then(|| agent.options.node_ips().into_iter().map(|ip| HostIP { ip }).collect()),
        pod_ip: ips.first().cloned(),
        pod_ips: (!ips.is_empty()).then(|| ips.into_iter().map(|ip| PodIP { ip }).collect()),
        start_time: last
            .start_time
            .clone()
            .or_else(|| context.started_at.map(whole_seconds)),
        container_statuses: told(main),
        init_container_statuses: told(init),
        ephemeral_container_statuses: told(ephemeral),
        qos_class: Some(Qos::of(pod).as_str().to_owned()),
        observed_generation: pod.metadata.generation,
        ..Default::default()
    }
}

/// The API keeps seconds; a finer time would differ from what it gives back.
pub fn whole_seconds(t: Timestamp) -> Time {
    Time(Timestamp::from_second(t.as_second()).unwrap_or(t))
}

fn pod_ips(agent: &Agent, pod: &Pod, view: &PodView, last: &PodStatus) -> Vec<String> {
    if pod.host_network() {
        return agent.options.node_ips();
    }
    match view.sandboxes.iter().find(|s| !s.ips.is_empty()) {
        Some(s) => agent.options.pod_ips(&s.ips),
        // A sandbox that has ended no longer knows its address; the pod keeps the one it had.
        None => last.pod_ips.iter().flatten().map(|p| p.ip.clone()).collect(),
    }
}
