//! Extended resources that an administrator or an operator writes into the Node's capacity.
use crate::Result;
use crate::agent::Agent;
use k8s_openapi::api::core::v1::Node;
use keelson_client::{Api, Patch, PatchParams};
use keelson_upstream::KubernetesVersion;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// Makes the allocatable amount of each such resource equal to its capacity. The scheduler reads only the former.
///
/// `mirrored` has the names that were in the capacity at the last successful call.
pub async fn make_allocatable(agent: &Agent, node: &Node, mirrored: &mut BTreeSet<String>) -> Result<()> {
    let Some(status) = &node.status else { return Ok(()) };
    let none = BTreeMap::new();
    let capacity = status.capacity.as_ref().unwrap_or(&none);
    let allocatable = status.allocatable.as_ref().unwrap_or(&none);
    // Under Keelson 0.2 it was enough to write the allocatable amount, and an upgrade of the binary must not undo that.
    let removes_others = agent.options.features.version() > KubernetesVersion::V1_35;
    let changes: BTreeMap<_, _> = capacity
        .keys()
        .chain(
            allocatable
                .keys()
                .filter(|name| removes_others || mirrored.contains(*name)),
        )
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
    *mirrored = capacity.keys().cloned().collect();
    Ok(())
}
