//! Quality-of-service classes.
use crate::view::{List, PodView, Requirements};
use keelson_machinery::quantity::Quantity;
use keelson_upstream::{Features, Gate};

/// A pod's quality-of-service class. Only CPU and memory decide it, and an amount of zero counts as absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Qos {
    /// Everything has both limits, and requests equal to them.
    Guaranteed,
    /// Neither of the other two.
    Burstable,
    /// Nothing has a request or a limit.
    BestEffort,
}

impl Qos {
    /// The name in `status.qosClass`.
    pub fn as_str(self) -> &'static str {
        match self {
            Qos::Guaranteed => "Guaranteed",
            Qos::Burstable => "Burstable",
            Qos::BestEffort => "BestEffort",
        }
    }

    /// The class in the pod's status, which never changes, or else the one that follows from its spec.
    pub fn of(pod: &impl PodView) -> Qos {
        match pod.recorded_qos() {
            Some("Guaranteed") => Qos::Guaranteed,
            Some("Burstable") => Qos::Burstable,
            Some("BestEffort") => Qos::BestEffort,
            _ => Qos::from_spec(pod),
        }
    }

    /// The class that follows from the spec: from the pod-level resources if present, or else from all containers.
    pub fn from_spec(pod: &impl PodView) -> Qos {
        if let Some(resources) = pod.pod_level() {
            return classify(resources);
        }
        Qos::from_containers(pod)
    }

    /// Returns the class that a server with these features gives to a new pod.
    pub fn for_new_pod(pod: &impl PodView, features: &Features) -> Qos {
        let is_empty = |resources: Requirements| {
            resources
                .requests
                .amounts()
                .chain(resources.limits.amounts())
                .next()
                .is_none()
        };
        if features.has(Gate::PodLevelResourcesFixKubeletQOSClass) && pod.pod_level().is_some_and(is_empty) {
            return Qos::from_containers(pod);
        }
        Qos::from_spec(pod)
    }

    fn from_containers(pod: &impl PodView) -> Qos {
        let classes = pod.containers().map(|c| classify(c.resources));
        classes
            .reduce(|a, b| if a == b { a } else { Qos::Burstable })
            .unwrap_or(Qos::BestEffort)
    }
}

fn classify(resources: Requirements) -> Qos {
    match (cpu_and_memory(resources.requests), cpu_and_memory(resources.limits)) {
        ((None, None), (None, None)) => Qos::BestEffort,
        (requests, limits @ (Some(_), Some(_))) if requests == limits => Qos::Guaranteed,
        _ => Qos::Burstable,
    }
}

fn cpu_and_memory(list: List) -> (Option<Quantity>, Option<Quantity>) {
    let (mut cpu, mut memory) = (None, None);
    for (name, (quantity, _)) in list.amounts().filter(|(_, amount)| amount.0 > Quantity::ZERO) {
        match name {
            "cpu" => cpu = Some(quantity),
            "memory" => memory = Some(quantity),
            _ => {}
        }
    }
    (cpu, memory)
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;

    #[test]
    fn classes() {
        let both = json!({"cpu": "1", "memory": "1Gi"});
        let equal = json!({"requests": {"cpu": "1000m", "memory": "1024Mi"}, "limits": both});
        let zero = json!({"requests": {"cpu": "0", "memory": "1Gi"}, "limits": both});
        let cpu_only = json!({"requests": {"cpu": "1"}, "limits": {"cpu": "1"}});
        let other = json!({"requests": {"cpu": "0", "ephemeral-storage": "1Gi"}});
        for (spec, expected) in [
            (json!({"containers": [{}, {"resources": other}]}), Qos::BestEffort),
            (json!({"containers": [{"resources": equal}]}), Qos::Guaranteed),
            (json!({"containers": [{"resources": zero}]}), Qos::Burstable),
            (json!({"containers": [{"resources": cpu_only}]}), Qos::Burstable),
            (
                json!({"containers": [{"resources": equal}], "initContainers": [{}]}),
                Qos::Burstable,
            ),
            (json!({"containers": [{}], "resources": equal}), Qos::Guaranteed),
        ] {
            let tree = json!({"spec": spec});
            let typed: Pod = serde_json::from_value(tree.clone()).unwrap();
            assert_eq!((Qos::of(&tree), Qos::of(&typed)), (expected, expected), "{spec}");
        }
        let recorded = json!({"status": {"qosClass": "Burstable"}});
        assert_eq!(
            (Qos::of(&recorded), Qos::from_spec(&recorded)),
            (Qos::Burstable, Qos::BestEffort)
        );
    }
}
