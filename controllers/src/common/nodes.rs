//! What several controllers read from a Node.
use k8s_openapi::api::core::v1::Node;

/// Whether its condition `Ready` is true.
pub fn is_ready(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|s| s.conditions.iter().flatten());
    conditions.any(|c| c.type_ == "Ready" && c.status == "True")
}
