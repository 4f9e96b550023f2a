//! Requests to end a pod that come from the node and not from the API.
use super::Worker;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::Pod;

/// Why the node ends a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Pressure,
    StorageLimit,
    Preemption,
    Shutdown,
}

/// The pod's containers are stopped and it becomes Failed. Its API object stays.
#[derive(Clone, Debug)]
pub struct Ending {
    pub cause: Cause,
    /// For `status.message`.
    pub message: String,
    /// Shortens the pod's own grace period.
    pub grace_seconds_max: Option<i64>,
}

/// Values of `status.reason`.
pub const EVICTED: &str = "Evicted";
const PREEMPTING: &str = "Preempting";
const TERMINATED: &str = "Terminated";

/// The reason and message of an ending that an earlier kubelet began.
pub fn resumed(pod: &Pod) -> Option<(String, String)> {
    let status = pod.status.as_ref()?;
    let reason = status
        .reason
        .as_deref()
        .filter(|reason| [EVICTED, PREEMPTING, TERMINATED].contains(reason))?;
    Some((reason.to_owned(), status.message.clone().unwrap_or_default()))
}

impl Worker {
    /// Records the ending for the status, unless the pod has ended or failed already.
    pub(super) fn accept_ending(&mut self, pod: &Pod, ending: &Ending) {
        if self.has_outcome(pod) {
            return;
        }
        let message = ending.message.as_str();
        let (reason, disruption) = match ending.cause {
            Cause::Pressure => (EVICTED, Some(message)),
            // The pod itself is at fault, so a Job must count the failure.
            Cause::StorageLimit => (EVICTED, None),
            Cause::Preemption => (
                PREEMPTING,
                Some("Pod was preempted by Kubelet to accommodate a critical pod."),
            ),
            Cause::Shutdown => (TERMINATED, Some(message)),
        };
        if ending.cause != Cause::Shutdown {
            self.agent.warning(pod, None, reason, message);
        }
        self.context.failure = Some((reason.to_owned(), message.to_owned()));
        self.context.disruption = disruption.map(str::to_owned);
    }

    /// Whether the pod's final phase is decided.
    pub(super) fn has_outcome(&self, pod: &Pod) -> bool {
        self.context.failure.is_some() || self.context.terminal || pod.over()
    }
}
