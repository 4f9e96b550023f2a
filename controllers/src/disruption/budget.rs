//! What a PodDisruptionBudget's status says of the pods that it covers. Pure.
use crate::common::pods::is_ready;
use crate::common::time::{remaining, truncate};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec, PodDisruptionBudgetStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long after its eviction a pod may live before it is taken for one that stays, in seconds.
const DELETION_MAX_S: i64 = 2 * 60;
const ALLOWED: &str = "DisruptionAllowed";

/// Pods that are expected, and how many of them have to be healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    pub expected: i32,
    pub healthy: i32,
}

/// Whether the demand depends on how many pods their owners want, not on how many there are.
pub fn needs_scale(spec: &PodDisruptionBudgetSpec) -> bool {
    spec.max_unavailable.is_some() || matches!(spec.min_available, Some(IntOrString::String(_)))
}

/// A number, or a percentage of `total`, rounded up; an error for what is neither, for nothing may be evicted then.
fn part(value: &IntOrString, total: i32) -> Result<i32, String> {
    let text = match value {
        IntOrString::Int(n) => return Ok(*n),
        IntOrString::String(s) => s,
    };
    let Some(percent) = text.strip_suffix('%') else {
        return Err("invalid value for IntOrString: invalid type: string is not a percentage".into());
    };
    let percent: i32 = percent
        .parse()
        .map_err(|e| format!("invalid value for IntOrString: invalid value {text:?}: {e}"))?;
    let scaled = i64::from(percent) * i64::from(total);
    let up = scaled.div_euclid(100) + i64::from(scaled.rem_euclid(100) != 0);
    Ok(i32::try_from(up).unwrap_or(i32::MAX))
}

/// `selected` are the pods that there are, `scale` those that their owners want.
pub fn demand(spec: &PodDisruptionBudgetSpec, selected: i32, scale: i32) -> Result<Demand, String> {
    let (expected, healthy) = match (&spec.max_unavailable, &spec.min_available) {
        (Some(max), _) => (scale, scale.saturating_sub(part(max, scale)?).max(0)),
        (None, Some(IntOrString::Int(min))) => (selected, *min),
        (None, Some(min)) => (scale, part(min, scale)?),
        (None, None) => (0, 0),
    };
    Ok(Demand { expected, healthy })
}

/// Pods that were evicted and do not yet say so.
#[derive(Debug, Default)]
pub struct Disrupted {
    pub pods: BTreeMap<String, Time>,
    /// Pods that should have gone and did not.
    pub stayed: Vec<Arc<SlimPod>>,
    /// When the next of them will have stayed.
    pub check_after: Option<Duration>,
}

pub fn disrupted(budget: &PodDisruptionBudget, pods: &[Arc<SlimPod>], now: Timestamp) -> Disrupted {
    let mut out = Disrupted::default();
    let Some(evicted) = budget.status.as_ref().and_then(|s| s.disrupted_pods.as_ref()) else {
        return out;
    };
    for pod in pods.iter().filter(|p| !p.is_deleting()) {
        let name = pod.name();
        let Some(at) = evicted.get(name) else {
            continue;
        };
        match remaining(at, DELETION_MAX_S, now) {
            Some(left) => {
                out.pods.insert(name.to_owned(), at.clone());
                out.check_after = out.check_after.into_iter().chain([left]).min();
            }
            None => out.stayed.push(pod.clone()),
        }
    }
    out
}

/// Pods that are ready and not on their way out.
pub fn healthy(pods: &[Arc<SlimPod>], disrupted: &Disrupted) -> i32 {
    let counts = |p: &&Arc<SlimPod>| {
        let name = p.name();
        !p.is_deleting() && !disrupted.pods.contains_key(name) && is_ready(p)
    };
    i32::try_from(pods.iter().filter(counts).count()).unwrap_or(i32::MAX)
}

pub fn status(
    budget: &PodDisruptionBudget,
    demand: Demand,
    healthy: i32,
    disrupted: Disrupted,
    now: Timestamp,
) -> PodDisruptionBudgetStatus {
    // Nothing expected, nothing allowed: the first pods may be there before this controller has seen them.
    let allowed = match demand.expected {
        ..=0 => 0,
        _ => healthy.saturating_sub(demand.healthy).max(0),
    };
    let mut new = PodDisruptionBudgetStatus {
        conditions: budget.status.as_ref().and_then(|s| s.conditions.clone()),
        current_healthy: healthy,
        desired_healthy: demand.healthy,
        disrupted_pods: (!disrupted.pods.is_empty()).then_some(disrupted.pods),
        disruptions_allowed: allowed,
        expected_pods: demand.expected,
        observed_generation: budget.metadata.generation,
    };
    let (value, reason) = match allowed {
        0 => ("False", "InsufficientPods"),
        _ => ("True", "SufficientPods"),
    };
    set_allowed(&mut new, value, reason, String::new(), now);
    new
}

/// The status when the demand is not known: nothing may be evicted. What was observed stays, and with it its generation.
pub fn failed(budget: &PodDisruptionBudget, why: &str, now: Timestamp) -> PodDisruptionBudgetStatus {
    let mut new = budget.status.clone().unwrap_or_default();
    new.disruptions_allowed = 0;
    set_allowed(&mut new, "False", "SyncFailed", why.to_owned(), now);
    new
}

