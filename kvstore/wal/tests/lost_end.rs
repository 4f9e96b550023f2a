//! A log that has lost its end is told from one that has crashed, and a scrub finds damage in an open log.
#![allow(clippy::unwrap_used)]

mod common;

use common::{append, copy_dir, entry, folder, read_all, vote, wait};
use keelson_wal::{Disk, EntryId, Inspection, Options, OsDisk, Wal};
use std::fs::{self, File};
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

const LAST: EntryId = EntryId { term: 1, index: 40 };
const LAST_VOTE_TERM: u64 = 7;

fn options(directory: &Path) -> Options {
    Options {
        end_mark: Some(directory.join("log-end")),
        ..common::options(directory)
    }
}

fn segment(directory: &Path, id: u64) -> PathBuf {
    directory.join(format!("{id:016x}.wal"))
}

/// Returns an open log of two segments, with a vote shortly before its end.
fn filled(directory: &Path) -> Wal {
    let wal = Wal::open(options(directory)).unwrap();
    wait(|done| wal.save_voters(vec![1, 2, 3], done)).unwrap();
    for index in 1..=LAST.index {
        if index == LAST.index {
            vote(&wal, LAST_VOTE_TERM).unwrap();
        }
        append(&wal, vec![entry(1, index, 80)]).unwrap();
    }
    assert_eq!(wal.stats().segments, 2);
    wal
}

fn used_bytes(segment: &[u8]) -> usize {
    segment.iter().rposition(|byte| *byte != 0).unwrap() + 1
}

/// Checks that the loss is reported with the last entry and vote, across restarts, until the recovery has ended.
fn assert_recovers(directory: &Path, case: &str) {
    assert!(Wal::open(options(directory)).is_err(), "{case}");
    for is_last_start in [false, true] {
        let inspection = Inspection::read(options(directory)).unwrap();
        let lost = inspection.lost_end().expect(case);
        assert_eq!((lost.last_written, lost.voters), (LAST, vec![1, 2, 3]), "{case}");
        let wal = Wal::resume(inspection).unwrap();
        assert_eq!(wal.state().vote.unwrap().term, LAST_VOTE_TERM, "{case}");
        if is_last_start {
            let next = read_all(&wal).len() as u64 + 1;
            append(&wal, (next..=LAST.index).map(|index| entry(1, index, 80)).collect()).unwrap();
            wait(|done| wal.end_recovery(done)).unwrap();
        }
    }
    let expected: Vec<_> = (1..=LAST.index).map(|index| entry(1, index, 80)).collect();
    assert_eq!(read_all(&Wal::open(options(directory)).unwrap()), expected, "{case}");
}

#[test]
fn an_end_that_is_cut_zeroed_or_deleted_anywhere_is_lost() {
    let original = folder();
    let _wal = filled(original.path());
    let intact = fs::read(segment(original.path(), 2)).unwrap();
    for length in 0..used_bytes(&intact) {
        for size in [length, intact.len()] {
            let copy = folder();
            copy_dir(original.path(), copy.path());
            let mut bytes = intact[..length].to_vec();
            bytes.resize(size, 0);
            fs::write(segment(copy.path(), 2), bytes).unwrap();
            // Zeros that begin inside the header's checksum look like any other damage to the header.
            if size > length && (125..128).contains(&length) {
                assert!(Wal::open(options(copy.path())).is_err());
                continue;
            }
            assert_recovers(copy.path(), &format!("{length} of {size} bytes are left"));
        }
    }
    for deleted in [&[2][..], &[1, 2]] {
        let copy = folder();
        copy_dir(original.path(), copy.path());
        deleted
            .iter()
            .for_each(|id| fs::remove_file(segment(copy.path(), *id)).unwrap());
        assert_recovers(copy.path(), &format!("segments {deleted:?} are deleted"));
    }
}

