//! Shrinks the pod range of a node from the first release, which owns the whole pod network.
//!
//! A Node's `podCIDR` cannot change, so the object is replaced. A copy on disk allows an interrupted run to be
//! repeated.

use super::{down, up};
use crate::host::api::{self, NODES};
use crate::state::State;
use crate::state::layout::Layout;
use keelson_client::untyped;
use keelson_machinery::tree::{items, text};
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Result};
use serde_json::{Value, json};
use std::path::PathBuf;

fn saved_node(layout: &Layout) -> PathBuf {
    layout.data.join("converting-node.json")
}

/// Returns whether the cluster needs the conversion, or an interrupted one must be finished.
pub fn is_needed(layout: &Layout, state: &State) -> bool {
    (state.owns_pod_network() && state.node_cidrs != state.cluster.first_node_cidrs()) || saved_node(layout).exists()
}

fn replacement(old: &Value, state: &State) -> Value {
    let metadata = &old["metadata"];
    let spec = &old["spec"];
    // Controllers derive the others from the node's conditions.
    let taints: Vec<&Value> = items(&spec["taints"])
        .iter()
        .filter(|taint| !text(&taint["key"]).starts_with("node.kubernetes.io/"))
        .collect();
    json!({
        "metadata": {"name": state.node_name, "labels": metadata["labels"], "annotations": metadata["annotations"]},
        "spec": {
            "podCIDR": state.node_cidrs.first(), "podCIDRs": state.node_cidrs,
            "taints": taints, "unschedulable": spec["unschedulable"], "providerID": spec["providerID"],
        },
        "status": old["status"],
    })
}

/// Gives the node the pod ranges in `state`. The caller holds the commands' lock.
pub fn convert(layout: &Layout, state: &State) -> Result<()> {
    let file = saved_node(layout);
    let path = format!("{NODES}/{}", state.node_name);
    if !file.exists() {
        let old = api::block_on(async { untyped::get(&api::local_client(layout, state)?, &path).await })?;
        write_private(&file, old.to_string().as_bytes())?;
    }
    let old = std::fs::read(&file).context(|| format!("read {}", file.display()))?;
    let node = replacement(
        &serde_json::from_slice(&old).context(|| format!("parse {}", file.display()))?,
        state,
    );
    down::stop(layout, Some(state), down::Pace::Graceful)?;
    state.save(layout)?;
    up::resume(layout, state)?;
    api::block_on(async {
        let admin = api::local_client(layout, state)?;
        untyped::delete(&admin, &path).await?;
        match untyped::send(&admin, http::Method::POST, NODES, Some(&node)).await {
            // The kubelet has created the Node first.
            Err(error) if error.is_already_exists() => untyped::patch(&admin, &path, &node).await,
            created => created.map(drop).context(|| "create the Node"),
        }
    })?;
    // The kubelet registers with the new object.
    up::resume(layout, state)?;
    crate::state::data::delete::scratch(&file)?;
    Ok(())
}
