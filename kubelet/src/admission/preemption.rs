//! Chooses the pods that make room for a critical one.
use super::ledger::{Amounts, Held};
use crate::pod::resources::is_critical;
use crate::pod::{PodExt, is_static};
use k8s_openapi::api::core::v1::Pod;
use keelson_pods::Qos;

/// Takes as few Guaranteed pods as possible, then as few Burstable ones, then BestEffort ones. The error is what would
/// still be missing without all of them.
pub fn victims<'a>(
    preemptor: &Pod,
    running: impl Iterator<Item = &'a Held>,
    missing: &Amounts,
) -> Result<Vec<&'a Held>, Amounts> {
    let lower = |pod: &Pod| !is_static(pod) && (!is_critical(pod) || pod.spec().priority < preemptor.spec().priority);
    let mut rest: Vec<&Held> = running.filter(|held| lower(&held.pod)).collect();
    let beyond_reach = without(missing, &rest);
    if !beyond_reach.is_empty() {
        return Err(beyond_reach);
    }
    let mut chosen = Vec::new();
    for qos in [Qos::Guaranteed, Qos::Burstable, Qos::BestEffort] {
        let mut class: Vec<&Held> = rest.extract_if(.., |held| held.qos == qos).collect();
        let share = without(missing, &rest);
        while let Some(index) = closest(&class, &without(&share, &chosen)) {
            chosen.push(class.remove(index));
        }
    }
    Ok(chosen)
}

/// What is still missing once these pods have ended.
fn without(missing: &Amounts, pods: &[&Held]) -> Amounts {
    let mut left = missing.clone();
    left.retain_mut(|(name, amount)| {
        *amount = pods
            .iter()
            .map(|held| held.request(name))
            .fold(*amount, i64::saturating_sub);
        *amount > 0
    });
    left
}

/// The pod that leaves the least missing; of equal ones, the smallest.
fn closest(pods: &[&Held], missing: &Amounts) -> Option<usize> {
    if missing.is_empty() {
        return None;
    }
    let distance = |held: &Held| -> f64 {
        let shares = missing
            .iter()
            .map(|(name, amount)| 1.0 - held.request(name) as f64 / *amount as f64);
        shares.map(|share| share.max(0.0).powi(2)).sum()
    };
    let size = |held: &Held| (held.request("memory"), held.request("cpu"));
    let best = pods
        .iter()
        .enumerate()
        .min_by(|(_, a), (_, b)| distance(a).total_cmp(&distance(b)).then(size(a).cmp(&size(b))));
    best.map(|(index, _)| index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::typed_pod;
    use serde_json::json;

    #[test]
    fn the_cheapest_pods_make_room() {
        let amounts = |cpu: &str| json!({"cpu": cpu, "memory": "1Mi"});
        let running = [
            ("idle", json!({})),
            ("small", json!({"resources": {"requests": amounts("1")}})),
            ("large", json!({"resources": {"requests": amounts("2")}})),
            (
                "guaranteed",
                json!({"resources": {"requests": amounts("4"), "limits": amounts("4")}}),
            ),
            (
                "critical",
                json!({"priority": 2_000_000_000, "resources": {"requests": amounts("9")}}),
            ),
        ]
        .map(|(name, spec)| Held::of(&typed_pod(name, spec)));
        let preemptor = typed_pod("p", json!({"priority": 2_000_000_000}));
        for (resource, missing, expected) in [
            ("pods", 1, Some("idle")),
            ("cpu", 500, Some("small")),
            ("cpu", 1500, Some("large")),
            ("cpu", 3000, Some("large small")),
            ("cpu", 3001, Some("guaranteed")),
            ("cpu", 5000, Some("guaranteed small")),
            ("cpu", 7001, None),
        ] {
            let chosen = victims(&preemptor, running.iter(), &vec![(resource.into(), missing)]).ok();
            let names = chosen.map(|all| all.iter().map(|held| held.pod.name()).collect::<Vec<_>>().join(" "));
            assert_eq!(names.as_deref(), expected, "{resource} {missing}");
        }
    }
}
