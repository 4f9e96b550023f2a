//! Requests that take long, and what readers see meanwhile.
use crate::common::*;
use keelson_mvcc::{Command, Commit, MemoryDisk, StateMachine, Store};
use keelson_proto::etcdserverpb as pb;
use pb::request_op::Request;
use std::sync::{Arc, mpsc};

/// More than one walk of the index visits.
const KEYS: u64 = 4200;

fn run(store: &Store, command: &Command) {
    store
        .apply(&[next_entry(store, command.encode())])
        .unwrap()
        .remove(0)
        .unwrap();
}

/// The keys from `k0000` on hang on lease 1, and `z` on lease 2.
fn filled() -> Arc<Store> {
    let store = Store::open_in_memory(&MemoryDisk::default()).unwrap();
    let commands = [grant(1, 60), grant(2, 60), put("z", "v", 2)]
        .into_iter()
        .chain((0..KEYS).map(|n| put(format!("k{n:04}"), "v", 1)));
    store
        .apply(&Vec::from_iter(
            (1..)
                .zip(commands)
                .map(|(index, command)| entry(index, command.encode())),
        ))
        .unwrap();
    store
}

/// Commands, and whether each is long.
fn commands() -> Vec<(Command, bool)> {
    let deletion = |end: &'static str| pb::DeleteRangeRequest {
        key: "k".into(),
        range_end: end.into(),
        prev_kv: false,
    };
    let txn = |request| {
        then(vec![
            op(Request::RequestPut(pb::PutRequest {
                key: "a".into(),
                ..Default::default()
            })),
            op(request),
        ])
    };
    let mut all = vec![
        (put("k0001", "longer", 0), false),
        (put("new", "", 0), false),
        (delete("z"), false),
        (revoke(2), false),
        (revoke(1), true),
    ];
    for (end, is_long) in [("k001", false), ("l", true)] {
        let compare = vec![pb::Compare {
            key: "k".into(),
            range_end: end.into(),
            ..Default::default()
        }];
        let guarded = pb::TxnRequest {
            compare,
            ..Default::default()
        };
        let inner = [
            Request::RequestDeleteRange(deletion(end)),
            Request::RequestRange(range("k", end)),
            Request::RequestTxn(guarded),
        ];
        all.extend(inner.map(|request| (Command::Txn(txn(request)), is_long)));
        all.push((Command::DeleteRange(deletion(end)), is_long));
    }
    all
}

fn everything_readable(store: &Arc<Store>) -> impl PartialEq + Send + use<> {
    let page = pb::RangeRequest { limit: 3, ..all() };
    let ranges = [
        all(),
        range("k0001", ""),
        range("z", ""),
        pb::RangeRequest {
            keys_only: true,
            ..page.clone()
        },
        pb::RangeRequest {
            revision: 4000,
            ..page.clone()
        },
    ];
    let answers = ranges.map(|r| {
        (
            store.range(&r).unwrap(),
            store.cursor(&r).unwrap().bytes,
            store.point(&r).unwrap(),
        )
    });
    let txn = store.txn_read(&then(vec![op(Request::RequestRange(page))])).unwrap();
    (
        answers,
        txn,
        store.leases(),
        store.applied_state(),
        store.revision(),
        store.ring().newest(),
    )
}

#[test]
fn a_brief_apply_stops_before_a_long_entry() {
    for (command, is_long) in commands() {
        let store = filled();
        let entries = [entry(9000, put("b", "", 0).encode()), entry(9001, command.encode())];
        assert_eq!(
            store.apply_briefly(&entries).unwrap().len(),
            2 - usize::from(is_long),
            "{command:?}"
        );
        if is_long {
            assert!(store.apply_briefly(&entries[1..]).unwrap().is_empty());
            assert_eq!(store.applied_state().index, 9000);
        }
    }
}

#[test]
fn until_a_batch_is_published_readers_get_the_state_before_it() {
    for (command, _) in commands() {
        let store = filled();
        let (before, weak, (sender, meanwhile)) =
            (everything_readable(&store), Arc::downgrade(&store), mpsc::channel());
        store.on_commit(move |moment| {
            if moment == Commit::Begins {
                sender.send(everything_readable(&weak.upgrade().unwrap())).ok().unwrap();
            }
        });
        run(&store, &command);
        assert!(meanwhile.try_recv().unwrap() == before, "{command:?}");
        assert!(everything_readable(&store) != before, "{command:?}");
    }
}

#[test]
fn a_key_is_found_behind_more_deleted_ones_than_a_walk_visits() {
    let store = filled();
    run(&store, &revoke(1));
    let first = pb::RangeRequest { limit: 1, ..all() };
    let found = store.range(&first).unwrap();
    assert_eq!((&found.kvs[0].key[..], found.count, found.more), (&b"z"[..], 1, false));
    let txn = then(vec![op(Request::RequestRange(first))]);
    assert!(store.is_long_txn(&txn));
    let read = keelson_mvcc::Reply::Txn(store.txn_read(&txn).unwrap());
    assert_eq!(
        store.apply(&[next_entry(&store, Command::Txn(txn).encode())]).unwrap(),
        [Ok(read)]
    );
}

#[test]
fn a_dump_knows_its_lengths_wherever_the_compaction_is() {
    let history = [
        put("a", "1", 0),
        put("a", "22", 0),
        delete("a"),
        put("b", [7; 300], 0),
        put("a", "", 0),
        delete("b"),
    ];
    for (compacted, is_trimmed) in (0..=7).flat_map(|at| [(at, false), (at, true)]) {
        let store = Store::open_in_memory(&MemoryDisk::default()).unwrap();
        history
            .iter()
            .chain([&compact(compacted)])
            .for_each(|command| run(&store, command));
        if is_trimmed {
            trim(&store);
        }
        let mut measured = store.dump();
        let unmeasured = store.dump();
        run(&store, &put("a", "later", 0));
        let lengths = Vec::from_iter(measured.lengths());
        for mut dump in [measured, unmeasured] {
            let given =
                std::iter::from_fn(|| dump.next_version().unwrap()).map(|(version, record)| (version, record.len()));
            assert_eq!(lengths, Vec::from_iter(given), "compacted at {compacted}");
        }
    }
}
