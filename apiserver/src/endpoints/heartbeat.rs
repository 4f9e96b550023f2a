//! Renewals of the nodes' Leases, which are most of a large cluster's writes.
use super::negotiate;
use super::resources::Call;
use crate::registry::Registry;
use crate::registry::renewal::{NAMESPACE, Sent};
use keelson_api_common::{RequestInfo, UserInfo};
use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

const ROUND_MILLIS: u64 = 100;
/// With fewer nodes, too few renewals meet in a round.
const NODES_MIN: usize = 500;

fn is_lease_write(info: &RequestInfo) -> bool {
    info.namespace == NAMESPACE && info.resource == "leases" && matches!(&*info.verb, "update" | "patch")
}

/// Holds a node's renewal back until the next round. Together they need one sync of the log, and one wake-up of each watcher.
pub async fn wait_for_round(registry: &Registry, info: &RequestInfo, user: &UserInfo) {
    static FIRST_ROUND: LazyLock<Instant> = LazyLock::new(Instant::now);
    let nodes = || registry.cacher(keelson_kinds::find("", "v1", "nodes")?).ok()?.count();
    if is_lease_write(info) && keelson_auth::node::name_of(user).is_some() && nodes() >= Some(NODES_MIN) {
        let millis = (FIRST_ROUND.elapsed().as_millis() as u64).next_multiple_of(ROUND_MILLIS);
        sleep_until(*FIRST_ROUND + Duration::from_millis(millis)).await;
    }
}

/// The form of the body, if the request may be a plain renewal. Audit and the options of a write need the decoded object.
pub fn form(call: &Call<'_>) -> Option<Sent> {
    let has_option = || {
        ["dryRun", "fieldManager", "fieldValidation", "force"]
            .iter()
            .any(|name| call.info.query.get(name).is_some())
    };
    if !is_lease_write(call.info)
        || !call.resource.is("coordination.k8s.io", "leases")
        || has_option()
        || keelson_api_common::audit::is_enabled()
    {
        return None;
    }
    match (
        &*call.info.verb,
        call.headers.get(http::header::CONTENT_TYPE)?.to_str().ok()?,
    ) {
        ("patch", "application/merge-patch+json") => Some(Sent::MergePatch),
        ("update", negotiate::JSON) => Some(Sent::Json),
        ("update", negotiate::PROTOBUF) => Some(Sent::Protobuf),
        _ => None,
    }
}
