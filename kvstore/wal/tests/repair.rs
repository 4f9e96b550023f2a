//! A log with damage before its end names what is damaged, and takes copies of it.
#![allow(clippy::unwrap_used)]

use keelson_wal::{Entry, EntryId, Error, Inspection, Options, Vote, Wal};
use std::fs;
use std::path::{Path, PathBuf};

const LAST_VOTE: Vote = Vote {
    term: 3,
    node: 1,
    committed: true,
};

fn options(root: &Path) -> Options {
    Options {
        end_mark: Some(root.join("log-end")),
        segment_bytes: 4096,
        ..Options::new(root)
    }
}

fn entry(term: u64, index: u64) -> Entry {
    Entry {
        id: EntryId { term, index },
        tag: 1,
        payload: format!("{term}-{index:0300}").into(),
    }
}

/// Writes three terms over four segments, each term replacing the last entries of the one before.
fn write_log(root: &Path) -> Vec<Entry> {
    let wal = Wal::open(options(root)).unwrap();
    for (term, indexes) in [(1, 1..=15), (2, 13..=26), (3, 26..=36)] {
        wal.save_vote(Vote { term, ..LAST_VOTE }, Box::new(drop)).unwrap();
        wal.truncate_after(wal.id_at(indexes.start() - 1), Box::new(drop))
            .unwrap();
        wal.append(indexes.map(|index| entry(term, index)).collect(), Box::new(drop))
            .unwrap();
    }
    wal.read(1, u64::MAX, usize::MAX).unwrap()
}

/// Opens the log, checks everything that it holds against `written`, and returns whether it has kept its end.
fn check(root: &Path, written: &[Entry], applied_index: u64, case: &str) -> bool {
    let mut inspection = Inspection::read(options(root)).expect(case);
    inspection.skip_applied_damage(applied_index).unwrap();
    let is_cut = inspection.lost_end().is_some();
    let first = inspection.required_state_index() as usize;
    let wal = Wal::resume(inspection).expect(case);
    assert_eq!(wal.state().vote, Some(LAST_VOTE), "{case}");
    for expected in written[first..].iter().filter(|_| !is_cut) {
        let EntryId { term, index } = expected.id;
        if let Err(error) = wal.read(index, index + 1, 0) {
            assert!(
                matches!(error, Error::DamagedEntry { .. }) && wal.damage().is_some(),
                "{case}"
            );
            wal.supply(entry(term + 1, index));
            assert_eq!(
                wal.first_missing_entry(),
                Some(index),
                "{case}: a copy of another term was taken"
            );
            wal.supply(expected.clone());
        }
        assert_eq!(
            wal.read(index, index + 1, 0).unwrap(),
            std::slice::from_ref(expected),
            "{case}"
        );
    }
    !is_cut
}

#[test]
fn damage_anywhere_gives_the_right_entries_or_a_lost_end() {
    let original = tempfile::tempdir().unwrap();
    let written = write_log(original.path());
    let read = |file: fs::DirEntry| (PathBuf::from(file.file_name()), fs::read(file.path()).unwrap());
    let files: Vec<_> = fs::read_dir(original.path())
        .unwrap()
        .map(Result::unwrap)
        .map(read)
        .collect();
    let mut outcomes = Vec::new();
    for (damaged_name, bytes) in files
        .iter()
        .filter(|(name, _)| name.extension().is_some_and(|end| end == "wal"))
    {
        for offset in (0..bytes.len()).step_by(29) {
            let length = [1, 40, 900][offset % 3];
            let applied_index = [0, 30][offset % 2];
            let root = tempfile::tempdir().unwrap();
            for (name, mut bytes) in files.clone() {
                if name == *damaged_name {
                    bytes
                        .iter_mut()
                        .skip(offset)
                        .take(length)
                        .for_each(|byte| *byte ^= 0x10);
                }
                fs::write(root.path().join(name), bytes).unwrap();
            }
            let case = format!("{length} bytes at {offset} of {}", damaged_name.display());
            // A crash during the repair must change nothing.
            let [first, second] = [(); 2].map(|()| check(root.path(), &written, applied_index, &case));
            assert_eq!(first, second, "{case}");
            outcomes.push(first);
        }
    }
    let cuts = outcomes.iter().filter(|has_kept_end| !**has_kept_end).count();
    assert!((1..outcomes.len() / 8).contains(&cuts), "{cuts} of {}", outcomes.len());
}

#[test]
fn the_entries_beyond_a_size_are_named() {
    let root = tempfile::tempdir().unwrap();
    write_log(root.path());
    let wal = Wal::open(options(root.path())).unwrap();
    // A segment holds eleven of these entries.
    assert_eq!(
        [0, 4096, 1 << 20].map(|bytes| wal.last_entry_beyond(bytes)),
        [Some(36), Some(25), None]
    );
}
