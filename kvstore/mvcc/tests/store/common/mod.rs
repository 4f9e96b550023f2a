//! What the tests of this crate share.

use bytes::Bytes;
use keelson_mvcc::{Command, LogEntry, Options, Slice, StateMachine, Store};
use keelson_proto::etcdserverpb as pb;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

/// In memory where there is such a place: these tests open many stores, and prove nothing about fsync.
pub fn tempdir() -> TempDir {
    let memory = Path::new("/dev/shm");
    let place = if memory.is_dir() {
        memory.to_owned()
    } else {
        std::env::temp_dir()
    };
    tempfile::tempdir_in(place).unwrap()
}

/// The files of an open store as they are on disk now: what a crash would leave. (Closing it would flush.)
pub fn copy_as_after_a_crash(dir: &TempDir) -> TempDir {
    // RocksDB changes files in the background; a copy during which nothing changed is one moment's.
    loop {
        let before = files(dir);
        let copy = tempdir();
        let copied = before
            .iter()
            .all(|(name, _)| std::fs::copy(dir.path().join(name), copy.path().join(name)).is_ok());
        if copied && files(dir) == before {
            return copy;
        }
    }
}

/// Names and sizes, but of the log that RocksDB writes for people.
fn files(dir: &TempDir) -> BTreeMap<OsString, u64> {
    let entries = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap());
    let entries = entries.filter(|file| !file.file_name().to_string_lossy().starts_with("LOG"));
    entries
        .filter_map(|file| Some((file.file_name(), file.metadata().ok()?.len())))
        .collect()
}

pub fn options(path: &Path) -> Options {
    Options {
        path: path.to_owned(),
        cache_bytes: 1 << 20,
    }
}

pub fn open(path: &Path) -> Arc<Store> {
    Store::open(&options(path)).unwrap()
}

/// Carries out the compactions as far as readers allow, and says where that ended.
pub fn trim(store: &Store) -> Slice {
    loop {
        match store.trim_slice().unwrap() {
            Slice::More => {}
            end => return end,
        }
    }
}

pub fn entry(index: u64, command: Bytes) -> LogEntry {
    LogEntry {
        index,
        term: 1,
        leader: 1,
        command,
        membership: None,
    }
}

/// The entry that follows what the store has applied.
pub fn next_entry(store: &Store, command: Bytes) -> LogEntry {
    entry(store.applied_state().index + 1, command)
}

pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lease: i64) -> Command {
    Command::Put(pb::PutRequest {
        key: key.as_ref().to_vec().into(),
        value: value.as_ref().to_vec().into(),
        lease,
        ..Default::default()
    })
}

pub fn delete(key: impl AsRef<[u8]>) -> Command {
    Command::DeleteRange(pb::DeleteRangeRequest {
        key: key.as_ref().to_vec().into(),
        ..Default::default()
    })
}

pub fn compact(revision: i64) -> Command {
    Command::Compact(pb::CompactionRequest {
        revision,
        physical: false,
    })
}

pub fn grant(id: i64, ttl: i64) -> Command {
    Command::LeaseGrant(pb::LeaseGrantRequest { id, ttl })
}

pub fn revoke(id: i64) -> Command {
    Command::LeaseRevoke(pb::LeaseRevokeRequest { id })
}

pub fn range(key: &str, end: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        ..Default::default()
    }
}

pub fn all() -> pb::RangeRequest {
    range("\0", "\0")
}

pub fn op(request: pb::request_op::Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

pub fn transaction(
    compare: Vec<pb::Compare>,
    success: Vec<pb::RequestOp>,
    failure: Vec<pb::RequestOp>,
) -> pb::TxnRequest {
    pb::TxnRequest {
        compare,
        success,
        failure,
    }
}

/// A transaction without a guard.
pub fn then(success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    transaction(vec![], success, vec![])
}
