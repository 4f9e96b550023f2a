//! The admission rules that do not depend on other pods.
use super::Refusal;
use crate::eviction::Pressure;
use crate::pod::resources::is_critical;
use crate::pod::security::app_armor_profile;
use crate::pod::{PodExt, is_static};
use k8s_openapi::api::core::v1::{Node, Pod, Taint};
use keelson_pods::affinity::NodeAffinity;
use keelson_pods::{Qos, taints};

/// Under memory pressure alone, only BestEffort pods are refused. Critical pods never are.
pub fn pressure(pod: &Pod, pressures: &[Pressure]) -> Result<(), Refusal> {
    let admitted = match pressures {
        [] => true,
        [Pressure::Memory] => {
            let taint = Taint {
                key: "node.kubernetes.io/memory-pressure".into(),
                effect: "NoSchedule".into(),
                ..Default::default()
            };
            Qos::of(pod) != Qos::BestEffort || taints::pod_tolerates(pod, &taint)
        }
        _ => false,
    };
    if admitted || is_critical(pod) {
        return Ok(());
    }
    let names: Vec<_> = pressures.iter().map(|pressure| pressure.condition()).collect();
    Err(Refusal::new(
        "Evicted",
        format!("The node had condition: [{}]. ", names.join(" ")),
    ))
}

pub fn operating_system(pod: &Pod) -> Result<(), Refusal> {
    let label = pod
        .metadata
        .labels
        .as_ref()
        .and_then(|labels| labels.get("kubernetes.io/os"));
    if label.is_some_and(|os| os != "linux") {
        let message = "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label";
        return Err(Refusal::new("PodOSSelectorNodeLabelDoesNotMatch", message));
    }
    if pod.spec().os.as_ref().is_some_and(|os| os.name != "linux") {
        return Err(Refusal::new(
            "PodOSNotSupported",
            "Failed to admit pod as the OS field doesn't match node OS",
        ));
    }
    Ok(())
}

/// A runtime ignores the default profile on a kernel without AppArmor, and the pod would run unconfined.
pub fn app_armor(pod: &Pod, enabled: impl FnOnce() -> bool) -> Result<(), Refusal> {
    let of_pod = pod.security_context().and_then(|s| s.app_armor_profile.as_ref());
    let mut profiles = pod
        .containers()
        .filter_map(|c| app_armor_profile(pod, c))
        .chain(of_pod.cloned());
    if profiles.any(|profile| profile.type_ != "Unconfined") && !enabled() {
        return Err(Refusal::new(
            "AppArmor",
            "Cannot enforce AppArmor: AppArmor is not enabled on the host",
        ));
    }
    Ok(())
}

/// The node selector, node affinity and NoExecute taints.
pub fn placement(pod: &Pod, node: &Node) -> Result<(), Refusal> {
    if !NodeAffinity::of(pod).allows(node) {
        return Err(Refusal::predicate(
            "NodeAffinity",
            "node(s) didn't match Pod's node affinity/selector",
        ));
    }
    if !is_static(pod) && !taints::may_stay(pod, node) {
        return Err(Refusal::predicate(
            "TaintToleration",
            "node(s) had taints that the pod didn't tolerate",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::typed_pod;
    use serde_json::json;

    #[test]
    fn pods_admitted_under_pressure() {
        for (spec, memory, disk) in [
            (json!({}), false, false),
            (json!({"tolerations": [{"operator": "Exists"}]}), true, false),
            (json!({"resources": {"requests": {"cpu": "1"}}}), true, false),
            (json!({"priority": 2_000_000_000}), true, true),
        ] {
            let admitted = |under| pressure(&typed_pod("p", spec.clone()), &[under]).is_ok();
            assert_eq!(
                (admitted(Pressure::Memory), admitted(Pressure::Disk)),
                (memory, disk),
                "{spec}"
            );
        }
    }

    #[test]
    fn a_profile_needs_app_armor() {
        for (kind, enabled, admitted) in [
            ("RuntimeDefault", false, false),
            ("RuntimeDefault", true, true),
            ("Unconfined", false, true),
        ] {
            let pod = typed_pod("p", json!({"securityContext": {"appArmorProfile": {"type": kind}}}));
            assert_eq!(app_armor(&pod, || enabled).is_ok(), admitted, "{kind}");
        }
    }
}
