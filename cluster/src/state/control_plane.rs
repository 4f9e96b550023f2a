//! The file `masters.json`, in which a control-plane node records the others. A node that has always been alone has
//! none.

use super::State;
use super::layout::Layout;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::{Deserialize, Serialize};
use std::net::{SocketAddr, TcpListener};

const FILE: &str = "masters.json";
/// The usual peer port, which is etcd's. If it is taken, the next free one of `PEER_PORTS` is used.
pub const PEER_PORT: u16 = 2380;
const PEER_PORTS: u16 = 100;

/// What a control-plane node must know of the others before its datastore runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    pub peer_port: u16,
    /// The UID of the Node that this control-plane node joined as.
    pub node_uid: String,
    /// The roster as last seen.
    pub masters: Vec<Entry>,
    /// Work that the next start of the datastore does first. Each step of it can be repeated after a crash.
    pub pending: Option<Pending>,
}

/// A change of the datastore cluster that this control-plane node belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Pending {
    /// Become a new member of this cluster.
    Join { cluster_id: u64 },
    /// Create this cluster from the local data.
    Recover { cluster_id: u64 },
}

impl Record {
    /// Returns a record with a peer port that is free now.
    pub fn new(state: &State) -> Result<Record> {
        let own = [state.api_port, state.etcd_port, state.kubelet_port];
        let is_free = |port: &u16| !own.contains(port) && TcpListener::bind((state.any_ip(), *port)).is_ok();
        let port = (PEER_PORT..PEER_PORT + PEER_PORTS)
            .find(is_free)
            .ok_or("all are in use");
        Ok(Record {
            peer_port: port.context(|| format!("find a port for other masters, from {PEER_PORT} on"))?,
            node_uid: String::new(),
            masters: Vec::new(),
            pending: None,
        })
    }

    pub fn path(layout: &Layout) -> std::path::PathBuf {
        layout.data.join(FILE)
    }

    pub fn exists(layout: &Layout) -> bool {
        Record::path(layout).exists()
    }

    pub fn load(layout: &Layout) -> Result<Option<Record>> {
        let path = Record::path(layout);
        let record = match std::fs::read(&path) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        record.map_err(|error| {
            let file = path.display();
            Failure::new(format!(
                "{file} is damaged ({error}): run `rm {file}`; the master writes it again once it reaches the others"
            ))
        })
    }

    pub fn save(&self, layout: &Layout) -> Result<()> {
        let bytes = serde_json::to_vec_pretty(self).context(|| "encode the list of masters")?;
        write_private(&layout.data.join(FILE), &bytes)
    }

    /// Returns the control-plane nodes other than this one.
    pub fn others(&self, state: &State) -> Vec<Entry> {
        self.masters
            .iter()
            .filter(|m| m.node != state.node_name)
            .cloned()
            .collect()
    }

    /// Returns this node's entry in the roster.
    pub fn entry(&self, state: &State, cluster_id: u64, member_id: u64) -> Entry {
        Entry {
            cluster_id,
            member_id,
            node: state.node_name.clone(),
            node_uid: self.node_uid.clone(),
            peer: SocketAddr::new(state.node_ip(), self.peer_port),
            api: SocketAddr::new(state.bound_ip().unwrap_or(state.node_ip()), state.api_port),
        }
    }
}

/// One control-plane node in the roster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    pub cluster_id: u64,
    pub member_id: u64,
    pub node: String,
    /// The UID of its Node. The member is removed when the Node no longer has this UID.
    pub node_uid: String,
    pub peer: SocketAddr,
    pub api: SocketAddr,
}

impl Entry {
    pub fn peer_url(&self) -> String {
        format!("https://{}", self.peer)
    }
}

/// Returns whether this machine is one of several control-plane nodes.
pub fn has_others(layout: &Layout, state: &State) -> Result<bool> {
    Ok(Record::load(layout)?.is_some_and(|record| !record.others(state).is_empty()))
}

/// Returns whether there are, or were, other control-plane nodes. The record may be damaged.
pub fn has_record(layout: &Layout) -> bool {
    Record::exists(layout)
}

/// Returns whether the record names other control-plane nodes that could repair this one.
pub fn has_record_of_others(layout: &Layout) -> bool {
    Record::load(layout).map_or(true, |record| {
        record.is_some_and(|record| record.masters.len() > 1 || record.pending.is_some())
    })
}

/// Returns whether a join or a recovery is in progress. The datastore's directory may then be incomplete.
pub fn is_changing(layout: &Layout) -> Result<bool> {
    Ok(Record::load(layout)?.is_some_and(|record| record.pending.is_some()))
}

/// Returns the peer port, or the usual one if none is chosen yet. The datastore's start reports a damaged record.
pub fn peer_port(layout: &Layout) -> u16 {
    let record = Record::load(layout).ok().flatten();
    record.map_or(PEER_PORT, |record| record.peer_port)
}
