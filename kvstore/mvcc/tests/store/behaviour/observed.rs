//! What others see of a store: alarms, leases, events, counts.
use super::*;
use keelson_mvcc::{Commit, Counts, KeyRange, LeaseChange};
use std::sync::Mutex;

#[test]
fn a_corrupt_member_takes_no_write_of_any_kind_and_still_answers() {
    let f = Fixture::new();
    f.put("a", "1");
    f.apply(grant(1, 60)).unwrap();
    let alarm = |action, alarm| {
        let request = pb::AlarmRequest {
            action,
            member_id: 9,
            alarm,
        };
        match f.apply(Command::Alarm(request)) {
            Ok(Reply::Alarm(answer)) => answer.alarms.len(),
            other => panic!("{other:?}"),
        }
    };
    let (get, activate, deactivate) = (0, 1, 2);
    let corrupt = pb::AlarmType::Corrupt as i32;
    assert_eq!(alarm(activate, 0), 0, "an alarm of no kind is none");
    assert_eq!(alarm(deactivate, corrupt), 0, "it is not raised");
    assert_eq!(alarm(activate, corrupt), 1);
    assert_eq!(alarm(get, corrupt), 0);
    assert_eq!(f.store.alarms(), [(9, corrupt)]);
    for write in [
        common::put("a", "", 0),
        common::delete("a"),
        Command::Txn(pb::TxnRequest::default()),
        Command::Compact(pb::CompactionRequest::default()),
        grant(2, 9),
        revoke(1),
    ] {
        let what = format!("{write:?}");
        assert_eq!(f.apply(write), Err(Error::Corrupt), "{what}");
    }
    assert_eq!(f.range(all()).count, 1);
    assert_eq!(alarm(deactivate, corrupt), 1);
    assert_eq!(f.store.alarms(), []);
    f.put("a", "2");
}

#[test]
fn what_is_left_of_a_lease_outlives_the_process() {
    let f = Fixture::new();
    let told = Arc::new(Mutex::new(Vec::new()));
    let tell = told.clone();
    f.store.on_lease_change(move |change| tell.lock().unwrap().push(change));
    f.apply(grant(5, 600)).unwrap();
    f.apply(grant(6, 600)).unwrap();
    let left = |id, remaining_ttl| pb::LeaseCheckpoint { id, remaining_ttl };
    let checkpoints = vec![left(5, 77), left(4, 1)];
    f.apply(Command::LeaseCheckpoint(pb::LeaseCheckpointRequest { checkpoints }))
        .unwrap();
    f.apply(revoke(6)).unwrap();
    assert_eq!(f.store.lease_ttl(5), Some((600, 77)));
    let granted = |id| LeaseChange::Granted { id, ttl_seconds: 600 };
    let expected = [granted(5), granted(6), LeaseChange::Revoked { id: 6 }];
    assert_eq!(*told.lock().unwrap(), expected);
    f.store.flush().unwrap();
    let left = common::copy_as_after_a_crash(&f.dir);
    let store = common::open(left.path());
    assert_eq!(store.leases(), [(5, 600, 77)]);
}

#[test]
fn a_put_may_keep_the_value_or_the_lease() {
    let f = Fixture::new();
    f.apply(grant(5, 60)).unwrap();
    let put = |value: &str, lease, ignore_value, ignore_lease| {
        let request = pb::PutRequest {
            key: "a".into(),
            value: value.to_owned().into(),
            lease,
            ignore_value,
            ignore_lease,
            ..Default::default()
        };
        f.apply(Command::Put(request)).map(|_| {
            let now = f.range(all()).kvs.remove(0);
            (now.value, now.lease, f.store.lease_keys(5).len())
        })
    };
    assert_eq!(put("x", 0, false, true), Err(Error::KeyNotFound));
    assert_eq!(put("1", 5, false, false), Ok(("1".into(), 5, 1)));
    assert_eq!(put("2", 0, false, true), Ok(("2".into(), 5, 1)));
    assert_eq!(put("", 0, true, false), Ok(("2".into(), 0, 0)));
    assert_eq!(put("", 5, true, false), Ok(("2".into(), 5, 1)));
    assert_eq!(put("", 0, true, true), Ok(("2".into(), 5, 1)));
}

