//! What administrators have set on a Node outlives its deletion. Certificates cannot be revoked, so a machine can always
//! register again, but not without its taints. A join by token deletes the record, and so does the node
//! approver once the machine's last certificate has expired.

use crate::core_object;
use crate::node::labels::is_kubelets;
use jiff::Timestamp;
use keelson_kinds::objects::Objects;
use keelson_kinds::require;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, items, set, text};
use keelson_machinery::well_known::{LAST_SEEN, LAST_SEEN_PRECISION_SECONDS, REMOVED_NAMESPACE, removed_node_record};
use serde_json::{Map, Value, json};
use std::sync::Arc;

const KEY: &str = "node";
/// Taints with these prefixes follow the node's conditions, or are set by an autoscaler that is about to delete it.
const AUTOMATIC_TAINTS: [&str; 6] = [
    "node.kubernetes.io/",
    "node.cloudprovider.kubernetes.io/",
    "node.cluster.x-k8s.io/",
    "karpenter.sh/",
    "ToBeDeletedByClusterAutoscaler",
    "DeletionCandidateOfClusterAutoscaler",
];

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
    let metadata = json!({"name": name, "annotations": {LAST_SEEN: keelson_machinery::time::format(Timestamp::now())}});
    let record = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata,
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

/// Keeps the record of a machine that requests a certificate, which it can do without a Node.
pub(super) async fn prolong(objects: &Arc<dyn Objects>, node: &str) -> Result<(), ApiError> {
    let Some(mut record) = read(objects, node).await? else {
        return Ok(());
    };
    let now = Timestamp::now();
    let last_seen = meta::annotation(&record, LAST_SEEN).and_then(|text| text.parse::<Timestamp>().ok());
    if last_seen.is_some_and(|time| now.as_second() - time.as_second() < LAST_SEEN_PRECISION_SECONDS) {
        return Ok(());
    }
    record["metadata"]["annotations"][LAST_SEEN] = keelson_machinery::time::format(now).into();
    let kind = require("", "v1", "configmaps")?;
    let name = removed_node_record(node);
    objects.update(kind, REMOVED_NAMESPACE, &name, record).await.map(drop)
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