fn set_allowed(s: &mut PodDisruptionBudgetStatus, value: &str, reason: &str, message: String, now: Timestamp) {
    let list = s.conditions.get_or_insert_default();
    let old = list.iter_mut().find(|c| c.type_ == ALLOWED);
    let since = old
        .as_ref()
        .filter(|c| c.status == value)
        .map(|c| c.last_transition_time.clone());
    let new = Condition {
        type_: ALLOWED.into(),
        status: value.into(),
        reason: reason.into(),
        message,
        last_transition_time: since.unwrap_or_else(|| truncate(now)),
        observed_generation: s.observed_generation,
    };
    match old {
        Some(c) => *c = new,
        None => list.push(new),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::untyped::patched;
    use expect_test::expect;
    use serde_json::{Value, json};

    fn budget(spec: Value, status: Value) -> PodDisruptionBudget {
        serde_json::from_value(json!({"metadata": {"generation": 2}, "spec": spec, "status": status})).unwrap()
    }
    fn pod(name: &str, ready: &str, extra: Value) -> Arc<SlimPod> {
        let p = json!({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
        Arc::new(patched(p, &json!({"metadata": extra})))
    }
    fn now() -> Timestamp {
        "2026-01-01T00:10:00Z".parse().unwrap()
    }

    #[test]
    fn numbers_and_percentages() {
        let of = |spec: Value, selected, scale| {
            let b = budget(spec, json!({}));
            demand(b.spec.as_ref().unwrap(), selected, scale).map(|d| (d.expected, d.healthy))
        };
        assert_eq!(of(json!({"minAvailable": 2}), 5, 7), Ok((5, 2)));
        assert_eq!(of(json!({"minAvailable": "50%"}), 5, 7), Ok((7, 4)));
        assert_eq!(of(json!({"maxUnavailable": 1}), 5, 7), Ok((7, 6)));
        assert_eq!(
            of(json!({"maxUnavailable": "30%"}), 5, 7),
            Ok((7, 4)),
            "2.1 may be away: 3"
        );
        assert_eq!(of(json!({"maxUnavailable": 9}), 5, 7), Ok((7, 0)));
        assert_eq!(of(json!({}), 5, 7), Ok((0, 0)));
        assert!(
            of(json!({"minAvailable": "many"}), 5, 7)
                .unwrap_err()
                .contains("not a percentage")
        );
        assert!(
            of(json!({"maxUnavailable": "x%"}), 5, 7)
                .unwrap_err()
                .contains("\"x%\"")
        );
    }

    #[test]
    fn evicted_pods_count_as_gone_until_they_stay() {
        let b = budget(
            json!({"minAvailable": 2}),
            json!({"disruptedPods": {"young": "2026-01-01T00:09:00Z", "old": "2026-01-01T00:07:00Z",
                "gone": "2026-01-01T00:09:59Z", "going": "2026-01-01T00:09:59Z"},
                "currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0}),
        );
        let going = json!({"deletionTimestamp": "2026-01-01T00:09:59Z"});
        let pods = [
            pod("young", "True", json!({})),
            pod("old", "True", json!({})),
            pod("going", "True", going),
            pod("fine", "True", json!({})),
            pod("fine-too", "True", json!({})),
            pod("unready", "False", json!({})),
        ];
        let d = disrupted(&b, &pods, now());
        assert_eq!(d.pods.keys().collect::<Vec<_>>(), ["young"]);
        assert_eq!(d.stayed.len(), 1);
        assert_eq!(d.check_after.unwrap().as_secs(), 60);
        let (h, want) = (healthy(&pods, &d), demand(b.spec.as_ref().unwrap(), 6, 0).unwrap());
        let s = status(&b, want, h, d, now());
        expect![[r#"{"conditions":[{"lastTransitionTime":"2026-01-01T00:10:00Z","message":"","observedGeneration":2,"reason":"SufficientPods","status":"True","type":"DisruptionAllowed"}],"currentHealthy":3,"desiredHealthy":2,"disruptedPods":{"young":"2026-01-01T00:09:00Z"},"disruptionsAllowed":1,"expectedPods":6,"observedGeneration":2}"#]]
            .assert_eq(&serde_json::to_string(&s).unwrap());
    }

    #[test]
    fn the_condition_keeps_its_time_and_foreign_ones_stay() {
        let foreign = json!({"type": "Mine", "status": "True", "reason": "r", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let old = json!({"type": ALLOWED, "status": "False", "reason": "InsufficientPods", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let b = budget(
            json!({"minAvailable": 2}),
            json!({"conditions": [foreign, old], "observedGeneration": 1,
                "currentHealthy": 3, "desiredHealthy": 2, "disruptionsAllowed": 1, "expectedPods": 3}),
        );
        let s = failed(&b, "no idea", now());
        let c = &s.conditions.as_ref().unwrap()[1];
        assert_eq!((c.reason.as_str(), c.message.as_str()), ("SyncFailed", "no idea"));
        assert_eq!(c.last_transition_time.0.to_string(), "2026-01-01T00:00:00Z");
        assert_eq!(
            (s.disruptions_allowed, s.current_healthy, s.observed_generation),
            (0, 3, Some(1))
        );
        let none = Demand {
            expected: 0,
            healthy: 0,
        };
        let s = status(&b, none, 1, Disrupted::default(), now());
        assert_eq!((s.disruptions_allowed, s.conditions.unwrap().len()), (0, 2));
    }
}
