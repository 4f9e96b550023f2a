//! The roster is the ConfigMap `kube-system/keelson-masters`. It has an entry for each control-plane node, under its
//! member id.
//!
//! An entry requests membership. A missing entry means nothing, so deleting the ConfigMap removes no member.

use crate::state::control_plane::Entry;
use k8s_openapi::api::core::v1::{ConfigMap, Node};
use keelson_client::{Api, Client, Patch, PatchParams};
use keelson_stdx::failure::{Context, Result};
use serde_json::json;

pub const NAME: &str = "keelson-masters";
const ENTRIES_MAX: usize = 64;

pub fn api(client: &Client) -> Api<ConfigMap> {
    Api::namespaced(client.clone(), "kube-system")
}

fn key(member_id: u64) -> String {
    format!("{member_id:x}")
}

/// Returns the entries that can be parsed. A node replaces its own entry if that is damaged.
pub fn entries(roster: &ConfigMap) -> Vec<Entry> {
    let parse = |(k, text): (&String, &String)| {
        serde_json::from_str(text)
            .ok()
            .filter(|e: &Entry| key(e.member_id) == *k)
    };
    roster
        .data
        .iter()
        .flatten()
        .filter_map(parse)
        .take(ENTRIES_MAX)
        .collect()
}

/// Reads the current entries.
pub async fn read(client: &Client) -> Result<Vec<Entry>> {
    let roster = api(client).get_opt(NAME).await.context(|| "read the list of masters")?;
    Ok(roster.as_ref().map(entries).unwrap_or_default())
}

/// Creates the ConfigMap, which makes a single control-plane node open its peer port.
pub async fn create(client: &Client) -> Result<()> {
    crate::operations::objects::create(api(client), json!({"metadata": {"name": NAME}})).await
}

/// Writes or removes one entry.
pub async fn set(client: &Client, member_id: u64, entry: Option<&Entry>) -> Result<()> {
    create(client).await?;
    let patch = Patch::Merge(json!({"data": {key(member_id): entry.map(|e| json!(e).to_string())}}));
    let patched = api(client).patch(NAME, &PatchParams::default(), &patch).await;
    patched.map(drop).context(|| "write the list of masters")
}

/// Labels a Node, if it exists, so that `kubectl get nodes` shows it as a control-plane node.
pub async fn label_node(client: &Client, name: &str, cluster: &crate::state::ClusterSettings) -> Result<()> {
    let value = cluster.options.role_label_value.as_deref().unwrap_or_default();
    let patch = Patch::Merge(json!({"metadata": {"labels": {super::LABEL: value}}}));
    match Api::<Node>::all(client.clone())
        .patch(name, &PatchParams::default(), &patch)
        .await
    {
        Err(e) if e.is_not_found() => Ok(()),
        patched => patched.map(drop).context(|| format!("label Node {name:?}")),
    }
}

/// Returns the UID of a Node, if it exists.
pub async fn node_uid(client: &Client, name: &str) -> Result<Option<String>> {
    let node = Api::<Node>::all(client.clone()).get_opt(name).await;
    Ok(node
        .context(|| format!("read Node {name:?}"))?
        .and_then(|n| n.metadata.uid))
}
