//! The value cache changes no response, holds each key's newest record, and is filled after a start.

use crate::common::{self, compact, delete, next_entry, put};
use keelson_mvcc::{Command, MemoryDisk, Reading, StateMachine, Store};
use keelson_proto::etcdserverpb as pb;
use std::ops::ControlFlow;
use std::sync::Arc;

const KEYS: usize = 2000;
const VALUE_BYTES: usize = 100;
const AMPLE_BYTES: usize = 8 << 20;

fn apply(store: &Store, command: Command) {
    store.apply(&[next_entry(store, command.encode())]).unwrap();
}

fn key(number: usize) -> String {
    format!("/k/{number:05}")
}

fn write_all_keys(store: &Store, letter: u8) {
    for number in 0..KEYS {
        apply(store, put(key(number), [letter; VALUE_BYTES], 0));
    }
}

fn fill(store: &Store) {
    store.fill_value_cache(&mut || ControlFlow::Continue(())).unwrap();
}

/// Returns a store that was just opened on keys which were written twice, and its disk.
fn reopened(cache_bytes: usize) -> (Arc<Store>, MemoryDisk) {
    let disk = MemoryDisk::default();
    let store = Store::open_in_memory(&disk).unwrap();
    write_all_keys(&store, b'a');
    write_all_keys(&store, b'b');
    store.flush().unwrap();
    let store = Store::open_in_memory(&disk).unwrap();
    store.set_value_cache_bytes(cache_bytes);
    (store, disk)
}

#[test]
fn after_the_fill_no_read_of_a_newest_value_needs_the_disk() {
    let (store, disk) = reopened(AMPLE_BYTES);
    fill(&store);
    assert_eq!(store.value_cache_usage().records, KEYS);
    disk.spoil_records(|_| true);

    let everything = common::range("/", "0");
    assert!(store.point(&common::range(&key(7), "")).unwrap().unwrap().1.is_some());
    let whole = store.range(&everything).unwrap();
    assert!(whole.kvs.len() == KEYS && whole.kvs.iter().all(|kv| kv.value[0] == b'b'));
    let Reading::Pieces(mut listing) = store.read(&everything, 1).unwrap() else {
        panic!("a long list is read in pieces");
    };
    let piece = listing.next(u64::MAX).unwrap();
    assert_eq!(piece.estimate_seeks(), 0);
    assert_eq!(piece.read().unwrap().len() as u64, piece.bytes());
    apply(
        &store,
        Command::Put(pb::PutRequest {
            key: key(7).into(),
            prev_kv: true,
            ..Default::default()
        }),
    );
    let revisions = store.ring().since(store.revision() - 1, 1).unwrap();
    let previous = revisions[0].events[0].previous_kv(&store).unwrap().unwrap();
    assert_eq!(previous.value[0], b'b');
    assert_eq!(store.damage(), None);

    let past = pb::RangeRequest {
        revision: KEYS as i64,
        ..everything
    };
    assert!(store.range(&past).is_err(), "older values are on the disk");
}

#[test]
fn a_cache_that_is_too_small_is_filled_with_what_was_written_last() {
    let (store, disk) = reopened(200_000);
    fill(&store);
    let usage = store.value_cache_usage();
    assert!((150_000..=200_000).contains(&usage.bytes), "{usage:?}");
    disk.spoil_records(|_| true);
    let is_cached = |number: &usize| store.point(&common::range(&key(*number), "")).is_ok();
    assert_eq!((0..KEYS / 3).filter(is_cached).count(), 0);
    assert_eq!((KEYS / 3..KEYS).filter(is_cached).count(), usage.records);
}

#[test]
fn replaced_and_deleted_records_leave() {
    let (store, _) = reopened(AMPLE_BYTES);
    for letter in b'c'..=b'f' {
        write_all_keys(&store, letter);
    }
    let records = store.value_cache_usage().records;
    assert!((KEYS..KEYS * 3 / 2).contains(&records), "{records}");
    for number in 0..KEYS / 2 {
        apply(&store, delete(key(number)));
    }
    apply(&store, compact(store.revision()));
    common::trim(&store);
    assert_eq!(store.value_cache_usage().records, KEYS / 2);
}

#[test]
fn a_read_of_one_key_caches_only_its_newest_version() {
    let (store, _) = reopened(AMPLE_BYTES);
    for (revision, records) in [(KEYS as i64, 0), (0, 1)] {
        let request = pb::RangeRequest {
            revision,
            ..common::range(&key(7), "")
        };
        assert!(store.point(&request).unwrap().unwrap().1.is_some());
        assert_eq!(store.value_cache_usage().records, records);
    }
}

#[test]
fn an_installed_snapshot_keeps_the_limit_and_asks_for_a_fill() {
    let (source, _) = reopened(0);
    let store = Store::open_in_memory(&MemoryDisk::default()).unwrap();
    store.set_value_cache_bytes(AMPLE_BYTES);
    apply(&store, put("of another history", "x", 0));
    let (sender, replacements) = std::sync::mpsc::channel();
    store.on_database_replaced(move || sender.send(()).unwrap());
    let mut reader = source.snapshot().unwrap();
    let mut writer = store.begin_install().unwrap();
    let mut token = Some(bytes::Bytes::new());
    while let Some(after) = token {
        let chunk = reader.chunk(&after, 1 << 20).unwrap();
        writer.add(chunk.data).unwrap();
        token = chunk.next;
    }
    writer.finish().unwrap();
    assert_eq!(replacements.try_iter().count(), 1);
    assert_eq!(store.value_cache_usage().records, 0);
    fill(&store);
    assert_eq!(store.value_cache_usage().records, KEYS);
}

#[test]
fn each_kind_of_read_counts_the_values_that_are_not_cached() {
    for (cache_bytes, expected_misses) in [(0, 1 + 2 * KEYS), (AMPLE_BYTES, 0)] {
        let (store, _disk) = reopened(cache_bytes);
        fill(&store);
        let everything = common::range("/", "0");
        store.point(&common::range(&key(7), "")).unwrap();
        store.range(&everything).unwrap();
        let Reading::Pieces(mut listing) = store.read(&everything, 1).unwrap() else {
            panic!("a long list is read in pieces");
        };
        while listing.keys_left() > 0 {
            listing.next(u64::MAX).unwrap().read().unwrap();
        }
        assert_eq!(store.value_cache_usage().misses, expected_misses);
    }
}
