//! Estimates how long a request takes, so that a long one can stay off the threads that serve.

use crate::command::Command;
use crate::index::Weight;
use crate::keyrange::KeyRange;
use crate::range;
use crate::store::{State, Store};
use bytes::Bytes;
use keelson_proto::etcdserverpb as pb;
use pb::compare::CompareTarget;
use pb::request_op::Request;

/// Keys that a short request changes or reads. Each read may wait for the disk.
pub(crate) const SHORT_KEYS_MAX: u64 = 512;
const SHORT_BYTES_MAX: u64 = 4 << 20;
/// Entries that a short request passes in the index alone.
const SHORT_WALK_MAX: u64 = 32_768;
/// Stands in for the length of a single record, which saves a look-up.
const RECORD_BYTES: u32 = 256 << 10;

pub(crate) fn is_long(cost: Weight) -> bool {
    cost.entries > SHORT_KEYS_MAX || cost.bytes > SHORT_BYTES_MAX
}

pub(crate) fn of_command(state: &State, command: &Command) -> Weight {
    match command {
        Command::DeleteRange(r) => of_keys(state, &r.key, &r.range_end, r.prev_kv),
        Command::Txn(r) => of_txn(state, r),
        Command::LeaseRevoke(r) => Weight {
            entries: state.leases.get(r.id).map_or(0, |lease| lease.keys.len() as u64),
            ..Weight::default()
        },
        _ => Weight::default(),
    }
}

fn of_keys(state: &State, key: &Bytes, end: &Bytes, reads: bool) -> Weight {
    let weight = match end.is_empty() {
        true => Weight::of_record(RECORD_BYTES),
        false => state.index.weight(&KeyRange::new(key.clone(), end.clone())),
    };
    Weight {
        bytes: weight.bytes * u64::from(reads),
        ..weight
    }
}

/// Both branches count. The sum stops growing once it is long.
fn of_txn(state: &State, txn: &pb::TxnRequest) -> Weight {
    let guards = txn.compare.iter().map(|c| {
        of_keys(
            state,
            &c.key,
            &c.range_end,
            matches!(c.target(), CompareTarget::Value | CompareTarget::Lease),
        )
    });
    let operations = txn
        .success
        .iter()
        .chain(&txn.failure)
        .flat_map(|op| &op.request)
        .map(|request| match request {
            Request::RequestRange(r) => {
                let now = of_keys(state, &r.key, &r.range_end, true);
                // The index sums only the newest records.
                Weight {
                    bytes: if r.revision > 0 {
                        now.entries * u64::from(RECORD_BYTES)
                    } else {
                        now.bytes
                    },
                    ..now
                }
            }
            Request::RequestPut(r) => of_keys(
                state,
                &r.key,
                &Bytes::new(),
                r.prev_kv || r.ignore_value || r.ignore_lease,
            ),
            Request::RequestDeleteRange(r) => of_keys(state, &r.key, &r.range_end, r.prev_kv),
            Request::RequestTxn(nested) => of_txn(state, nested),
        });
    let mut sum = Weight::default();
    for cost in guards.chain(operations) {
        sum += cost;
        if is_long(sum) {
            break;
        }
    }
    sum
}

impl Store {
    /// Whether [`Store::txn_read`] may take more than a few milliseconds.
    pub fn is_long_txn(&self, request: &pb::TxnRequest) -> bool {
        is_long(of_txn(&self.state.read(), request))
    }

    /// Whether a read of this range may spend more than a millisecond in the index, however short its answer is.
    pub fn is_long_walk(&self, request: &pb::RangeRequest) -> bool {
        if request.range_end.is_empty() {
            return false;
        }
        let state = self.state.read();
        let Weight { keys, entries, .. } = state.index.weight(&range::range_of(request));
        let counts_by_walking =
            || state.unpublished.is_none() || (request.revision > 0 && self.ring.since(request.revision, 0).is_none());
        entries > SHORT_WALK_MAX
            && (entries - keys > SHORT_WALK_MAX || request.limit > SHORT_WALK_MAX as i64 || counts_by_walking())
    }
}
