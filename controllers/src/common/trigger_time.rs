//! When the change happened that an update of endpoints follows. Proxies measure their delay from that time.
use super::pods::condition;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

/// Its value is a time in RFC 3339.
pub const ANNOTATION: &str = "endpoints.kubernetes.io/last-change-trigger-time";

/// What the last reconcile of each Service saw.
#[derive(Default)]
pub struct TriggerTimes {
    /// By the key of the Service: sorted hashes of each object with its time, which cost 8 bytes a pod.
    seen: Mutex<HashMap<String, Vec<u64>>>,
    hasher: RandomState,
}

impl TriggerTimes {
    /// The earliest change of readiness since the last call, or at the first call the Service's creation. A pod that is
    /// gone leaves no time.
    pub fn advance(&self, key: &str, service: &Service, pods: &[Arc<SlimPod>]) -> Option<Timestamp> {
        let created = service.metadata.creation_timestamp.as_ref().map(|time| time.0);
        let readiness = pods
            .iter()
            .filter_map(|pod| Some((pod.uid(), condition(pod, "Ready")?.last_transition_time.as_ref()?.0)));
        let all = readiness.chain(created.map(|time| (service.uid(), time)));
        let mut times: Vec<_> = all.map(|change| (self.hasher.hash_one(change), change.1)).collect();
        times.sort_unstable();
        let hashes = times.iter().map(|(hash, _)| *hash).collect();
        let Some(before) = self.seen.lock().insert(key.to_owned(), hashes) else {
            return created;
        };
        let changed = times.iter().filter(|(hash, _)| before.binary_search(hash).is_err());
        changed.map(|(_, time)| *time).min()
    }

    /// For a Service that is gone.
    pub fn forget(&self, key: &str) {
        self.seen.lock().remove(key);
    }
}

/// Sets the annotation, or removes that of an earlier change.
pub fn stamp(metadata: &mut ObjectMeta, time: Option<Timestamp>) {
    let mut annotations = metadata.annotations.take().unwrap_or_default();
    annotations.remove(ANNOTATION);
    annotations.extend(time.map(|time| (ANNOTATION.to_owned(), time.to_string())));
    metadata.annotations = (!annotations.is_empty()).then_some(annotations);
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn the_earliest_new_change_counts() {
        let second = |n| Timestamp::from_second(n).unwrap();
        let service = from_value(json!({"metadata": {"uid": "s", "creationTimestamp": second(50)}})).unwrap();
        let times = TriggerTimes::default();
        for (ready_at, expected) in [
            (&[10, 60][..], Some(50)),
            (&[10, 60], None),
            (&[10, 80, 70], Some(70)),
            (&[10], None),
            (&[90], Some(90)),
        ] {
            let pod = |(n, at): (usize, &i64)| {
                let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": second(*at)});
                from_value(json!({"metadata": {"uid": n.to_string()}, "status": {"conditions": [ready]}})).unwrap()
            };
            let pods: Vec<Arc<SlimPod>> = ready_at.iter().enumerate().map(pod).collect();
            let time = times.advance("d/s", &service, &pods);
            assert_eq!(time, expected.map(second), "{ready_at:?}");
            let mut metadata = from_value(json!({"annotations": {ANNOTATION: "earlier"}})).unwrap();
            stamp(&mut metadata, time);
            assert_eq!(json!(metadata.annotations)[ANNOTATION], json!(time));
        }
    }
}
