//! Reconnects a machine after all control-plane nodes got new addresses at once.
//!
//! A control-plane node calls the others at the new addresses, and they reuse its connections. That is enough to elect
//! a leader, which records every address as usual. The hints are therefore needed only briefly, and are kept in `/run`.

use super::peers;
use crate::host::{control, data_directory, lock, start_request};
use crate::operations::up;
use crate::state::State;
use crate::state::control_plane::{Entry, Record};
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use keelson_print::println;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(200);

/// For each node, the recorded address and the new one.
type Hints = BTreeMap<String, [IpAddr; 2]>;

fn file(layout: &Layout) -> PathBuf {
    layout.run.join("moved-masters.json")
}

fn hints(layout: &Layout) -> Hints {
    serde_json::from_slice(&std::fs::read(file(layout)).unwrap_or_default()).unwrap_or_default()
}

/// Returns the other control-plane nodes, at the addresses that the user has named. A hint expires when the record
/// changes.
pub fn others(layout: &Layout, record: &Record, state: &State) -> Vec<Entry> {
    let hints = hints(layout);
    let mut others = record.others(state);
    for master in &mut others {
        if let Some([_, new]) = hints.get(&master.node).filter(|[old, _]| *old == master.peer.ip()) {
            master.peer.set_ip(*new);
            master.api.set_ip(*new);
        }
    }
    others
}

/// Applies the new `addresses`, by node name, and returns the machine's state when it serves again.
pub fn run(layout: &Layout, addresses: &[(String, IpAddr)]) -> Result<State> {
    let lock = lock::command(layout, "reconnect")?;
    let mut state = data_directory::existing(layout)?;
    if let (false, Some(joined), Some((_, ip))) = (state.is_master(), &state.joined, addresses.first()) {
        let port = joined.rsplit(':').next().and_then(|port| port.parse().ok());
        state.joined = Some(SocketAddr::new(*ip, port.unwrap_or(state.api_port)).to_string());
        up::resume(layout, &state)?;
    } else {
        hint(layout, &state, addresses)?;
        if lock::holder(layout)?.is_none() {
            up::resume(layout, &state)?;
        }
        drop(lock);
        wait(layout)?;
    }
    Ok(state)
}

fn hint(layout: &Layout, state: &State, given: &[(String, IpAddr)]) -> Result<()> {
    let record = Record::load(layout)?.filter(|record| !record.others(state).is_empty());
    let record = record.ok_or_else(|| Failure::new("this is the only master: it follows its address by itself"))?;
    let mut hints = hints(layout);
    for (node, ip) in given.iter().filter(|(node, _)| *node != state.node_name) {
        let Some(master) = record.masters.iter().find(|master| master.node == *node) else {
            let known: Vec<_> = record.others(state).into_iter().map(|master| master.node).collect();
            return Err(Failure::new(format!(
                "{node:?} is no master: the others are {}",
                known.join(", ")
            )));
        };
        hints.insert(node.clone(), [master.peer.ip(), *ip]);
    }
    layout.create_run()?;
    write_private(
        &file(layout),
        &serde_json::to_vec(&hints).context(|| "encode the addresses")?,
    )?;
    let keys = Pki::of(layout);
    let responses =
        crate::host::api::block_on(async { Ok(peers::query_all(others(layout, &record, state), &keys).await) })?;
    for (Entry { node, peer, .. }, response) in responses {
        match response {
            Ok(_) => println!("  master {node} answers at {peer}"),
            Err(error) => println!("  master {node} does not answer at {peer} yet ({error}): run `keelson up` there"),
        }
    }
    Ok(())
}

fn wait(layout: &Layout) -> Result<()> {
    let began = Instant::now();
    while began.elapsed() < start_request::READY_TIMEOUT {
        let report = control::ask(layout).ok().flatten();
        if report.is_some_and(|report| report.ready && !control::lacks_leader(&report.members)) {
            return Ok(());
        }
        std::thread::sleep(POLL);
    }
    Err(Failure::new(
        "the masters have elected no leader: check the addresses, and run this command on the others too",
    ))
}
