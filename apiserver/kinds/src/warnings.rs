//! What several kinds warn of: node labels of earlier versions, and parts of bytes
//! (upstream: pkg/api/node, pkg/api/persistentvolumeclaim).
use super::field::Field;
use super::{names, resource_names};

const DEPRECATED_NODE_LABELS: [(&str, &str); 8] = [
    (
        "beta.kubernetes.io/arch",
        "deprecated since v1.14; use \"kubernetes.io/arch\" instead",
    ),
    (
        "beta.kubernetes.io/os",
        "deprecated since v1.14; use \"kubernetes.io/os\" instead",
    ),
    (
        "failure-domain.beta.kubernetes.io/region",
        "deprecated since v1.17; use \"topology.kubernetes.io/region\" instead",
    ),
    (
        "failure-domain.beta.kubernetes.io/zone",
        "deprecated since v1.17; use \"topology.kubernetes.io/zone\" instead",
    ),
    (
        "beta.kubernetes.io/instance-type",
        "deprecated since v1.17; use \"node.kubernetes.io/instance-type\" instead",
    ),
    ("app.kubernetes.io/created-by", "deprecated since v1.9"),
    (
        "scheduler.alpha.kubernetes.io/preferAvoidPods",
        "deprecated since v1.22; use Taints and Tolerations instead",
    ),
    (
        "node-role.kubernetes.io/master",
        "use \"node-role.kubernetes.io/control-plane\" instead",
    ),
];

pub fn of_node_label(key: &str) -> Option<&'static str> {
    let known = DEPRECATED_NODE_LABELS.iter().find(|(label, _)| *label == key);
    known.map(|(_, why)| *why)
}

/// A field whose value is the key of a node's label.
pub fn node_label_key(key: &Field, found: &mut Vec<String>) {
    if let Some(why) = of_node_label(key.text()) {
        found.push(format!("{key}: {} is {why}", key.text()));
    }
}

pub fn node_selector_term(term: &Field, check_values: bool, found: &mut Vec<String>) {
    for r in term.at("matchExpressions").items() {
        node_label_key(&r.at("key"), found);
        for value in r.at("values").items().filter(|_| check_values) {
            for why in names::label_value(value.text()) {
                found.push(format!("{value}: {} is invalid, {why}", value.text()));
            }
        }
    }
}

/// Memory and storage are counted in whole bytes.
pub fn fractions(list: &Field, resources: &[&str], found: &mut Vec<String>) {
    for name in resources {
        let amount = list.key(name);
        if !resource_names::is_whole(amount.quantity()) {
            let text = amount.quantity_text();
            found.push(format!(
                "{amount}: fractional byte value {text:?} is invalid, must be an integer"
            ));
        }
    }
}

pub fn of_claim_spec(spec: &Field, found: &mut Vec<String>) {
    let resources = spec.at("resources");
    for list in ["requests", "limits"] {
        fractions(&resources.at(list), &["storage"], found);
    }
}
