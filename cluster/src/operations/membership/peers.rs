//! Queries other control-plane nodes on their peer ports for the cluster that they belong to. That needs no quorum.

use crate::state::control_plane::Entry;
use crate::state::pki::Pki;
use http_body_util::{BodyExt, Limited};
use keelson_client::Client;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::Deserialize;
use std::time::Duration;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// What another control-plane node reports about its datastore.
pub struct PeerStatus {
    pub cluster_id: u64,
    pub voters: Vec<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Member {
    id: u64,
    #[serde(default)]
    is_learner: bool,
}

/// Returns the id for a cluster that is recovered from `old`. It is slightly higher, so two ids show which cluster is
/// later.
pub fn next_cluster_id(old: u64) -> u64 {
    old.wrapping_add(rand::random_range(1..1 << 20))
}

/// Returns whether `other` came from `own` through one or more recoveries.
pub fn supersedes(other: u64, own: u64) -> bool {
    (1..1 << 40).contains(&other.wrapping_sub(own))
}

async fn query(master: &Entry, keys: &Pki) -> Result<PeerStatus> {
    let mut config = crate::host::api::credentials(keys.etcd_ca(), keys.pair("etcd-client"));
    config.server = master.peer_url();
    config.tls_server_name = Some(PEER_NAME.into());
    let doing = || "ask for its members";
    let request = http::Request::get("/members").body(keelson_client::transport::empty());
    let client = Client::from_config(config, "keelson").context(doing)?;
    let (head, body) = client
        .request(request.context(doing)?)
        .await
        .context(doing)?
        .into_parts();
    let body = Limited::new(body.map_err(std::io::Error::other).boxed(), RESPONSE_BYTES_MAX);
    let body = body.collect().await.context(doing)?.to_bytes();
    let members: Vec<Member> = serde_json::from_slice(&body).context(doing)?;
    let id = head.headers.get("x-etcd-cluster-id").and_then(|v| v.to_str().ok());
    Ok(PeerStatus {
        cluster_id: u64::from_str_radix(id.unwrap_or_default(), 16).context(|| "read its cluster id")?,
        voters: members.iter().filter(|m| !m.is_learner).map(|m| m.id).collect(),
    })
}

/// Queries all nodes concurrently.
pub async fn query_all(masters: Vec<Entry>, keys: &Pki) -> Vec<(Entry, Result<PeerStatus>)> {
    let asked = masters.into_iter().map(|master| async move {
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, query(&master, keys)).await;
        (master, response.unwrap_or_else(|_| Err(Failure::new("no answer"))))
    });
    futures::future::join_all(asked).await
}

/// Returns the latest cluster that was recovered from `own`, and the node that reports it.
pub fn successor(responses: &[(Entry, Result<PeerStatus>)], own: u64) -> Option<(&Entry, u64)> {
    let ids = responses
        .iter()
        .filter_map(|(master, response)| Some((master, response.as_ref().ok()?.cluster_id)));
    ids.filter(|(_, id)| supersedes(*id, own))
        .max_by_key(|(_, id)| id.wrapping_sub(own))
}

/// The name in every member's certificate.
pub const PEER_NAME: &str = "localhost";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_later_cluster_supersedes() {
        for old in [1, u64::MAX] {
            let new = next_cluster_id(old);
            assert!(supersedes(new, old) && supersedes(next_cluster_id(new), old));
            assert!(!supersedes(old, new) && !supersedes(old, old) && !supersedes(old ^ (1 << 63), old));
        }
    }
}
