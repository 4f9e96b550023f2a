//! What pods say about themselves.
use super::time::remaining;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

pub use keelson_pods::status::*;

/// Ready for at least `min_ready_seconds`.
pub fn is_available(pod: &Pod, min_ready_seconds: i32, now: Timestamp) -> bool {
    is_ready(pod)
        && (min_ready_seconds == 0
            || ready_since(pod).is_some_and(|t| remaining(t, i64::from(min_ready_seconds), now).is_none()))
}

/// When the next of `pods` becomes available by time alone.
pub fn next_available<'a>(
    pods: impl Iterator<Item = &'a Pod>,
    min_ready_seconds: i32,
    now: Timestamp,
) -> Option<Duration> {
    pods.filter_map(|p| remaining(ready_since(p)?, i64::from(min_ready_seconds), now))
        .min()
}

pub fn node_name(pod: &Pod) -> &str {
    pod.spec
        .as_ref()
        .and_then(|s| s.node_name.as_deref())
        .unwrap_or_default()
}

/// Restarts of the pod's containers: of the sidecars and the rest, each by maximum.
pub fn restarts_max(pod: &Pod) -> i32 {
    container_statuses(pod).map(|c| c.restart_count).max().unwrap_or(0)
}
