//! The checks before a join. Each failure names its remedy.

use crate::host::api::NODES;
use crate::state::config::{Settings, setting};
use crate::state::{ClusterSettings, Role, State};
use keelson_client::{Client, untyped};
use keelson_machinery::tree;
use keelson_stdx::failure::{Failure, Result};

/// The largest allowed difference between clocks. Certificates are valid from five minutes before they are signed.
const CLOCK_SKEW_SECONDS_MAX: u64 = 120;
/// How many minor versions a worker may be behind the cluster, as upstream allows for kubelets.
const MINOR_VERSIONS_BEHIND_MAX: u64 = 3;

/// Fails if this machine's clock is too far from the control-plane node's.
pub fn clock(seconds_ahead: i64) -> Result<()> {
    let seconds = seconds_ahead.unsigned_abs();
    if seconds <= CLOCK_SKEW_SECONDS_MAX {
        return Ok(());
    }
    let direction = if seconds_ahead > 0 { "ahead of" } else { "behind" };
    Err(Failure::new(format!(
        "this machine's clock is {seconds} s {direction} the master's: run `timedatectl set-ntp true` on both"
    )))
}

/// Fails unless this version may join. A control-plane node needs the cluster's minor version, and a worker may be
/// older.
pub fn version(own: &str, cluster: &str, role: Role) -> Result<()> {
    let parse = |version: &str| -> Option<(u64, u64)> {
        let mut parts = version.split('.');
        Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
    };
    let behind = parse(own)
        .zip(parse(cluster))
        .filter(|(a, b)| a.0 == b.0)
        .and_then(|(a, b)| b.1.checked_sub(a.1));
    match (behind, role) {
        (Some(0), _) | (Some(..=MINOR_VERSIONS_BEHIND_MAX), Role::Worker) => Ok(()),
        _ => Err(Failure::new(format!(
            "Keelson {own} cannot join a cluster that runs {cluster}: install {cluster} on this machine"
        ))),
    }
}

/// Fails if this machine's files or flags contradict the cluster's settings.
pub fn settings(given: &Settings, cluster: &ClusterSettings) -> Result<()> {
    let mut wanted = cluster.clone();
    Settings {
        tls_san: None,
        ..given.clone()
    }
    .apply_to_cluster(&mut wanted)?;
    let theirs = setting::values(&cluster.to_state());
    let ours = setting::values(&wanted.to_state());
    match theirs.iter().find(|(key, value)| ours.get(*key) != Some(value)) {
        Some((key, value)) => Err(Failure::new(format!(
            "{key} is {value} in the cluster: use that here, or change it on a master first"
        ))),
        None => Ok(()),
    }
}

/// Returns the error for a node name that another machine uses.
pub fn name_is_taken(name: &str) -> Failure {
    Failure::new(format!(
        "the node name {name:?} is taken: pass another with --node-name, or run `kubectl delete node {name}` if that machine is gone"
    ))
}

/// Returns whether a Node lists one of this machine's addresses.
pub fn has_address(node: &serde_json::Value, state: &State) -> bool {
    let listed = tree::items(&node["status"]["addresses"]);
    state
        .node_ips
        .iter()
        .any(|ip| listed.iter().any(|entry| entry["address"] == ip.to_string()))
}

/// Fails if the node's name or address cannot be used, and returns whether the Node exists. Only a machine that has run
/// before at the same address may take over an existing Node.
pub async fn node(client: &Client, state: &State, has_run: bool) -> Result<bool> {
    let name = &state.node_name;
    if keelson_controllers::nodeapprover::is_reserved(name, state.cluster.domain(), &state.cluster.tls_sans) {
        return Err(Failure::new(format!(
            "the node name {name:?} is reserved for the API server or a Service: pass another with --node-name"
        )));
    }
    let node = untyped::get(client, &format!("{NODES}/{name}")).await?;
    // An imported cluster has the Nodes of another kubelet.
    let is_imported = node["metadata"]["annotations"][crate::operations::import::IMPORTED].is_string();
    let is_free = node.is_null() || ((has_run || is_imported) && has_address(&node, state));
    if !is_free {
        return Err(name_is_taken(name));
    }
    if let Some(missing) = state.node_ips.iter().find(|ip| state.link_ips().contains(ip)) {
        let family = if missing.is_ipv4() { "IPv4" } else { "IPv6" };
        return Err(Failure::new(format!(
            "the cluster needs an {family} address of this machine: pass it with --node-ip"
        )));
    }
    Ok(!node.is_null())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_may_differ_by_two_minutes() {
        assert!(clock(120).is_ok() && clock(-120).is_ok() && clock(i64::MIN).is_err());
        assert!(clock(-121).unwrap_err().to_string().contains("121 s behind"));
    }

    #[test]
    fn only_workers_may_be_older() {
        for (own, allowed) in [
            ("1.5.9", [true, true]),
            ("1.2.0", [false, true]),
            ("1.1.0", [false; 2]),
            ("1.6.0", [false; 2]),
            ("0.5.0", [false; 2]),
            ("", [false; 2]),
        ] {
            assert_eq!(
                [Role::Master, Role::Worker].map(|role| version(own, "1.5.0", role).is_ok()),
                allowed,
                "{own}"
            );
        }
    }
}
