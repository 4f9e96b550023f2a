//! Taints and tolerations.
use k8s_openapi::api::core::v1::{Node, Pod, Taint, Toleration};

/// The node's taints.
pub fn taints(node: &Node) -> &[Taint] {
    node.spec.as_ref().and_then(|s| s.taints.as_deref()).unwrap_or_default()
}

/// Whether the toleration covers the taint. An empty effect covers all effects; an empty key with `Exists`, all keys.
pub fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    fn text(field: &Option<String>) -> &str {
        field.as_deref().unwrap_or_default()
    }
    let (key, effect) = (text(&toleration.key), text(&toleration.effect));
    (effect.is_empty() || effect == taint.effect)
        && match text(&toleration.operator) {
            "Exists" => key.is_empty() || key == taint.key,
            "" | "Equal" => key == taint.key && text(&toleration.value) == text(&taint.value),
            _ => false,
        }
}

/// Whether one of the pod's tolerations covers the taint.
pub fn pod_tolerates(pod: &Pod, taint: &Taint) -> bool {
    let mut tolerations = pod.spec.iter().flat_map(|s| s.tolerations.iter().flatten());
    tolerations.any(|t| tolerates(t, taint))
}

/// Whether the node's taints let the pod be scheduled there.
pub fn may_schedule(pod: &Pod, node: &Node) -> bool {
    let repels = |taint: &&Taint| matches!(taint.effect.as_str(), "NoSchedule" | "NoExecute");
    taints(node).iter().filter(repels).all(|t| pod_tolerates(pod, t))
}

/// Whether the node's taints let the pod keep running there.
pub fn may_stay(pod: &Pod, node: &Node) -> bool {
    taints(node)
        .iter()
        .all(|t| t.effect != "NoExecute" || pod_tolerates(pod, t))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn who_may_come_and_stay() {
        for (effect, toleration, expected) in [
            ("PreferNoSchedule", json!({}), (true, true)),
            ("NoSchedule", json!({}), (false, true)),
            ("NoExecute", json!({}), (false, false)),
            ("NoExecute", json!({"operator": "Exists"}), (true, true)),
            ("NoExecute", json!({"operator": "Exists", "key": "x"}), (false, false)),
            (
                "NoExecute",
                json!({"operator": "Exists", "effect": "NoSchedule"}),
                (false, false),
            ),
            ("NoExecute", json!({"key": "k", "value": "v"}), (true, true)),
            ("NoExecute", json!({"key": "k", "value": "x"}), (false, false)),
        ] {
            let node = from_value(json!({"spec": {"taints": [{"key": "k", "value": "v", "effect": effect}]}})).unwrap();
            let pod = from_value(json!({"spec": {"tolerations": [toleration]}})).unwrap();
            assert_eq!(
                (may_schedule(&pod, &node), may_stay(&pod, &node)),
                expected,
                "{effect} {toleration}"
            );
        }
    }
}
