//! A scrub judges the files that it has read, even if a repair replaces them while it runs.

use crate::common::{self, next_entry, put};
use keelson_mvcc::{Rebuild, ScrubOutcome, StateMachine, Store};
use keelson_proto::mvccpb::KeyValue;
use std::fs::{self, File};
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

fn scrub(store: &Store) -> ScrubOutcome {
    store.scrub(&mut |_| ControlFlow::Continue(())).unwrap()
}

fn damage_the_largest_table(directory: &Path) {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let tables = paths.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let largest = tables.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let file = File::options().write(true).open(largest).unwrap();
    file.write_all_at(b"damage", file.metadata().unwrap().len() / 2)
        .unwrap();
}

fn repair(store: &Arc<Store>, copies: &[KeyValue]) {
    let mut rebuild = Rebuild::begin(store.clone()).unwrap();
    while !rebuild.copy_readable().unwrap() {}
    for (revision, key) in rebuild.needed() {
        let copy = copies.iter().find(|copy| copy.key == key).unwrap();
        rebuild.supply(revision, copy).unwrap();
    }
    rebuild.finish().unwrap();
}

#[test]
fn damage_that_is_repaired_during_a_scrub_is_its_outcome_and_no_error() {
    let directory = common::tempdir();
    let store = common::open(directory.path());
    for number in 0..500_u32 {
        let value: String = (0..50).map(|factor| (number * factor).to_string()).collect();
        let command = put(format!("key-{number}"), value, 0);
        store.apply(&[next_entry(&store, command.encode())]).unwrap();
    }
    store.flush().unwrap();
    let copies = store.range(&common::all()).unwrap().kvs;
    assert_eq!(scrub(&store), ScrubOutcome::Intact);

    damage_the_largest_table(directory.path());
    assert_eq!(scrub(&store), ScrubOutcome::Damaged);
    let outcome = store.scrub(&mut |_| {
        if store.damage().is_some() {
            repair(&store, &copies);
        }
        ControlFlow::Continue(())
    });
    assert_eq!(outcome.unwrap(), ScrubOutcome::Damaged);
    assert_eq!(store.damage(), None);
    assert_eq!(scrub(&store), ScrubOutcome::Intact);
    assert_eq!(store.range(&common::all()).unwrap().kvs, copies);
}
