//! A store whose writes are queued answers like one that writes at once, and its disk holds only what was released.

use crate::common::{self, compact, delete, next_entry, put};
use bytes::Bytes;
use keelson_mvcc::{Command, KeyRange, MemoryDisk, Reading, Slice, StateMachine, Store};
use keelson_proto::etcdserverpb as pb;
use proptest::prelude::*;
use std::sync::Arc;

#[derive(Clone, Debug)]
enum Step {
    /// A put of this key, with a value of this length.
    Put(u8, usize),
    Delete(u8),
    DeleteAll,
    /// A compaction so many revisions back.
    Compact(i64),
    SetQueuesWrites(bool),
    /// A write of the queue, except for so many entries.
    WriteQueued(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    // Some values are larger than the event ring, so that a watcher has to scan.
    let value_bytes = prop_oneof![60 => 0..200usize, 1 => Just(5 << 20)];
    let step = prop_oneof![
        12 => (0..8u8, value_bytes).prop_map(|(key, bytes)| Step::Put(key, bytes)),
        2 => (0..8u8).prop_map(Step::Delete),
        1 => Just(Step::DeleteAll),
        2 => (0..6i64).prop_map(Step::Compact),
        2 => prop::bool::weighted(0.7).prop_map(Step::SetQueuesWrites),
        2 => (0..5u64).prop_map(Step::WriteQueued),
    ];
    proptest::collection::vec(step, 1..40)
}

fn apply(store: &Store, command: &Command) {
    store.apply(&[next_entry(store, command.encode())]).unwrap();
}

/// Returns what every kind of read says, in a form that can be compared.
fn read_everything(store: &Arc<Store>) -> impl PartialEq + use<> {
    let oldest = store.compacted().max(1);
    let mut reads = Vec::new();
    for revision in [oldest, store.revision()] {
        let at_revision = |request| pb::RangeRequest { revision, ..request };
        let all = at_revision(common::range("/", "0"));
        let listed = match store.read(&all, 1).unwrap() {
            Reading::Pieces(mut listing) => listing.next(u64::MAX).unwrap().read().unwrap(),
            Reading::Cursor(_) => Vec::new(),
        };
        let single = store.point(&at_revision(common::range("/1", ""))).unwrap();
        reads.push((store.range(&all).unwrap(), listed, single));
    }
    let mut events = Vec::new();
    let mut next = oldest;
    while next <= store.revision() {
        let caught = store.catch_up(&KeyRange::new("/".into(), "0".into()), next).unwrap();
        for event in caught.revisions.iter().flat_map(|revision| &revision.events) {
            events.push(event.to_proto());
        }
        assert!(caught.next > next);
        next = caught.next;
    }
    let mut dump = store.dump();
    let versions: Vec<(_, Bytes)> = std::iter::from_fn(|| dump.next_version().unwrap()).collect();
    (reads, events, versions)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn every_read_sees_what_is_queued(steps in steps()) {
        let dir = common::tempdir();
        let plain = Store::open_in_memory(&MemoryDisk::default()).unwrap();
        let queuing = common::open(dir.path());
        queuing.set_value_cache_bytes(0);
        queuing.set_queues_writes(true);
        for step in steps {
            let command = match step {
                Step::Put(key, bytes) => put(format!("/{key}"), vec![key; bytes], 0),
                Step::Delete(key) => delete(format!("/{key}")),
                Step::DeleteAll => Command::DeleteRange(pb::DeleteRangeRequest {
                    key: "/".into(),
                    range_end: "0".into(),
                    prev_kv: true,
                }),
                Step::Compact(back) => compact((plain.revision() - back).max(1)),
                Step::SetQueuesWrites(queues) => {
                    queuing.set_queues_writes(queues);
                    continue;
                }
                Step::WriteQueued(kept) => {
                    queuing.write_queued(queuing.applied_state().index.saturating_sub(kept)).unwrap();
                    continue;
                }
            };
            let entry = [next_entry(&plain, command.encode())];
            prop_assert!(plain.apply(&entry).unwrap() == queuing.apply(&entry).unwrap());
            if matches!(command, Command::Compact(_)) {
                common::trim(&queuing);
            }
        }
        prop_assert!(read_everything(&plain) == read_everything(&queuing));
        queuing.write_queued(u64::MAX).unwrap();
        prop_assert_eq!(queuing.queued_writes(), None);
        prop_assert!(read_everything(&plain) == read_everything(&queuing));
    }
}

#[test]
fn queued_records_are_read_and_scanned_without_the_value_cache() {
    let dir = common::tempdir();
    let plain = Store::open_in_memory(&MemoryDisk::default()).unwrap();
    let queuing = common::open(dir.path());
    queuing.set_value_cache_bytes(0);
    // The large value pushes the earlier revisions out of the event ring.
    for (key, value_bytes) in [("/0", 10), ("/1", 10), ("/2", 5 << 20), ("/3", 10)] {
        let command = put(key, vec![1; value_bytes], 0);
        apply(&plain, &command);
        apply(&queuing, &command);
        queuing.set_queues_writes(true);
    }
    assert!(read_everything(&plain) == read_everything(&queuing));
}

#[test]
fn a_crash_leaves_nothing_of_what_was_queued() {
    let disk = MemoryDisk::default();
    let store = Store::open_in_memory(&disk).unwrap();
    apply(&store, &put("/1", "first", 0));
    store.set_queues_writes(true);
    apply(&store, &put("/1", "second", 0));
    store.set_queues_writes(false);
    apply(&store, &compact(3));
    store.write_queued(2).unwrap();
    assert_eq!(store.queued_writes().unwrap().last_index, 3);
    assert_eq!(common::trim(&store), Slice::Waiting);
    store.flush().unwrap();
    assert_eq!(store.durable_index().unwrap(), 2);
    assert_eq!(store.snapshot().unwrap().state().index, 2);

    let store = Store::open_in_memory(&disk).unwrap();
    let before_the_compaction = pb::RangeRequest {
        revision: 2,
        ..common::range("/1", "")
    };
    assert_eq!(store.range(&before_the_compaction).unwrap().kvs[0].value, "first");
}
