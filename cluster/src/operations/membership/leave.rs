//! Removes this control-plane node from the datastore. It keeps running meanwhile, because the others may need its
//! vote.

use super::roster;
use crate::state::State;
use crate::state::control_plane::{self, Record};
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use futures::FutureExt;
use k8s_openapi::api::core::v1::Node;
use keelson_client::{Api, DeleteParams};
use keelson_stdx::failure::{Context, Failure, Result};
use std::time::Duration;
use tokio::time::timeout;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// Deletes this machine's Node, and waits until another control-plane node reports that the member is removed.
pub async fn run(layout: &Layout, state: &State) -> Result<()> {
    let record = Record::load(layout)?.filter(|record| !record.others(state).is_empty());
    let record = record.ok_or_else(|| Failure::new("this is the only master"))?;
    let keys = &Pki::of(layout);
    let asked = record.others(state).into_iter().map(|other| {
        let admin = crate::host::api::admin_at(&other.api.to_string(), keys);
        async move {
            let admin = admin?;
            timeout(RESPONSE_TIMEOUT, roster::read(&admin, keys))
                .await
                .context(|| format!("ask {}", other.node))??;
            Ok::<_, Failure>(admin)
        }
        .boxed_local()
    });
    let (admin, _) = futures::future::select_ok(asked)
        .await
        .context(|| "find another master that serves")?;
    let own_node = DeleteParams {
        precondition_uid: Some(record.node_uid.clone()),
        ..DeleteParams::default()
    };
    let removed = async {
        match Api::<Node>::all(admin.clone())
            .delete(&state.node_name, &own_node)
            .await
        {
            Err(e) if e.is_outdated() => {}
            deleted => deleted.context(|| "delete the Node")?,
        }
        // Reads may fail while the leadership moves.
        let is_out =
            |all: Vec<control_plane::Entry>| !all.is_empty() && all.iter().all(|e| e.node_uid != record.node_uid);
        while !roster::read(&admin, keys).await.is_ok_and(is_out) {
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    };
    timeout(REMOVAL_TIMEOUT, removed)
        .await
        .context(|| "wait for the other masters to remove this one (see `keelson status`)")?
}
