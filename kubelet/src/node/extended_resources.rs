//! Extended resources that an administrator or an operator writes into the Node's capacity.
use crate::Result;
use crate::agent::Agent;
use k8s_openapi::api::core::v1::Node;
use keelson_client::{Api, Patch, PatchParams};
use serde_json::json;
use std::collections::BTreeMap;

/// Makes the allocatable amount of each such resource equal to its capacity. The scheduler reads only the former.
pub async fn make_allocatable(agent: &Agent, node: &Node) -> Result<()> {
    let Some(status) = &node.status else { return Ok(()) };
    let none = BTreeMap::new();
    let capacity = status.capacity.as_ref().unwrap_or(&none);
    let allocatable = status.allocatable.as_ref().unwrap_or(&none);
    let changes: BTreeMap<_, _> = capacity
        .keys()
        .chain(allocatable.keys())
        .filter(|name| name.contains('/') && capacity.get(*name) != allocatable.get(*name))
        .filter(|name| !agent.devices.plugins.advertises(name))
        .map(|name| (name, capacity.get(name)))
        .collect();
    if !changes.is_empty() {
        let patch = Patch::Strategic(json!({"status": {"allocatable": changes}}));
        Api::<Node>::all(agent.client.clone())
            .patch_status(&agent.options.node_name, &PatchParams::default(), &patch)
            .await?;
    }
    Ok(())
}
