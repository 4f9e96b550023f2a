//! The requests that many tests send.

use bytes::Bytes;
use keelson_proto::etcdserverpb as pb;
use pb::request_op::Request as Op;

pub fn put(key: &str, value: impl AsRef<[u8]>) -> pb::PutRequest {
    leased(key, value, 0)
}

pub fn leased(key: &str, value: impl AsRef<[u8]>, lease: i64) -> pb::PutRequest {
    pb::PutRequest {
        key: key.to_owned().into(),
        value: Bytes::copy_from_slice(value.as_ref()),
        lease,
        ..Default::default()
    }
}

pub fn get(key: &str) -> pb::RangeRequest {
    range(key, "")
}

pub fn range(key: &str, end: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        ..Default::default()
    }
}

/// A read that the member answers from what it has.
pub fn serializable(key: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        serializable: true,
        ..get(key)
    }
}

pub fn everything() -> pb::RangeRequest {
    everything_at(0)
}

pub fn everything_at(revision: i64) -> pb::RangeRequest {
    pb::RangeRequest {
        revision,
        ..range("\0", "\0")
    }
}

pub fn delete(key: &str, end: &str, prev_kv: bool) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest {
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        prev_kv,
    }
}

pub fn compare(key: &str, end: &str) -> pb::Compare {
    pb::Compare {
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        ..Default::default()
    }
}

pub fn txn(compare: Vec<pb::Compare>, success: Vec<Op>, failure: Vec<Op>) -> pb::TxnRequest {
    let ops = |ops: Vec<Op>| ops.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect();
    pb::TxnRequest {
        compare,
        success: ops(success),
        failure: ops(failure),
    }
}

/// A compaction that is answered when it is done.
pub fn compaction(revision: i64) -> pb::CompactionRequest {
    pb::CompactionRequest {
        revision,
        physical: true,
    }
}

pub fn watcher(key: &str, end: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        ..Default::default()
    }
}

/// The message of a watch stream that creates a watcher.
pub fn create(watcher: pb::WatchCreateRequest) -> pb::WatchRequest {
    pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(watcher)),
    }
}