/// Revisions, whether they are deletions, and keys, as a watcher gets them from `from` on.
fn watched(f: &Fixture, from: i64) -> Vec<(i64, i32, Bytes)> {
    let range = KeyRange::new(Bytes::from_static(b"k"), Bytes::from_static(b"l"));
    let (mut seen, mut from) = (Vec::new(), from);
    loop {
        let caught = f.store.catch_up(&range, from).unwrap();
        assert_eq!(caught.current, f.store.revision());
        assert!(caught.next > from || from > caught.current, "it goes on");
        for event in caught.revisions.iter().flat_map(|r| &r.events) {
            let wire = event.to_proto();
            if range.contains(&event.kv.key) {
                seen.push((event.kv.mod_revision, wire.r#type, wire.kv.unwrap().key));
            }
        }
        from = caught.next;
        if from > caught.current {
            return seen;
        }
    }
}

#[test]
fn a_watcher_that_is_far_behind_gets_every_event_once_and_in_order() {
    let f = Fixture::new();
    let mut expected = Vec::new();
    // More than the ring holds in bytes, with revisions that are not asked for between.
    let large = "x".repeat(100_000);
    for n in 0..60 {
        let key = format!("k{}", n % 7);
        expected.push((f.put(&key, &large), 0, Bytes::from(key.clone())));
        f.put("other", "");
        if n % 5 == 0 {
            f.delete(&key);
            expected.push((f.store.revision(), 1, key.into()));
        }
    }
    let newest = f.store.revision();
    assert!(f.store.ring().since(1, 1).is_none(), "the ring is shorter");
    for from in [1, 2, 3, 60, newest - 3, newest, newest + 1, newest + 9] {
        let expected: Vec<_> = expected.iter().filter(|e| e.0 >= from).cloned().collect();
        assert_eq!(watched(&f, from), expected, "from {from}");
    }
}

#[test]
fn metrics_tell_what_was_done() {
    let f = Fixture::new();
    let moments = Arc::new(Mutex::new(Vec::new()));
    let tell = moments.clone();
    f.store.on_commit(move |moment| tell.lock().unwrap().push(moment));
    f.put("a", "123");
    f.put("a", "4");
    f.delete("a");
    let request = then(vec![put_op("b", 0), put_op("c", 0)]);
    f.txn(request).unwrap();
    f.range(all());
    f.store.txn_read(&pb::TxnRequest::default()).unwrap();
    let cursor = f.store.cursor(&all()).unwrap();
    assert_eq!(f.store.open_readers(), 1);
    drop(cursor);
    assert_eq!(f.store.open_readers(), 0);
    assert_eq!(f.compact(5), None);
    while f.store.trim_slice().unwrap() != Slice::Done {}
    let expected = Counts {
        puts: 4,
        deletes: 1,
        txns: 2,
        ranges: 2,
        put_bytes: 4 + 2 + 2,
        trimmed_versions: 3,
    };
    assert_eq!(f.store.counts(), expected);
    moments
        .lock()
        .unwrap()
        .retain(|m| !matches!(m, Commit::Opens | Commit::Executed { .. }));
    assert_eq!(*moments.lock().unwrap(), [Commit::Begins, Commit::Ends].repeat(5));
}

#[test]
fn every_event_of_a_transaction_has_the_previous_value_from_before_it() {
    let f = Fixture::new();
    f.put("k", "before");
    let delete = op(Request::RequestDeleteRange(pb::DeleteRangeRequest {
        key: "k".into(),
        ..Default::default()
    }));
    let success = vec![put_op("k", 0), put_op("k", 0), delete];
    f.txn(then(success)).unwrap();
    let revisions = f.store.ring().since(2, 1).unwrap();
    let previous = revisions[0]
        .events
        .iter()
        .map(|e| e.previous_kv(&f.store).unwrap().unwrap().value);
    assert_eq!(previous.collect::<Vec<_>>(), ["before"; 3]);
}

#[test]
fn the_ring_of_events_stays_within_four_mebibytes() {
    let (f, value) = (Fixture::new(), "x".repeat(1 << 20));
    for _ in 0..10 {
        f.put("k", &value);
        let ring = f.store.ring();
        assert!(ring.since(ring.newest() - 4, 9).is_none());
    }
    assert_eq!(f.store.ring().since(8, 9).unwrap().len(), 3);
}
