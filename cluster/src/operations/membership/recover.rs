//! Makes a surviving control-plane node the only one. This module decides and records the recovery, and the datastore's
//! next start carries it out.

use super::peers;
use crate::host::{control, lock};
use crate::operations::up;
use crate::state::State;
use crate::state::control_plane::{Pending, Record};
use crate::state::data::store;
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use keelson_print::println;
use keelson_stdx::failure::{Failure, Result};
use std::time::{Duration, Instant};

/// How long a recovery may take. Copying a large datastore is slow.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(100);

/// Prints what a recovery would do, and does it if `is_confirmed`.
pub fn run(layout: &Layout, is_confirmed: bool) -> Result<()> {
    let _lock = lock::command(layout, "recover")?;
    let found = State::load(layout)?.zip(Record::load(layout)?);
    let found = found.filter(|(state, record)| !record.others(state).is_empty());
    let (state, mut record) = found.ok_or_else(|| {
        Failure::new(format!(
            "this machine is not one of several masters of cluster {:?}: there is nothing to recover",
            layout.name
        ))
    })?;
    if !matches!(record.pending, Some(Pending::Recover { .. })) {
        let old = check(layout, &state, &record)?;
        let others: Vec<String> = record.others(&state).into_iter().map(|m| m.node).collect();
        println!(
            "No majority of the masters answers. Recovery makes {} the only master:",
            state.node_name
        );
        println!("  - Writes that had not reached this machine are lost.");
        println!(
            "  - Its present data is kept in {}.",
            store::before_recovery(&layout.store(), old).display()
        );
        println!(
            "  - The others ({}) set their data aside and join again when they reach it.",
            others.join(", ")
        );
        println!("Make sure that they are down, and not only cut off from this machine.");
        println!("If they only have new addresses, run `keelson reconnect` instead.");
        if !is_confirmed {
            return Err(Failure::new("nothing was changed: add --yes to recover"));
        }
        record.pending = Some(Pending::Recover {
            cluster_id: peers::next_cluster_id(old),
        });
        record.save(layout)?;
    }
    if lock::holder(layout)?.is_none() {
        up::resume(layout, &state)?;
    }
    wait(layout)
}

/// Fails if a recovery would split a working cluster. Returns the present cluster id.
fn check(layout: &Layout, state: &State, record: &Record) -> Result<u64> {
    let ids = store::ids(&layout.store())?;
    let (cluster_id, own) = ids.ok_or_else(|| Failure::new("this master has no data: recover on another one"))?;
    let others = super::reconnect::others(layout, record, state);
    let responses = crate::host::api::block_on(async { Ok(peers::query_all(others, &Pki::of(layout)).await) })?;
    if let Some((witness, _)) = peers::successor(&responses, cluster_id) {
        return Err(Failure::new(format!(
            "the cluster was recovered already, and {} serves it: `keelson up` joins this master to it",
            witness.node
        )));
    }
    let responded = responses
        .iter()
        .filter_map(|(master, response)| Some((master.member_id, response.as_ref().ok()?)));
    let responded: Vec<_> = responded
        .filter(|(_, response)| response.cluster_id == cluster_id)
        .collect();
    let is_present = |id: &&u64| **id == own || responded.iter().any(|(present, _)| present == *id);
    let has_majority = |voters: &[u64]| voters.iter().filter(is_present).count() > voters.len() / 2;
    let sees_leader = control::ask(layout)?.is_some_and(|r| r.members.len() > 1 && !control::lacks_leader(&r.members));
    if sees_leader || responded.iter().any(|(_, response)| has_majority(&response.voters)) {
        return Err(Failure::new(
            "a majority of the masters is there, so the cluster needs no recovery: `keelson up` starts a stopped master, \
             and `kubectl delete node NAME` removes a lost one",
        ));
    }
    Ok(cluster_id)
}

fn wait(layout: &Layout) -> Result<()> {
    let began = Instant::now();
    while began.elapsed() < RECOVERY_TIMEOUT && lock::holder(layout)?.is_some() {
        // The record names the new cluster once this control-plane node has written its entry through the API.
        let ids = store::ids(&layout.store())?;
        let is_new =
            |r: Record| r.pending.is_none() && r.masters.iter().any(|m| Some((m.cluster_id, m.member_id)) == ids);
        if Record::load(layout)?.is_some_and(is_new) {
            return Ok(());
        }
        std::thread::sleep(POLL);
    }
    Err(Failure::new(
        "the recovery has not finished: see `keelson status` and `keelson logs`",
    ))
}
