//! Several masters: who is a member of the datastore, who runs the singletons, joining, leaving and recovery.
//!
//! Each master writes its entry into the [`roster`], and the datastore's leader makes the members follow it by the
//! rules in [`plan`]. A master's own [`record`] on disk holds what it needs while there is no API.
//!
//! Invariants: the number of voters settles at 1, 3 or 5. No member is added while a singleton runs without a Lease.
//! A master that learns of a recovery never serves its old data again. A master that nobody has asked to join has no
//! peer port, no Lease and no timer.

pub mod join;
pub mod keys;
pub mod leave;
pub mod peers;
pub mod reconnect;
pub mod recover;
pub mod repair;
pub mod roster;

pub use keys::share;
pub use roster::label_node;

use crate::state::State;
use crate::state::control_plane::{self, Record};
use crate::state::layout::Layout;
use crate::state::pki::{Pair, Pki, SUPER_ADMIN};
use keelson_client::config::{Auth, Source};
use keelson_client::{Client, Config};
use keelson_stdx::failure::Result;
use std::path::PathBuf;

/// The label of masters. A node cannot give it to itself.
pub const LABEL: &str = "node-role.kubernetes.io/control-plane";

/// Whether this machine is one of several masters.
pub fn has_others(layout: &Layout, state: &State) -> Result<bool> {
    Ok(Record::load(layout)?.is_some_and(|record| !record.others(state).is_empty()))
}

/// Whether this master has, or had, others. The record may be damaged.
pub fn has_record(layout: &Layout) -> bool {
    Record::exists(layout)
}

/// Whether other masters are there to mend this one, as far as the record tells.
pub fn has_record_of_others(layout: &Layout) -> bool {
    Record::load(layout).map_or(true, |record| {
        record.is_some_and(|record| record.masters.len() > 1 || record.pending.is_some())
    })
}

/// Whether a join or a recovery is under way, during which the datastore's folder may be incomplete.
pub fn is_changing(layout: &Layout) -> Result<bool> {
    Ok(Record::load(layout)?.is_some_and(|record| record.pending.is_some()))
}

/// The port for other masters, or the usual one while none is chosen. The datastore's start reports a damaged record.
pub fn peer_port(layout: &Layout) -> u16 {
    let record = Record::load(layout).ok().flatten();
    record.map_or(control_plane::PEER_PORT, |record| record.peer_port)
}

/// A client's settings, without a server.
pub fn credentials(ca: PathBuf, pair: Pair) -> Config {
    let mut config = Config::new("");
    config.ca = Some(Source::File(ca));
    config.auth = Auth::ClientCertificate {
        certificate: Source::File(pair.cert),
        key: Source::File(pair.key),
    };
    config
}

/// An administrator's client of the API server at `HOST:PORT`.
pub fn admin_at(server: &str, keys: &Pki) -> Result<Client> {
    crate::components::api_balancer::client_of(server, &credentials(keys.ca(), keys.pair(SUPER_ADMIN)))
}
