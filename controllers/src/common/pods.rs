//! What pods say about themselves.
use super::time::remaining;
use k8s_openapi::jiff::Timestamp;
use keelson_pods::slim::{ContainerStatus, SlimPod};
use serde_json::{Value, json};
use std::collections::HashSet;
use std::time::Duration;

pub use keelson_pods::slim::status::*;

/// Ready for at least `min_ready_seconds`.
pub fn is_available(pod: &SlimPod, min_ready_seconds: i32, now: Timestamp) -> bool {
    is_ready(pod)
        && (min_ready_seconds == 0
            || ready_since(pod).is_some_and(|t| remaining(t, i64::from(min_ready_seconds), now).is_none()))
}

/// When the next of `pods` becomes available by time alone.
pub fn next_available<'a>(
    pods: impl Iterator<Item = &'a SlimPod>,
    min_ready_seconds: i32,
    now: Timestamp,
) -> Option<Duration> {
    pods.filter_map(|p| remaining(ready_since(p)?, i64::from(min_ready_seconds), now))
        .min()
}

pub fn node_name(pod: &SlimPod) -> &str {
    pod.spec
        .as_ref()
        .and_then(|s| s.node_name.as_deref())
        .unwrap_or_default()
}

/// The statuses of the init containers that run beside the main ones.
pub fn sidecar_statuses(pod: &SlimPod) -> impl Iterator<Item = &ContainerStatus> {
    let sidecars: HashSet<&String> = pod.sidecars().map(|c| &c.name).collect();
    let statuses = pod
        .status
        .iter()
        .flat_map(|s| s.init_container_statuses.iter().flatten());
    statuses.filter(move |status| sidecars.contains(&status.name))
}

/// The most restarts of a main container, and of a sidecar. Other init containers do not count.
pub fn restarts_max(pod: &SlimPod) -> (i32, i32) {
    let main = pod.status.iter().flat_map(|s| s.container_statuses.iter().flatten());
    let most = |most: i32, status: &ContainerStatus| most.max(status.restart_count);
    (main.fold(0, most), sidecar_statuses(pod).fold(0, most))
}

/// The condition that says why `pod` is about to be deleted, for a strategic merge patch.
pub fn disruption_target(pod: &SlimPod, reason: &str, message: &str) -> Value {
    let known = condition(pod, "DisruptionTarget").filter(|c| c.status == "True");
    let since = known.and_then(|c| c.last_transition_time.clone());
    json!({
        "type": "DisruptionTarget",
        "status": "True",
        "reason": reason,
        "message": message,
        "lastTransitionTime": since.unwrap_or_else(super::time::now),
        "observedGeneration": pod.metadata.generation,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_projection_has_every_field_of_a_slim_pod() {
        let (whole, projected) = keelson_testing::full_object("", "Pod", keelson_pods::slim::FIELDS);
        let [mut whole, projected] = [whole, projected].map(|json| serde_json::from_value::<SlimPod>(json).unwrap());
        whole.metadata.managed_fields = None;
        assert_eq!(projected, whole);
        assert!(
            !format!("{:?}", (whole.spec, whole.status)).contains("None"),
            "a field is misnamed"
        );
    }
}
