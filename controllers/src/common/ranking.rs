//! Which pods go first when there are too many (upstream `ActivePodsWithRanks`).
use super::pods::{is_ready, node_name, phase, ready_since, restarts_max};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";

/// How far a pod has come.
pub fn phase_order(pod: &SlimPod) -> u8 {
    match phase(pod) {
        "Pending" => 0,
        "Unknown" => 1,
        _ => 2,
    }
}

fn deletion_cost(pod: &SlimPod) -> i32 {
    pod.annotation(DELETION_COST).and_then(|t| t.parse().ok()).unwrap_or(0)
}

/// Ages in powers of two: among pods about equally old chance decides, not seconds (KEP-2185).
fn age_rank(t: &Time, now: Timestamp) -> Option<u32> {
    now.duration_since(t.0).as_nanos().checked_ilog2()
}

/// The pod with the lowest rank is deleted first. `doubled` counts the related pods on each node.
fn rank(pod: &SlimPod, doubled: &HashMap<&str, usize>, now: Timestamp) -> impl Ord + use<> {
    let node = node_name(pod);
    (
        !node.is_empty(),
        phase_order(pod),
        is_ready(pod),
        deletion_cost(pod),
        Reverse(doubled.get(node).copied().unwrap_or(0)),
        ready_since(pod).map(|t| age_rank(t, now)),
        Reverse(restarts_max(pod)),
        pod.metadata.creation_timestamp.as_ref().map(|t| age_rank(t, now)),
        pod.metadata.uid.clone(),
    )
}

/// The `count` pods of `pods` to delete; `related` are all active pods of the same application.
pub fn pods_to_delete(
    mut pods: Vec<Arc<SlimPod>>,
    related: &[Arc<SlimPod>],
    count: usize,
    now: Timestamp,
) -> Vec<Arc<SlimPod>> {
    if count < pods.len() {
        let mut doubled: HashMap<&str, usize> = HashMap::new();
        for p in related {
            *doubled.entry(node_name(p)).or_default() += 1;
        }
        pods.sort_by_cached_key(|pod| rank(pod, &doubled, now));
    }
    pods.truncate(count);
    pods
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::untyped::patched;
    use serde_json::{Value, json};

    fn pod(name: &str, node: &str, phase: &str, ready: bool, extra: Value) -> Arc<SlimPod> {
        let p = json!({"metadata": {"name": name, "uid": name, "creationTimestamp": "2026-01-01T00:00:00Z"},
            "spec": {"nodeName": node, "containers": []},
            "status": {"phase": phase, "conditions": [{"type": "Ready", "status": if ready {"True"} else {"False"},
                       "lastTransitionTime": "2026-01-01T00:00:00Z"}]}});
        Arc::new(patched(p, &json!({"metadata": extra})))
    }

    #[test]
    fn the_least_useful_goes_first() {
        let pods = vec![
            pod("crowded", "n1", "Running", true, json!({})),
            pod("alone", "n2", "Running", true, json!({})),
            pod(
                "dear",
                "n1",
                "Running",
                true,
                json!({"annotations": {DELETION_COST: "10"}}),
            ),
            pod("unready", "n1", "Running", false, json!({})),
            pod("pending", "n1", "Pending", false, json!({})),
            pod("unassigned", "", "Pending", false, json!({})),
        ];
        let now: Timestamp = "2026-01-01T01:00:00Z".parse().unwrap();
        let order: Vec<String> = pods_to_delete(pods.clone(), &pods, 5, now)
            .iter()
            .map(|p| p.metadata.name.clone().unwrap())
            .collect();
        assert_eq!(order, ["unassigned", "pending", "unready", "crowded", "alone"]);
    }

    #[test]
    fn the_younger_by_an_order_of_magnitude_goes_first() {
        let old = pod("a", "n", "Running", true, json!({}));
        let young = pod("b", "n", "Running", true, json!({}));
        let mut young = (*young).clone();
        young.status.as_mut().unwrap().conditions.as_mut().unwrap()[0].last_transition_time =
            Some(Time("2026-01-01T00:59:00Z".parse().unwrap()));
        let now: Timestamp = "2026-01-01T01:00:00Z".parse().unwrap();
        let gone = pods_to_delete(vec![old, Arc::new(young)], &[], 1, now);
        assert_eq!(gone[0].metadata.name.as_deref(), Some("b"));
    }

    #[test]
    fn restarts_of_main_containers_count_before_those_of_sidecars() {
        let restarted = |name, [main, sidecar, init]: [i32; 3]| {
            let status = |name, count| json!({"name": name, "restartCount": count});
            let change = json!({
            "spec": {"initContainers": [{"name": "sidecar", "restartPolicy": "Always"}, {"name": "init"}]},
            "status": {"containerStatuses": [status("main", main)],
                "initContainerStatuses": [status("sidecar", sidecar), status("init", init)]}});
            Arc::new(patched(json!({"metadata": {"name": name}}), &change))
        };
        let pods = vec![
            restarted("a", [0, 0, 9]),
            restarted("b", [0, 5, 0]),
            restarted("c", [1, 0, 0]),
        ];
        let gone = pods_to_delete(pods, &[], 2, Timestamp::now());
        assert_eq!([gone[0].name(), gone[1].name()], ["c", "b"]);
    }

    #[test]
    fn ages_are_powers_of_two_of_nanoseconds() {
        let rank = |age| age_rank(&Time(Timestamp::UNIX_EPOCH), Timestamp::from_second(age).unwrap());
        assert!(rank(0) < rank(1) && rank(63) == rank(68) && rank(68) < rank(69));
    }
}
