//! Labels that a kubelet may give its own Node (upstream: k8s.io/kubelet/pkg/apis/well_known_labels.go): none by which it
//! could draw pods to itself that are meant for other nodes.
use keelson_machinery::tree::entries;
use serde_json::Value;
use std::collections::BTreeSet;

const KUBELET_LABELS: [&str; 11] = [
    "kubernetes.io/hostname",
    "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "failure-domain.beta.kubernetes.io/region",
    "beta.kubernetes.io/instance-type",
    "node.kubernetes.io/instance-type",
    "kubernetes.io/os",
    "kubernetes.io/arch",
    "beta.kubernetes.io/os",
    "beta.kubernetes.io/arch",
];
/// Prefixes, and what ends with a dot and them, that are the kubelet's.
const KUBELET_PREFIXES: [&str; 2] = ["kubelet.kubernetes.io", "node.kubernetes.io"];
/// Prefixes that are the cluster's.
const CLUSTER_PREFIXES: [&str; 2] = ["kubernetes.io", "k8s.io"];
/// For administrators: no node gives such a label to itself.
const RESTRICTED_PREFIX: [&str; 1] = ["node-restriction.kubernetes.io"];

/// Those labels that differ and are not the kubelet's to change, as a list; `None` when there are none.
pub fn forbidden(new: &Value, old: &Value) -> Option<String> {
    let differs = |a: &Value, b: &Value| -> Vec<String> {
        let changed = entries(a).filter(|(key, value)| b.get(key.as_str()) != Some(*value));
        changed.map(|(key, _)| key.clone()).collect()
    };
    let changed: BTreeSet<String> = differs(new, old).into_iter().chain(differs(old, new)).collect();
    let refused: Vec<String> = changed.into_iter().filter(|key| !is_kubelets(key)).collect();
    (!refused.is_empty()).then(|| refused.join(", "))
}

/// Whether a node may set the label itself.
pub fn is_kubelets(label: &str) -> bool {
    let prefix = label.split_once('/').map_or("", |(prefix, _)| prefix);
    let within = |known: &[&str]| {
        known.iter().any(|k| {
            prefix
                .strip_suffix(k)
                .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        })
    };
    if within(&RESTRICTED_PREFIX) {
        return false;
    }
    !within(&CLUSTER_PREFIXES) || KUBELET_LABELS.contains(&label) || within(&KUBELET_PREFIXES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_node_cannot_promote_itself() {
        let with = |key: &str| forbidden(&json!({key: "x"}), &Value::Null);
        for allowed in [
            "kubernetes.io/hostname",
            "node.kubernetes.io/pool",
            "gpu.node.kubernetes.io/model",
            "example.com/disk",
            "disk",
        ] {
            assert_eq!(with(allowed), None, "{allowed}");
        }
        for refused in [
            "node-role.kubernetes.io/control-plane",
            "node-restriction.kubernetes.io/secure",
            "a.node-restriction.kubernetes.io/secure",
            "x.k8s.io/y",
        ] {
            assert_eq!(with(refused).as_deref(), Some(refused));
        }
        // What is there stays, and may not be taken away.
        let labels = json!({"node-role.kubernetes.io/x": ""});
        assert_eq!(forbidden(&labels, &labels), None);
        assert_eq!(
            forbidden(&json!({}), &labels).as_deref(),
            Some("node-role.kubernetes.io/x")
        );
    }
}
