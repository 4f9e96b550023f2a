//! The kinds of the group as OpenAPI describes them.

use super::{GROUP, RESOURCES};
use keelson_api_common::computed::Resource;
use keelson_kinds::crd::CustomKind;
use serde_json::{Value, json};

/// Returns the kinds of one version of the group.
pub fn described_kinds(version: &str) -> Vec<CustomKind> {
    let describe = |resource: &Resource| CustomKind {
        group: GROUP.into(),
        version: version.into(),
        plural: resource.plural.into(),
        singular: resource.kind.to_lowercase(),
        kind: resource.kind.into(),
        list_kind: format!("{}List", resource.kind),
        namespaced: resource.namespaced,
        schema: schema(resource),
        is_read_only: true,
        ..CustomKind::default()
    };
    RESOURCES.iter().map(describe).collect()
}

fn schema(resource: &Resource) -> Value {
    let usage = json!({
        "description": "Quantities by resource: `cpu` is the average over the window, and `memory` is the working set.",
        "type": "object",
        "additionalProperties": {"type": "string"},
    });
    let (subject, field, figures) = if resource.namespaced {
        let container = json!({
            "type": "object",
            "required": ["name", "usage"],
            "properties": {"name": {"description": "The name of the container.", "type": "string"}, "usage": usage},
        });
        let containers = json!({
            "description": "The usage of each container of the pod.",
            "type": "array",
            "items": container,
            "x-kubernetes-list-type": "atomic",
        });
        ("pod", "containers", containers)
    } else {
        ("node", "usage", usage)
    };
    json!({
        "description": format!("{} is the CPU and memory usage of one {subject}.", resource.kind),
        "type": "object",
        "required": ["timestamp", "window", field],
        "properties": {
            "timestamp": {"description": "The end of the measurement.", "type": "string", "format": "date-time"},
            "window": {"description": "The length of the measurement, such as `10.5s`.", "type": "string"},
            field: figures,
        },
    })
}
