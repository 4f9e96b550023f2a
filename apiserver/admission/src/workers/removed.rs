//! What administrators have set on a Node outlives its deletion. Certificates cannot be revoked, so a machine can always
//! register again, but not without its taints. A join by token deletes the record.

use crate::core_object;
use crate::node::labels::is_kubelets;
use keelson_kinds::objects::Objects;
use keelson_kinds::require;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, items, set, text};
use keelson_machinery::well_known::{REMOVED_NAMESPACE, removed_node_record};
use serde_json::{Map, Value, json};
use std::sync::Arc;

const KEY: &str = "node";
/// Taints with these prefixes follow the node's conditions, and come and go by themselves.
const AUTOMATIC_TAINTS: [&str; 2] = ["node.kubernetes.io/", "node.cloudprovider.kubernetes.io/"];

async fn read(objects: &Arc<dyn Objects>, node: &str) -> Result<Option<Value>, ApiError> {
    core_object(objects, "configmaps", REMOVED_NAMESPACE, &removed_node_record(node)).await
}

/// Records a Node that is being deleted. An administrator who drains and deletes one expects it back uncordoned.
pub(super) async fn record(objects: &Arc<dyn Objects>, node: &Value, by_itself: bool) -> Result<(), ApiError> {
    let is_automatic = |taint: &&Value| AUTOMATIC_TAINTS.iter().any(|p| text(&taint["key"]).starts_with(p));
    let taints = Vec::from_iter(items(&node["spec"]["taints"]).iter().filter(|t| !is_automatic(t)));
    let labels = entries(&node["metadata"]["labels"]).filter(|(key, _)| by_itself && !is_kubelets(key));
    let labels: Map<String, Value> = labels.map(|(key, value)| (key.clone(), value.clone())).collect();
    let is_cordoned = by_itself && node["spec"]["unschedulable"] == true;
    let earlier = read(objects, meta::name(node)).await?;
    if earlier.is_none() && taints.is_empty() && labels.is_empty() && !is_cordoned {
        return Ok(());
    }
    let kept = json!({"taints": taints, "labels": labels, "unschedulable": is_cordoned});
    let (kind, name) = (require("", "v1", "configmaps")?, removed_node_record(meta::name(node)));
    let record = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name},
        "data": {KEY: kept.to_string()}});
    let written = match earlier {
        Some(_) => objects.update(kind, REMOVED_NAMESPACE, &name, record).await,
        None => objects.create(kind, REMOVED_NAMESPACE, record).await,
    };
    match written {
        // An administrator may be deleting Nodes to make room in a full store.
        Err(error) if !by_itself => tracing::warn!(%error, name, "record the taints of a deleted Node"),
        written => drop(written?),
    }
    Ok(())
}

/// Gives a Node that registers again what was recorded.
pub(super) async fn restore(objects: &Arc<dyn Objects>, name: &str, node: &mut Value) -> Result<(), ApiError> {
    let Some(record) = read(objects, name).await? else {
        return Ok(());
    };
    let kept: Value = serde_json::from_str(text(&record["data"][KEY])).map_err(|error| {
        let record = removed_node_record(name);
        ApiError::internal(format!(
            "ConfigMap {REMOVED_NAMESPACE}/{record} is damaged, delete it: {error}"
        ))
    })?;
    let recorded = items(&kept["taints"]);
    let is_replaced = |own: &Value| {
        recorded
            .iter()
            .any(|t| t["key"] == own["key"] && t["effect"] == own["effect"])
    };
    let own = items(&node["spec"]["taints"]).iter().filter(|own| !is_replaced(own));
    let taints: Value = own.chain(recorded).cloned().collect();
    set(node, "spec", "taints", taints);
    if kept["unschedulable"] == true {
        set(node, "spec", "unschedulable", true.into());
    }
    for (key, value) in entries(&kept["labels"]) {
        meta::set_label(node, key, text(value));
    }
    Ok(())
}
