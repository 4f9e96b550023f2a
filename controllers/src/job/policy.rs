//! podFailurePolicy (KEP-3329) and successPolicy (KEP-3998).
use super::indexes::Indexes;
use crate::common::pods::container_statuses;
use k8s_openapi::api::batch::v1::{PodFailurePolicy, PodFailurePolicyOnExitCodesRequirement, SuccessPolicy};
use keelson_client::ObjectExt;
use keelson_pods::slim::{ContainerStatus, SlimPod};

/// What the policy says about one failed pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Count,
    Ignore,
    /// It counts, and its index gets no other pod (KEP-3850).
    FailIndex,
    FailJob(String),
}

fn exit_code_matches(r: &PodFailurePolicyOnExitCodesRequirement, s: &ContainerStatus) -> Option<i32> {
    let code = s.state.as_ref()?.terminated.as_ref()?.exit_code;
    let here = r.container_name.as_ref().is_none_or(|n| *n == s.name);
    let listed = r.values.contains(&code);
    let matches = match r.operator.as_str() {
        "In" => listed,
        "NotIn" => !listed,
        _ => false,
    };
    (code != 0 && here && matches).then_some(code)
}

/// The first rule that matches decides.
pub fn judge(policy: Option<&PodFailurePolicy>, pod: &SlimPod) -> Verdict {
    let place = pod.sibling(pod.name());
    for (i, rule) in policy.iter().flat_map(|p| &p.rules).enumerate() {
        let message = if let Some(codes) = &rule.on_exit_codes {
            container_statuses(pod)
                .find_map(|c| Some((c, exit_code_matches(codes, c)?)))
                .map(|(c, code)| {
                    format!(
                        "Container {} for pod {place} failed with exit code {code} matching {} rule at index {i}",
                        c.name, rule.action
                    )
                })
        } else {
            let patterns = rule.on_pod_conditions.as_deref().unwrap_or_default();
            pod.status
                .iter()
                .flat_map(|s| s.conditions.iter().flatten())
                .find(|c| {
                    patterns
                        .iter()
                        .any(|p| p.type_ == c.type_ && p.status.as_deref().unwrap_or("True") == c.status)
                })
                .map(|c| {
                    format!(
                        "Pod {place} has condition {} matching {} rule at index {i}",
                        c.type_, rule.action
                    )
                })
        };
        let Some(message) = message else {
            continue;
        };
        return match rule.action.as_str() {
            "Ignore" => Verdict::Ignore,
            "FailIndex" => Verdict::FailIndex,
            "FailJob" => Verdict::FailJob(message),
            _ => Verdict::Count,
        };
    }
    Verdict::Count
}

/// The message of the first rule that the succeeded indexes meet.
pub fn success(policy: Option<&SuccessPolicy>, completions: i32, succeeded: &Indexes) -> Option<String> {
    policy
        .iter()
        .flat_map(|p| &p.rules)
        .enumerate()
        .find(|(_, rule)| {
            let wanted = rule.succeeded_indexes.as_ref().map(|t| Indexes::parse(t, completions));
            let (have, of) = match &wanted {
                Some(w) => (succeeded.count_common(w), w.len()),
                None => (succeeded.len(), i32::MAX),
            };
            // Neither a count of 0 nor an empty list ends a Job of which nothing has succeeded.
            succeeded.len() > 0 && of > 0 && have >= rule.succeeded_count.unwrap_or(of).min(of)
        })
        .map(|(i, _)| format!("Matched rules at index {i}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_first_matching_rule_decides() {
        let policy: PodFailurePolicy = serde_json::from_value(json!({"rules": [
            {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]},
            {"action": "FailJob", "onExitCodes": {"containerName": "c", "operator": "In", "values": [42]}}]}))
        .unwrap();
        let pod = |code: i32, condition: &str| -> SlimPod {
            serde_json::from_value(json!({"metadata": {"namespace": "d", "name": "p"}, "status": {
                "conditions": [{"type": condition, "status": "True"}],
                "containerStatuses": [{"name": "c", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                    "state": {"terminated": {"exitCode": code}}}]}}))
            .unwrap()
        };
        assert_eq!(judge(Some(&policy), &pod(1, "X")), Verdict::Count);
        assert_eq!(judge(Some(&policy), &pod(42, "DisruptionTarget")), Verdict::Ignore);
        assert_eq!(
            judge(Some(&policy), &pod(42, "X")),
            Verdict::FailJob(
                "Container c for pod d/p failed with exit code 42 matching FailJob rule at index 1".into()
            )
        );
    }

    #[test]
    fn success_by_indexes_or_count() {
        let policy: SuccessPolicy = serde_json::from_value(json!({"rules": [
            {"succeededIndexes": "0,2-3", "succeededCount": 2}, {"succeededIndexes": "9"}]}))
        .unwrap();
        let met = |t: &str| success(Some(&policy), 10, &Indexes::parse(t, 10));
        assert_eq!(met("0,1"), None);
        assert_eq!(met("0,3").as_deref(), Some("Matched rules at index 0"));
        assert_eq!(met("9").as_deref(), Some("Matched rules at index 1"));
        assert_eq!(success(None, 10, &Indexes::default()), None);
    }

    #[test]
    fn a_rule_that_requires_nothing_does_not_end_a_job_at_once() {
        for (rule, succeeded, is_met) in [
            (json!({"succeededCount": 0}), "", false),
            (json!({"succeededCount": 0}), "1", true),
            (json!({"succeededIndexes": ""}), "1", false),
            (json!({"succeededIndexes": "7"}), "1", false),
            (json!({"succeededIndexes": "1,7", "succeededCount": 2}), "1", true),
        ] {
            let policy = serde_json::from_value(json!({"rules": [rule]})).unwrap();
            assert_eq!(
                success(Some(&policy), 3, &Indexes::parse(succeeded, 3)).is_some(),
                is_met,
                "{rule}"
            );
        }
    }
}
