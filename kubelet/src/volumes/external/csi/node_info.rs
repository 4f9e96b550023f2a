//! Shows a driver in the API: an entry in the CSINode, and its id and topology on the Node.
use crate::agent::Agent;
use crate::volumes::external::api::{self, STORAGE};
use crate::{Error, Result};
use keelson_machinery::tree::{items, text};
use keelson_proto_node::csi::NodeInfo;
use serde_json::{Map, Value, json};

const NODE_IDS: &str = "csi.volume.kubernetes.io/nodeid";

fn path(agent: &Agent) -> String {
    format!("{STORAGE}/csinodes/{}", agent.options.node_name)
}

/// Returns the CSINode, after creating it or handing it to the Node with this uid if necessary.
pub async fn csi_node(agent: &Agent, node_uid: &str) -> Result<Value> {
    let name = &agent.options.node_name;
    let meta =
        json!({"name": name, "ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": name, "uid": node_uid}]});
    let found = api::get_or_null(agent, &path(agent)).await?;
    if found.is_null() {
        let new =
            json!({"apiVersion": "storage.k8s.io/v1", "kind": "CSINode", "metadata": meta, "spec": {"drivers": []}});
        let body = Some(new.to_string().into_bytes());
        return Ok(agent
            .client
            .json(http::Method::POST, &format!("{STORAGE}/csinodes"), body)
            .await?);
    }
    if found["metadata"]["ownerReferences"][0]["uid"] == node_uid {
        return Ok(found);
    }
    // The entries are those of an earlier Node. The drivers that run here add theirs again.
    let patch = json!({"metadata": meta, "spec": {"drivers": []}});
    Ok(api::patch(agent, &path(agent), patch).await?)
}

/// Adds, updates or (without `info`) removes the driver `name`. Topology labels stay: volumes still select by them.
pub async fn write(agent: &Agent, name: &str, info: Option<&NodeInfo>) -> Result<()> {
    let node = api::get(agent, &api::node_path(agent)).await?;
    if let Some(patch) = node_patch(&node["metadata"], name, info).map_err(Error::Config)? {
        api::patch(agent, &api::node_path(agent), patch).await?;
    }
    let found = csi_node(agent, text(&node["metadata"]["uid"])).await?;
    let (old, mut drivers): (Vec<_>, Vec<_>) = items(&found["spec"]["drivers"]).iter().partition(|d| d["name"] == name);
    let (old, new) = (old.first().copied(), info.map(|info| entry(name, info)));
    // Only the limit of an entry may change. For another id or topology the entry is removed first.
    let kept = old
        .zip(new.as_ref())
        .filter(|(a, b)| a["nodeID"] == b["nodeID"] && items(&a["topologyKeys"]) == items(&b["topologyKeys"]));
    if old.is_some() && kept.is_none() {
        api::patch(agent, &path(agent), json!({"spec": {"drivers": drivers}})).await?;
    }
    if new.is_some() && kept.is_none_or(|(a, b)| a["allocatable"] != b["allocatable"]) {
        drivers.extend(&new);
        api::patch(agent, &path(agent), json!({"spec": {"drivers": drivers}})).await?;
    }
    Ok(())
}

fn entry(name: &str, info: &NodeInfo) -> Value {
    let keys: Vec<_> = info
        .accessible_topology
        .iter()
        .flat_map(|t| t.segments.keys())
        .collect();
    let mut entry = json!({"name": name, "nodeID": info.node_id, "topologyKeys": keys});
    if info.max_volumes_per_node > 0 {
        entry["allocatable"] = json!({"count": info.max_volumes_per_node.min(i32::MAX.into())});
    }
    entry
}

fn node_patch(meta: &Value, name: &str, info: Option<&NodeInfo>) -> Result<Option<Value>, String> {
    let mut labels = Map::new();
    for (key, value) in info
        .iter()
        .flat_map(|i| &i.accessible_topology)
        .flat_map(|t| &t.segments)
    {
        match meta["labels"][key].as_str() {
            None => labels.extend([(key.clone(), json!(value))]),
            Some(old) if old == value => {}
            Some(old) => {
                return Err(format!(
                    "detected topology value collision: driver reported {key:?}:{value:?} \
                     but existing label is {key:?}:{old:?}"
                ));
            }
        }
    }
    // The annotation is the kubelet's own, so one that does not parse is replaced.
    let mut ids = api::strings(&text(&meta["annotations"][NODE_IDS]).parse().unwrap_or_default());
    let id = info.map(|i| i.node_id.clone());
    if ids.remove(name) == id && labels.is_empty() {
        return Ok(None);
    }
    ids.extend(id.map(|id| (name.to_owned(), id)));
    let ids = (!ids.is_empty()).then(|| json!(ids).to_string());
    Ok(Some(
        json!({"metadata": {"labels": labels, "annotations": {NODE_IDS: ids}}}),
    ))
}
