//! What a store holds at once, and what it gives back.
use super::*;
use keelson_mvcc::{Commit, LogEntry, MemoryDisk};
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use std::sync::atomic::{AtomicUsize, Ordering};

const VALUE_BYTES: usize = 600 << 10;

/// Four puts of values that do not compress.
fn large_puts() -> Vec<LogEntry> {
    let mut random = TestRng::deterministic_rng(RngAlgorithm::XorShift);
    let put = |index: u64| {
        let mut value = vec![0; VALUE_BYTES];
        random.fill_bytes(&mut value);
        common::entry(index, common::put(index.to_string(), value, 0).encode())
    };
    (1..=4).map(put).collect()
}

#[test]
fn a_batch_ends_with_the_entry_that_takes_it_past_a_mebibyte() {
    let on_disk = Fixture::new();
    let in_memory = Store::open_in_memory(&MemoryDisk::default()).unwrap();
    for store in [&on_disk.store, &in_memory] {
        let batches = Arc::new(AtomicUsize::new(0));
        let counter = batches.clone();
        store.on_commit(move |moment| {
            counter.fetch_add(usize::from(moment == Commit::Ends), Ordering::Relaxed);
        });
        assert_eq!(store.apply(&large_puts()).unwrap().len(), 4);
        assert_eq!(batches.load(Ordering::Relaxed), 2);
        assert!(store.physical_bytes().unwrap() >= 4 * VALUE_BYTES as u64);
    }
}

#[test]
fn reclaiming_gives_back_the_space_of_compacted_values() {
    let f = Fixture::new();
    f.store.apply(&large_puts()).unwrap();
    f.store.flush().unwrap();
    (1..=4).for_each(|key| f.delete(&key.to_string()));
    assert_eq!(f.compact(f.put("last", "")), None);
    while f.store.trim_slice().unwrap() != Slice::Done {}
    assert!(f.store.physical_bytes().unwrap() >= 4 * VALUE_BYTES as u64);
    f.store.reclaim().unwrap();
    assert!(f.store.physical_bytes().unwrap() < VALUE_BYTES as u64);
    assert_eq!(f.range(all()).count, 1);
}
