//! Repairs a control-plane node during `keelson join`: it replaces damaged keys, a deleted Node and a lost member of
//! the datastore.

use super::join::Shared;
use super::roster;
use crate::state::State;
use crate::state::control_plane::{self, Record};
use crate::state::data::{self, store};
use crate::state::layout::Layout;
use crate::state::pki::{self, Pki};
use keelson_client::Client;
use keelson_kvstore::membership::ids_of;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use std::time::{Duration, Instant};

/// How long the other control-plane nodes may take to elect a leader once this one has stopped.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_millis(250);

/// Installs the keys. Returns a client of `server` that acts as this machine's node.
pub fn keys(layout: &Layout, state: &State, server: &str, shared: &Shared) -> Result<Client> {
    shared.check_files()?;
    shared.install(layout)?;
    pki::prepare(layout, state)?;
    let keys = Pki::of(layout);
    crate::host::api::client_of(server, &crate::host::api::credentials(keys.ca(), keys.pair("kubelet")))
}

/// Fails unless the other control-plane nodes serve while this one is stopped. Only then is its data dispensable.
pub async fn check_others(layout: &Layout, server: &str) -> Result<Vec<control_plane::Entry>> {
    let admin = crate::host::api::admin_at(server, &Pki::of(layout))?;
    let began = Instant::now();
    loop {
        let read = tokio::time::timeout(ELECTION_TIMEOUT, roster::read(&admin, &Pki::of(layout))).await;
        match read.context(|| "read the list of masters").flatten() {
            Err(_) if began.elapsed() < ELECTION_TIMEOUT => tokio::time::sleep(RETRY).await,
            read => {
                return read.map_err(|error| {
                    Failure::new(format!(
                        "{error}; the other masters do not serve without this one: start them first"
                    ))
                });
            }
        }
    }
}

/// Keeps the member if it is intact and still listed. Otherwise its data is set aside, and the next start joins as a
/// new member.
pub async fn member(layout: &Layout, state: &State, server: &str, shared: &Shared) -> Result<()> {
    let listed = check_others(layout, server).await?;
    let admin = crate::host::api::admin_at(server, &Pki::of(layout))?;
    let ids = ids_of(&layout.store()).ok().flatten();
    let node_uid = roster::node_uid(&admin, &state.node_name).await?;
    let is_own = |entry: &control_plane::Entry| {
        Some((entry.cluster_id, entry.member_id)) == ids && Some(&entry.node_uid) == node_uid.as_ref()
    };
    let is_whole = tokio::task::block_in_place(|| store::verify(layout)).is_ok();
    if is_whole && listed.iter().any(is_own) && Record::load(layout).is_ok_and(|record| record.is_some()) {
        return Ok(());
    }
    println!("  joining the masters again");
    data::keep_damaged(&Record::path(layout))?;
    let aside = store::neighbour(&layout.store(), &format!("before-join-{}", data::timestamp()));
    store::set_aside(&layout.store(), &aside)?;
    if aside.exists() {
        println!("  the previous datastore is in {}", aside.display());
    }
    super::join::prepare(layout, state, server, shared).await
}
