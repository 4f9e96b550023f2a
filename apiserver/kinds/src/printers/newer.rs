//! The rows that have changed since Kubernetes 1.35.
use super::{Row, cluster, name, network};
use jiff::Timestamp;
use keelson_machinery::tree::{items, text};
use serde_json::Value;

const KERNEL_VERSION_COLUMN: usize = 8;

fn add_remark(row: &mut Row, column: usize, remark: &str) {
    if let Some(Value::String(cell)) = row.cells.get_mut(column) {
        cell.extend([" (", remark, ")"]);
    }
}

pub(super) fn node(node: &Value, now: Timestamp) -> Row {
    let mut row = cluster::node(node, now);
    let architecture = text(&node["status"]["nodeInfo"]["architecture"]);
    if !architecture.is_empty() {
        add_remark(&mut row, KERNEL_VERSION_COLUMN, architecture);
    }
    row
}

pub(super) fn ingress_class(class: &Value, now: Timestamp) -> Row {
    let mut row = network::ingress_class(class, now);
    if class["metadata"]["annotations"]["ingressclass.kubernetes.io/is-default-class"] == "true" {
        add_remark(&mut row, 0, "default");
    }
    row
}

pub(super) fn definition(definition: &Value, _now: Timestamp) -> Row {
    let spec = &definition["spec"];
    let label = |version: &Value| {
        [
            text(&version["name"]),
            if version["storage"] == true { "(storage)" } else { "" },
        ]
        .concat()
    };
    let mut versions: Vec<String> = items(&spec["versions"])
        .iter()
        .filter(|version| version["served"] == true)
        .map(label)
        .collect();
    versions.sort();
    let short_names: Vec<&str> = items(&spec["names"]["shortNames"]).iter().map(text).collect();
    let is_established = items(&definition["status"]["conditions"])
        .iter()
        .any(|condition| condition["type"] == "Established" && condition["status"] == "True");
    Row::of(vec![
        name(definition),
        spec["scope"].clone(),
        versions.join(",").into(),
        definition["metadata"]["creationTimestamp"].clone(),
        spec["group"].clone(),
        spec["names"]["kind"].clone(),
        short_names.join(",").into(),
        is_established.into(),
    ])
}
