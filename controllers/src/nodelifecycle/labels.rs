//! The beta labels of a node's system and architecture, by which older manifests still select nodes. Pure.
use k8s_openapi::api::core::v1::Node;
use keelson_client::ObjectExt;
use std::collections::BTreeMap;

/// Each stable label, and the one that follows it.
const PAIRS: [(&str, &str); 2] = [
    ("kubernetes.io/os", "beta.kubernetes.io/os"),
    ("kubernetes.io/arch", "beta.kubernetes.io/arch"),
];

/// The beta labels that are missing or differ, with the values that they should have.
pub fn outdated(node: &Node) -> BTreeMap<&'static str, &str> {
    let wanted = PAIRS
        .into_iter()
        .filter_map(|(stable, beta)| Some((beta, node.label(stable)?)));
    wanted
        .filter(|(beta, value)| node.label(beta) != Some(*value))
        .collect()
}
