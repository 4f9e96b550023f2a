//! The status of a StatefulSet from its pods.
use super::identity::revision_of;
use super::plan::is_rolling;
use super::spec;
use crate::common::pods::{is_available, is_ready, phase};
use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetStatus};
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use std::sync::Arc;

/// Whether `pod` counts as ready; a pod that has ended may still have the condition.
pub fn is_running_and_ready(pod: &SlimPod) -> bool {
    phase(pod) == "Running" && is_ready(pod)
}

/// Counts `pods` into `status`, which names the revisions, and completes a rolling update that has reached all pods.
/// `replaced` count as terminating: this reconcile has deleted them.
pub fn calculate(
    set: &StatefulSet,
    mut status: StatefulSetStatus,
    pods: &[Arc<SlimPod>],
    replaced: &[Arc<SlimPod>],
    now: Timestamp,
) -> StatefulSetStatus {
    let count =
        |test: &dyn Fn(&SlimPod) -> bool| i32::try_from(pods.iter().filter(|p| test(p)).count()).unwrap_or(i32::MAX);
    let stays = |p: &SlimPod| !p.is_deleting() && replaced.iter().all(|r| r.metadata.uid != p.metadata.uid);
    let of_revision = |name: Option<&str>| count(&|p| stays(p) && Some(revision_of(p)) == name);
    // Zero is left out where Go has `omitempty`.
    let nonzero = |n: i32| (n > 0).then_some(n);

    let (replicas, ready) = (count(&|_| true), count(&is_running_and_ready));
    let updated = of_revision(status.update_revision.as_deref());
    if is_rolling(set) && [replicas, ready, updated] == [spec(set).replicas.unwrap_or(1); 3] {
        status.current_revision.clone_from(&status.update_revision);
    }
    let min_ready = spec(set).min_ready_seconds.unwrap_or(0);
    StatefulSetStatus {
        observed_generation: set.metadata.generation,
        replicas,
        ready_replicas: nonzero(ready),
        available_replicas: Some(count(&|p| is_running_and_ready(p) && is_available(p, min_ready, now))),
        current_replicas: nonzero(of_revision(status.current_revision.as_deref())),
        updated_replicas: nonzero(updated),
        ..status
    }
}
