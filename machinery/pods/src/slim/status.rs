//! The phase and readiness of a [`SlimPod`].
use super::{Condition, ContainerStatus, SlimPod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// `status.phase`; `Pending` if there is none.
pub fn phase(pod: &SlimPod) -> &str {
    pod.status
        .as_ref()
        .and_then(|s| s.phase.as_deref())
        .unwrap_or("Pending")
}

/// Whether the pod has succeeded or failed, so that nothing of it runs again.
pub fn is_terminal(pod: &SlimPod) -> bool {
    matches!(phase(pod), "Succeeded" | "Failed")
}

/// Whether the pod has not ended and is not being deleted.
pub fn is_active(pod: &SlimPod) -> bool {
    !is_terminal(pod) && pod.metadata.deletion_timestamp.is_none()
}

/// Whether the pod is being deleted and has not ended yet.
pub fn is_terminating(pod: &SlimPod) -> bool {
    !is_terminal(pod) && pod.metadata.deletion_timestamp.is_some()
}

/// The pod's condition of this type.
pub fn condition<'a>(pod: &'a SlimPod, kind: &str) -> Option<&'a Condition> {
    pod.status
        .as_ref()?
        .conditions
        .as_ref()?
        .iter()
        .find(|c| c.type_ == kind)
}

/// Whether the condition `Ready` is true.
pub fn is_ready(pod: &SlimPod) -> bool {
    condition(pod, "Ready").is_some_and(|c| c.status == "True")
}

/// When the pod became ready, if it is.
pub fn ready_since(pod: &SlimPod) -> Option<&Time> {
    condition(pod, "Ready")
        .filter(|c| c.status == "True")?
        .last_transition_time
        .as_ref()
}

/// The statuses of the main containers, then those of the init containers.
pub fn container_statuses(pod: &SlimPod) -> impl Iterator<Item = &ContainerStatus> {
    let lists = pod
        .status
        .iter()
        .flat_map(|s| s.container_statuses.iter().chain(&s.init_container_statuses));
    lists.flatten()
}