#[test]
fn a_cut_file_is_found_without_a_mark() {
    let directory = folder();
    drop(filled(directory.path()));
    fs::remove_file(directory.path().join("log-end")).unwrap();
    let path = segment(directory.path(), 2);
    let intact = fs::read(&path).unwrap();
    for length in 0..used_bytes(&intact) {
        fs::write(&path, &intact[..length]).unwrap();
        let lost = Inspection::read(options(directory.path())).unwrap().lost_end();
        assert!(lost.is_some_and(|lost| lost.voters.is_empty()), "{length} bytes");
    }
}

#[test]
fn a_version_that_keeps_no_mark_may_shorten_and_purge_the_log() {
    let directory = folder();
    drop(filled(directory.path()));
    let old_version = Wal::open(common::options(directory.path())).unwrap();
    wait(|done| old_version.truncate_after(Some(EntryId { term: 1, index: 5 }), done)).unwrap();
    drop(old_version);
    assert_eq!(Inspection::read(options(directory.path())).unwrap().lost_end(), None);

    let old_version = Wal::open(common::options(directory.path())).unwrap();
    append(&old_version, (6..200).map(|index| entry(2, index, 80)).collect()).unwrap();
    wait(|done| old_version.purge(EntryId { term: 2, index: 190 }, done)).unwrap();
    drop(old_version);
    assert_eq!(read_all(&Wal::open(options(directory.path())).unwrap()).len(), 9);
}

#[derive(Default)]
struct RecordingDisk(Mutex<Vec<&'static str>>);

impl Disk for RecordingDisk {
    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> std::io::Result<()> {
        self.0.lock().unwrap().push("write");
        OsDisk.write_at(file, bytes, offset)
    }

    fn sync(&self, _: &File) -> std::io::Result<()> {
        self.0.lock().unwrap().push("sync");
        Ok(())
    }

    fn write_end_mark(&self, _: &File, _: &[u8], sync: bool) -> std::io::Result<()> {
        self.0.lock().unwrap().push(if sync { "synced mark" } else { "mark" });
        Ok(())
    }
}

#[test]
fn the_mark_follows_the_sync_and_is_synced_for_a_vote_but_not_for_an_entry() {
    let directory = folder();
    let disk = Arc::new(RecordingDisk::default());
    let wal = Wal::open(Options {
        disk: disk.clone(),
        ..options(directory.path())
    })
    .unwrap();
    disk.0.lock().unwrap().clear();
    append(&wal, vec![entry(1, 1, 80)]).unwrap();
    vote(&wal, 2).unwrap();
    let calls = disk.0.lock().unwrap().clone();
    assert_eq!(calls, ["write", "sync", "mark", "write", "sync", "synced mark"]);
}

#[test]
fn a_scrub_finds_a_damaged_segment_and_a_purge_sets_it_aside() {
    let harms: [fn(&Path, File); 4] = [
        |_, file| file.write_all_at(b"?!", 20).unwrap(),
        |_, file| file.write_all_at(b"?!", 300).unwrap(),
        |_, file| file.set_len(300).unwrap(),
        |path, _| fs::remove_file(path).unwrap(),
    ];
    for id in [1, 2] {
        for harm in harms {
            let directory = folder();
            let wal = filled(directory.path());
            let scrub = || {
                wal.scrub(&mut |_| ControlFlow::Continue(()))
                    .map(|()| wal.damage())
                    .unwrap()
            };
            assert_eq!(scrub(), None);
            let path = segment(directory.path(), id);
            harm(&path, File::options().write(true).open(&path).unwrap());
            let existed = path.exists();
            assert!(scrub().unwrap().contains(path.to_str().unwrap()));

            wait(|done| wal.leave_damaged_segment(done)).unwrap();
            wait(|done| wal.purge(LAST, done)).unwrap();
            wal.close();
            assert_eq!(wal.damage(), None);
            assert_eq!(path.with_extension("damaged-1").exists(), existed);
            assert_eq!(Wal::open(options(directory.path())).unwrap().state().last, Some(LAST));
        }
    }
}
