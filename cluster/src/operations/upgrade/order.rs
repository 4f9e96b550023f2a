//! Enforces the order of upgrades in a cluster: control-plane nodes one at a time and only while all are ready, then
//! workers.

use super::kubernetes;
use crate::host::api::NODES;
use crate::operations::membership::LABEL as MASTER_LABEL;
use crate::operations::rollout::command::NONCE_ANNOTATION;
use crate::state::layout::Layout;
use crate::state::version::{self, Version};
use crate::state::{Role, State};
use http::Method;
use jiff::Timestamp;
use keelson_client::Client;
use keelson_client::untyped::Pages;
use keelson_machinery::meta;
use keelson_machinery::tree::items;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};

/// The annotation with Keelson's version. Only the Nodes that Keelson runs have it.
pub const VERSION: &str = "keelson.io/version";
const ROLE: &str = "keelson.io/role";
/// The annotation with Keelson's commit. Only the versions that take [commands](crate::operations::rollout) write it.
pub const COMMIT: &str = "keelson.io/commit";
/// The Lease that a control-plane node holds while it is being upgraded.
const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/keelson-upgrade";
const LEASE_SECONDS: i64 = 600;

/// Writes this machine's versions, its role and the nonce for its next command on its Node.
pub async fn announce(client: &Client, layout: &Layout, state: &State, nonce: &str) -> Result<()> {
    let patch = json!({"metadata": {"annotations": {
        VERSION: version::own()?.to_string(), ROLE: state.role, COMMIT: env!("KEELSON_BUILT_FROM"),
        (crate::operations::import::IMPORTED): null, NONCE_ANNOTATION: nonce,
        (kubernetes::REPORT_ANNOTATION): json!(kubernetes::Report::new(layout, state)).to_string(),
    }}});
    let path = format!("/api/v1/nodes/{}", state.node_name);
    let body = Some(patch.to_string().into());
    let sent = client.exchange(
        Method::PATCH,
        &path,
        "application/merge-patch+json",
        "application/json",
        body,
    );
    sent.await.map(drop).context(|| "write the version on the Node")
}

/// Fails unless the other nodes allow this machine to change to `new`.
///
/// The workers among `skipped_nodes` have no say, because a worker can claim any version.
pub async fn check_nodes(client: &Client, state: &State, new: Version, skipped_nodes: &[String]) -> Result<()> {
    let mut pages = Pages::new(client, NODES);
    while let Some(nodes) = pages.next().await? {
        for node in &nodes {
            check_node(node, state, new, skipped_nodes)?;
        }
    }
    Ok(())
}

/// Returns the role of a Node that Keelson runs. The label decides, because a node can write its own annotations.
pub fn role(node: &Value) -> Role {
    let metadata = &node["metadata"];
    if metadata["annotations"][ROLE] == json!(Role::Master) && metadata["labels"][MASTER_LABEL].is_string() {
        Role::Master
    } else {
        Role::Worker
    }
}

/// Returns whether a Node is Ready.
pub fn is_ready(node: &Value) -> bool {
    items(&node["status"]["conditions"])
        .iter()
        .any(|c| c["type"] == "Ready" && c["status"] == "True")
}

fn check_node(node: &Value, state: &State, new: Version, skipped_nodes: &[String]) -> Result<()> {
    let name = meta::name(node);
    let annotations = &node["metadata"]["annotations"];
    let Some(other) = annotations[VERSION].as_str().filter(|_| name != state.node_name) else {
        return Ok(());
    };
    let role = role(node);
    if role == Role::Worker && skipped_nodes.iter().any(|skipped| skipped == name) {
        return Ok(());
    }
    if state.is_master() && role == Role::Master && !is_ready(node) {
        return Err(not_ready(name));
    }
    match other.parse::<Version>() {
        Err(_) if role == Role::Worker => Ok(()),
        other => version::check_skew(
            (state.role, new),
            name,
            (role, other.context(|| format!("node {name:?}"))?),
        ),
    }
}

/// Returns the error for a control-plane node that is not ready.
pub fn not_ready(master: &str) -> Failure {
    Failure::new(format!(
        "master {master:?} is not ready: start it, or remove it with `kubectl delete node {master}`"
    ))
}

async fn lease(admin: &Client) -> Result<Value> {
    match admin.json(Method::GET, LEASE, None).await {
        Err(error) if error.is_not_found() => Ok(Value::Null),
        lease => lease.context(|| "read the Lease of upgrades"),
    }
}

/// Takes the Lease, unless another control-plane node has it.
pub async fn acquire(admin: &Client, node: &str) -> Result<()> {
    let old = lease(admin).await?;
    let now = Timestamp::now();
    let since = old["spec"]["renewTime"]
        .as_str()
        .and_then(|time| time.parse::<Timestamp>().ok());
    let holder = &old["spec"]["holderIdentity"];
    if holder != node && since.is_some_and(|since| now.duration_since(since).as_secs() < LEASE_SECONDS) {
        return Err(Failure::new(format!(
            "master {holder} is being upgraded: try again when it is ready"
        )));
    }
    let (collection, name) = LEASE.rsplit_once('/').unwrap_or_default();
    let new = json!({
        "metadata": {"name": name, "resourceVersion": old["metadata"]["resourceVersion"]},
        "spec": {"holderIdentity": node, "leaseDurationSeconds": LEASE_SECONDS, "renewTime": format!("{now:.6}")},
    });
    let (method, path) = if old.is_null() {
        (Method::POST, collection)
    } else {
        (Method::PUT, LEASE)
    };
    match admin.json::<Value>(method, path, Some(new.to_string().into())).await {
        Err(error) if error.code() == 409 => Err(Failure::new(
            "another master is being upgraded: try again when it is ready",
        )),
        written => written.map(drop).context(|| "take the Lease of upgrades"),
    }
}

/// Deletes the Lease, if this control-plane node has it.
pub async fn release(admin: &Client, node: &str) -> Result<()> {
    let held = lease(admin).await?;
    if held["spec"]["holderIdentity"] != node {
        return Ok(());
    }
    let options = json!({"preconditions": {"resourceVersion": held["metadata"]["resourceVersion"]}});
    let deleted = admin
        .json::<Value>(Method::DELETE, LEASE, Some(options.to_string().into()))
        .await;
    deleted.map(drop).context(|| "release the Lease of upgrades")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_skipped_worker_may_claim_any_version() {
        let node = |role: Role| {
            let annotations = json!({VERSION: "0.0.0", ROLE: role});
            let metadata = json!({"name": "old", "annotations": annotations, "labels": {MASTER_LABEL: ""}});
            json!({"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": "True"}]}})
        };
        let new = "0.9.0".parse().unwrap();
        let allows = |role, skipped: &str| check_node(&node(role), &State::default(), new, &[skipped.into()]).is_ok();
        assert!(allows(Role::Worker, "old"));
        assert!(!allows(Role::Worker, "another"));
        assert!(!allows(Role::Master, "old"));
    }
}
