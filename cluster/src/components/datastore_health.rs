//! Reports a damaged datastore and failing snapshots as conditions of this control-plane node's Node.
//!
//! A node with a damaged datastore is not ready, so `keelson problems` reaches another node's API server, which learns
//! of the damage from these conditions. Many users may read Nodes, so the messages have no details.

use super::{Context, Master};
use crate::operations::backup;
use crate::state::data::store;
use k8s_openapi::api::core::v1::Node;
use keelson_client::{Api, Patch, PatchParams};
use keelson_kvstore::Kv;
use serde_json::json;
use std::convert::Infallible;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The type and message of each condition.
const CONDITIONS: [(&str, &str); 3] = [
    (
        "DatastoreRepaired",
        "The datastore has repaired damaged files; check the disk, and run `keelson status` on the node",
    ),
    (
        "DatastoreDamaged",
        "A file of the datastore is damaged; run `keelson status` on the node",
    ),
    (
        "DatastoreSnapshotFailed",
        "The last scheduled snapshot was not saved or not uploaded; run `keelson status` on the node",
    ),
];

/// Keeps the conditions current for as long as the datastore runs.
pub async fn publish(ctx: &Context, master: &Master, kv: Kv) -> Infallible {
    let nodes = Api::<Node>::all(master.admin.clone());
    let mut published = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let has_failed_snapshot = backup::has_failed(&ctx.layout, &ctx.state);
        let is_repaired = !kv.is_repairing() && !store::kept_by_repairs(&ctx.layout).is_empty();
        let present = [is_repaired, kv.damage().is_some(), has_failed_snapshot];
        if published != Some(present) {
            match update(&nodes, &ctx.state.node_name, present).await {
                Ok(()) => published = Some(present),
                Err(error) => tracing::debug!(%error, "report the datastore's conditions"),
            }
        }
    }
}

/// Adds the conditions that are `present`, and removes the others.
async fn update(nodes: &Api<Node>, name: &str, present: [bool; CONDITIONS.len()]) -> keelson_client::Result<()> {
    let stored = nodes
        .get(name)
        .await?
        .status
        .and_then(|status| status.conditions)
        .unwrap_or_default();
    let now = format!("{:.0}", jiff::Timestamp::now());
    let mut changes = Vec::new();
    for ((kind, message), is_present) in CONDITIONS.into_iter().zip(present) {
        let is_stored = stored.iter().any(|condition| condition.type_ == kind);
        if is_present && !is_stored {
            changes.push(
                json!({"type": kind, "status": "True", "reason": kind, "message": message, "lastTransitionTime": now}),
            );
        } else if is_stored && !is_present {
            changes.push(json!({"type": kind, "$patch": "delete"}));
        }
    }
    if !changes.is_empty() {
        let patch = Patch::Strategic(json!({"status": {"conditions": changes}}));
        nodes.patch_status(name, &PatchParams::default(), &patch).await?;
    }
    Ok(())
}
