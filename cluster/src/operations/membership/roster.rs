//! The roster is the ConfigMap `kube-system/keelson-masters`. It has an entry for each control-plane node, under its
//! member id.
//!
//! An entry requests membership. A missing entry means nothing, so deleting the ConfigMap removes no member.
//!
//! Each entry has a proof, made with a key that only control-plane nodes have. An entry without one counts as missing.

use crate::state::control_plane::Entry;
use crate::state::pki::{Pki, keyring};
use k8s_openapi::api::core::v1::{ConfigMap, Node};
use keelson_client::{Api, Client, Patch, PatchParams};
use keelson_stdx::failure::{Context, Result};
use ring::hmac;
use serde_json::{Value, json};

pub const NAME: &str = "keelson-masters";
const ENTRIES_MAX: usize = 64;

pub fn api(client: &Client) -> Api<ConfigMap> {
    Api::namespaced(client.clone(), "kube-system")
}

fn key(member_id: u64) -> String {
    format!("{member_id:x}")
}

fn proof_key(keys: &Pki) -> Result<hmac::Key> {
    Ok(hmac::Key::new(
        hmac::HMAC_SHA256,
        keyring::derive(keys, "roster")?.as_ref(),
    ))
}

/// Returns the text that a proof covers. Other releases must compute the same.
fn proven_text(entry: &Entry) -> String {
    json!([
        entry.cluster_id,
        entry.member_id,
        entry.node,
        entry.node_uid,
        entry.peer,
        entry.api
    ])
    .to_string()
}

fn encode(keys: &Pki, entry: &Entry) -> Result<String> {
    let mut fields = json!(entry);
    fields["proof"] = hex::encode(hmac::sign(&proof_key(keys)?, proven_text(entry).as_bytes())).into();
    Ok(fields.to_string())
}

/// Returns the entries that control-plane nodes have written. A node replaces its own entry if that is damaged.
pub fn entries(keys: &Pki, roster: &ConfigMap) -> Result<Vec<Entry>> {
    let proof_key = proof_key(keys)?;
    let parse = |(name, text): (&String, &String)| {
        let fields: Value = serde_json::from_str(text).ok()?;
        let proof = hex::decode(fields["proof"].as_str()?).ok()?;
        let entry: Entry = serde_json::from_value(fields).ok()?;
        let is_proven = hmac::verify(&proof_key, proven_text(&entry).as_bytes(), &proof).is_ok();
        (is_proven && key(entry.member_id) == *name).then_some(entry)
    };
    Ok(roster
        .data
        .iter()
        .flatten()
        .filter_map(parse)
        .take(ENTRIES_MAX)
        .collect())
}

/// Returns the member ids of all entries, including those of earlier releases and forged ones.
pub fn listed_ids(roster: &ConfigMap) -> Vec<u64> {
    let names = roster.data.iter().flatten().map(|(name, _)| name);
    let ids = names.filter_map(|name| u64::from_str_radix(name, 16).ok().filter(|id| key(*id) == *name));
    ids.take(ENTRIES_MAX).collect()
}

/// Reads the current entries.
pub async fn read(client: &Client, keys: &Pki) -> Result<Vec<Entry>> {
    let roster = api(client).get_opt(NAME).await.context(|| "read the list of masters")?;
    roster.map_or(Ok(Vec::new()), |roster| entries(keys, &roster))
}

/// Creates the ConfigMap, which makes a single control-plane node open its peer port.
pub async fn create(client: &Client) -> Result<()> {
    crate::operations::objects::create(api(client), json!({"metadata": {"name": NAME}})).await
}

/// Writes one entry.
pub async fn set(client: &Client, keys: &Pki, entry: &Entry) -> Result<()> {
    write(client, entry.member_id, Some(encode(keys, entry)?)).await
}

/// Removes one entry.
pub async fn remove(client: &Client, member_id: u64) -> Result<()> {
    write(client, member_id, None).await
}

async fn write(client: &Client, member_id: u64, text: Option<String>) -> Result<()> {
    create(client).await?;
    let patch = Patch::Merge(json!({"data": {key(member_id): text}}));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_of_an_entry_is_covered_by_its_proof() {
        let (_directory, layout) = crate::state::pki::tests::master();
        let keys = Pki::of(&layout);
        let fields = json!({
            "clusterId": 1, "memberId": 2, "node": "a", "nodeUid": "u", "peer": "192.0.2.1:1", "api": "192.0.2.1:2",
        });
        let entry: Entry = serde_json::from_value(fields).unwrap();
        let read = |fields: &Value| {
            let data = [(key(fields["memberId"].as_u64().unwrap()), fields.to_string())];
            let roster = ConfigMap {
                data: Some(data.into()),
                ..ConfigMap::default()
            };
            entries(&keys, &roster).unwrap()
        };
        let written: Value = encode(&keys, &entry).unwrap().parse().unwrap();
        assert_eq!(read(&written), [entry]);
        for (name, value) in written.as_object().unwrap() {
            let mut forged = written.clone();
            forged[name] = if value.is_number() {
                json!(3)
            } else {
                json!("192.0.2.9:9")
            };
            assert_eq!(read(&forged), [], "{name}");
        }
    }
}
