//! What a transaction compares, and transactions that only read.
use super::*;
use keelson_mvcc::txn;
use std::cmp::Ordering;

type Holds = fn(Ordering) -> bool;
type Wanted = fn(i64) -> TargetUnion;

const RESULTS: [(CompareResult, Holds); 4] = [
    (CompareResult::Equal, Ordering::is_eq),
    (CompareResult::NotEqual, Ordering::is_ne),
    (CompareResult::Greater, Ordering::is_gt),
    (CompareResult::Less, Ordering::is_lt),
];

fn compare(key: &str, target: CompareTarget, result: CompareResult, wanted: TargetUnion) -> pb::Compare {
    pb::Compare {
        key: key.to_owned().into(),
        range_end: Bytes::new(),
        target: target as i32,
        result: result as i32,
        target_union: Some(wanted),
    }
}

/// `a` of lease 5, created at 2, changed at 3 and 4; `b` the same without the last change.
fn filled() -> Fixture {
    let f = Fixture::new();
    f.apply(grant(5, 60)).unwrap();
    let both = || vec![put_op("a", 5), put_op("b", 5)];
    for success in [both(), both(), vec![put_op("a", 5)]] {
        f.txn(then(success)).unwrap();
    }
    f
}

#[test]
fn each_target_compares_in_each_way() {
    let f = filled();
    let numbers: [(CompareTarget, i64, Wanted); 4] = [
        (CompareTarget::Version, 3, TargetUnion::Version),
        (CompareTarget::Create, 2, TargetUnion::CreateRevision),
        (CompareTarget::Mod, 4, TargetUnion::ModRevision),
        (CompareTarget::Lease, 5, TargetUnion::Lease),
    ];
    let holds = |compare| f.txn(transaction(vec![compare], vec![], vec![])).unwrap().succeeded;
    for (result, expected) in RESULTS {
        for (target, is, union) in numbers {
            for wanted in [is - 1, is, is + 1] {
                let holds = holds(compare("a", target, result, union(wanted)));
                assert_eq!(holds, expected(is.cmp(&wanted)), "{target:?} {is} {result:?} {wanted}");
            }
        }
        f.put("v", "m");
        for wanted in ["", "l", "m", "ma"] {
            let union = TargetUnion::Value(wanted.into());
            let holds = holds(compare("v", CompareTarget::Value, result, union));
            assert_eq!(holds, expected("m".cmp(wanted)), "value m {result:?} {wanted}");
        }
    }
    // Of a range, every key has to.
    for (revision, expected) in [(2, true), (3, false)] {
        let union = TargetUnion::ModRevision(revision);
        let mut range = compare("a", CompareTarget::Mod, CompareResult::Greater, union);
        range.range_end = "c".into();
        assert_eq!(holds(range), expected, "all changed after {revision}");
    }
}

#[test]
fn a_transaction_that_only_reads_needs_no_log() {
    let f = filled();
    let guard = |version| {
        let union = TargetUnion::Version(version);
        compare("a", CompareTarget::Version, CompareResult::Equal, union)
    };
    for version in [3, 4] {
        let request = pb::TxnRequest {
            compare: vec![guard(version)],
            success: vec![get_op("a", 0), get_op("b", 2)],
            failure: vec![get_op("b", 0)],
        };
        assert!(txn::is_readonly(&request));
        let read = f.store.txn_read(&request).unwrap();
        assert_eq!(read.succeeded, version == 3);
        assert_eq!(read.responses.len(), if version == 3 { 2 } else { 1 });
        assert_eq!(read, f.txn(request).unwrap(), "the log gives the same answer");
    }
    let future = then(vec![get_op("a", 99)]);
    assert!(matches!(
        f.store.txn_read(&future),
        Err(ReadError::Refused(Error::FutureRevision))
    ));
}

#[test]
fn what_a_transaction_needs_is_seen_in_either_branch() {
    let local = || {
        op(Request::RequestRange(pb::RangeRequest {
            key: "a".into(),
            serializable: true,
            ..Default::default()
        }))
    };
    let nested = |inner| op(Request::RequestTxn(transaction(vec![], vec![], vec![inner])));
    let delete = || op(Request::RequestDeleteRange(pb::DeleteRangeRequest::default()));
    // Only reads; reads that any member may answer; takes space.
    for (ops, expected) in [
        (vec![], (true, true, false)),
        (vec![local()], (true, true, false)),
        (vec![local(), get_op("a", 0)], (true, false, false)),
        (vec![local(), put_op("a", 0)], (false, false, true)),
        (vec![local(), delete()], (false, false, false)),
        (vec![nested(local())], (false, false, false)),
        (vec![nested(put_op("a", 0))], (false, false, true)),
    ] {
        for (success, failure) in [
            (ops.clone(), vec![]),
            (vec![], ops.clone()),
            (vec![local()], ops.clone()),
        ] {
            let request = transaction(vec![], success, failure);
            let is = (
                txn::is_readonly(&request),
                txn::is_serializable(&request),
                txn::has_put(&request),
            );
            assert_eq!(is, expected, "{request:?}");
        }
    }
}
