//! The short way of an API server's write has the outcome of the ordinary way through a transaction.

use crate::common::{self, delete, entry, grant, op, revoke, transaction};
use keelson_mvcc::{Command, MemoryDisk, StateMachine, Store};
use keelson_proto::etcdserverpb as pb;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;
use proptest::prelude::RngExt;
use proptest::test_runner::{RngAlgorithm, TestRng};

const LEASE: i64 = 7;

/// Returns a transaction that is a guarded put, or differs from one in a few fields.
fn nearly_guarded_put(random: &mut TestRng, revision: i64) -> pb::TxnRequest {
    let key = format!("/{}", random.random_range(0..3));
    let expected_revision = [0, revision, revision - 1, revision - 2, -1][random.random_range(0..5)];
    let mut guard = pb::Compare {
        key: key.clone().into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(expected_revision)),
        ..Default::default()
    };
    let mut put = pb::PutRequest {
        key: key.clone().into(),
        value: revision.to_string().into(),
        ..Default::default()
    };
    for _ in 0..2 {
        match random.random_range(0..24) {
            0 => guard.result = CompareResult::Less.into(),
            1 => guard.target = CompareTarget::Create.into(),
            2 => guard.target_union = Some(TargetUnion::Version(1)),
            3 => guard.range_end = "0".into(),
            4 => guard.key = "/0".into(),
            5 => put.prev_kv = true,
            6 => put.ignore_value = true,
            7 => put.ignore_lease = true,
            8..12 => put.lease = LEASE,
            _ => {}
        }
    }
    let read = op(Request::RequestRange(common::range(&key, "")));
    transaction(vec![guard], vec![op(Request::RequestPut(put))], vec![read])
}

#[test]
fn a_guard_means_the_same_once_and_twice() {
    let mut random = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let short = Store::open_in_memory(&MemoryDisk::default()).unwrap();
    let ordinary = Store::open_in_memory(&MemoryDisk::default()).unwrap();
    let mut index = 0;
    for _ in 0..2000 {
        let mut short_batch = Vec::new();
        let mut ordinary_batch = Vec::new();
        for position in 0..random.random_range(1..4) {
            let mut command = match random.random_range(0..20) {
                0 => grant(LEASE, 100),
                1 => revoke(LEASE),
                2..6 => delete(format!("/{}", random.random_range(0..3))),
                _ => Command::Txn(nearly_guarded_put(&mut random, short.revision() + position)),
            };
            index += 1;
            short_batch.push(entry(index, command.encode()));
            if let Command::Txn(request) = &mut command {
                request.compare.extend_from_within(..);
            }
            ordinary_batch.push(entry(index, command.encode()));
        }
        assert_eq!(
            short.apply(&short_batch).unwrap(),
            ordinary.apply(&ordinary_batch).unwrap()
        );
        assert_eq!(
            short.range(&common::all()).unwrap(),
            ordinary.range(&common::all()).unwrap()
        );
    }
    assert!(short.revision() > 500);
}
