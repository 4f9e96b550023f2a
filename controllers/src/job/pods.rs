//! The pods of a Job: how they are made, which of them go, when they ended.
use super::per_index::PerIndex;
use super::tally::index_of;
use crate::common::pod_control::pod_from_template;
use crate::common::pods::{condition, is_ready, node_name, ready_since, restarts_max, sidecar_statuses};
use crate::common::ranking::phase_order;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::core::v1::{Container, EnvVar, EnvVarSource, ObjectFieldSelector};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

/// Holds a pod until its end is counted (KEP-2307).
pub const FINALIZER: &str = "batch.kubernetes.io/job-tracking";
pub const INDEX_KEY: &str = "batch.kubernetes.io/job-completion-index";
const INDEX_ENV: &str = "JOB_COMPLETION_INDEX";
/// The API server cuts a longer `generateName`, which would lose the index at its end.
const GENERATE_NAME_BYTES_MAX: usize = 58;

pub fn has_finalizer(pod: &SlimPod) -> bool {
    pod.has_finalizer(FINALIZER)
}

fn add_index_env(c: &mut Container) {
    let env = c.env.get_or_insert_default();
    if env.iter().all(|e| e.name != INDEX_ENV) {
        env.push(EnvVar {
            name: INDEX_ENV.into(),
            value_from: Some(EnvVarSource {
                field_ref: Some(ObjectFieldSelector {
                    field_path: format!("metadata.labels['{INDEX_KEY}']"),
                    ..ObjectFieldSelector::default()
                }),
                ..EnvVarSource::default()
            }),
            ..EnvVar::default()
        });
    }
}

/// A pod of the Job.
pub fn build(job: &Job) -> Pod {
    let mut pod = pod_from_template(job, &super::tally::spec(job).template);
    let finalizers = pod.metadata.finalizers.get_or_insert_default();
    if finalizers.iter().all(|f| f != FINALIZER) {
        finalizers.push(FINALIZER.into());
    }
    pod
}

/// The pod for one index of an indexed Job.
pub fn build_indexed(job: &Job, index: i32, per_index: Option<&PerIndex>) -> Pod {
    let mut pod = build(job);
    let name = job.name();
    let suffix = format!("-{index}-");
    let prefix = name.get(..GENERATE_NAME_BYTES_MAX - suffix.len()).unwrap_or(name);
    pod.metadata.generate_name = Some(format!("{prefix}{suffix}"));
    let put = |m: &mut Option<BTreeMap<String, String>>| {
        m.get_or_insert_default().insert(INDEX_KEY.into(), index.to_string());
    };
    put(&mut pod.metadata.labels);
    put(&mut pod.metadata.annotations);
    let counts = per_index.map(|p| p.annotations(job, index));
    for (key, value) in counts.into_iter().flatten() {
        pod.annotate(key, &value);
    }
    if let Some(s) = &mut pod.spec {
        s.hostname = Some(format!("{name}-{index}"));
        s.containers.iter_mut().for_each(add_index_env);
        s.init_containers.iter_mut().flatten().for_each(add_index_env);
    }
    pod
}

/// Least worth keeping first.
fn worth(p: &SlimPod) -> impl Ord + use<> {
    let created = p.metadata.creation_timestamp.as_ref().map_or(Timestamp::MAX, |t| t.0);
    let ready = ready_since(p).map_or(Timestamp::MAX, |t| t.0);
    (
        !node_name(p).is_empty(),
        phase_order(p),
        is_ready(p),
        Reverse((ready, restarts_max(p), created)),
    )
}

/// Active pods to delete: at least `count`, and of an indexed Job every second pod of an index.
pub fn to_delete(active: &[Arc<SlimPod>], completions: Option<i32>, count: usize) -> Vec<Arc<SlimPod>> {
    let mut pods = active.to_vec();
    pods.sort_by_cached_key(|p| worth(p));
    let mut doubles = Vec::new();
    if let Some(completions) = completions {
        let mut seen = HashSet::new();
        // The best of each index stays, so they are visited from the best on.
        for p in pods.iter().rev() {
            let keep = index_of(p).is_some_and(|i| i < completions && seen.insert(i));
            if !keep {
                doubles.push(p.clone());
            }
        }
        let gone: HashSet<_> = doubles.iter().map(Arc::as_ptr).collect();
        pods.retain(|p| !gone.contains(&Arc::as_ptr(p)));
    }
    let more = count.saturating_sub(doubles.len());
    doubles.extend(pods.into_iter().take(more));
    doubles
}

/// When a pod ended: by its containers and sidecars, else by its readiness, else by its deletion.
pub fn finished_at(p: &SlimPod) -> Timestamp {
    let statuses = p.status.iter().flat_map(|s| s.container_statuses.iter().flatten());
    let ends: Option<Vec<Timestamp>> = statuses
        .chain(sidecar_statuses(p))
        .map(|c| Some(c.state.as_ref()?.terminated.as_ref()?.finished_at.as_ref()?.0))
        .collect();
    if let Some(end) = ends.and_then(|e| e.into_iter().max()) {
        return end;
    }
    if let Some(t) = condition(p, "Ready")
        .filter(|c| c.status == "False")
        .and_then(|c| c.last_transition_time.as_ref())
    {
        return t.0;
    }
    let grace = SignedDuration::from_secs(p.metadata.deletion_grace_period_seconds.unwrap_or(0));
    let deleted = p
        .metadata
        .deletion_timestamp
        .as_ref()
        .and_then(|t| t.0.checked_sub(grace).ok());
    deleted
        .or_else(|| p.metadata.creation_timestamp.as_ref().map(|t| t.0))
        .unwrap_or(Timestamp::UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    fn second(n: i64) -> Timestamp {
        Timestamp::from_second(n).unwrap()
    }

    #[test]
    fn a_long_name_gives_way_to_the_index() {
        let job = from_value(json!({"metadata": {"name": "j".repeat(60)}, "spec": {}})).unwrap();
        let pod = build_indexed(&job, 12, None);
        assert_eq!(pod.metadata.generate_name.unwrap(), "j".repeat(54) + "-12-");
    }

    #[test]
    fn a_pod_ends_with_its_last_sidecar() {
        let ended = |name, at| json!([{"name": name, "state": {"terminated": {"finishedAt": second(at)}}}]);
        let pod = json!({"spec": {"initContainers": [{"name": "s", "restartPolicy": "Always"}]},
            "status": {"containerStatuses": ended("c", 10), "initContainerStatuses": ended("s", 40)}});
        assert_eq!(finished_at(&from_value(pod).unwrap()), second(40));
    }

    #[test]
    fn pods_with_the_least_progress_go_first() {
        let pods: [Arc<SlimPod>; 3] = [(10, 0), (10, 3), (20, 0)].map(|(ready, restarts)| {
            from_value(json!({"status": {"containerStatuses": [{"restartCount": restarts}],
                "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": second(ready)}]}}))
            .unwrap()
        });
        assert_eq!(to_delete(&pods, None, 2), [pods[2].clone(), pods[1].clone()]);
    }
}
