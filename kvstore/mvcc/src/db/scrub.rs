//! Verifies the files of an open database.
//!
//! The scrub opens the directory a second time, read-only, as the next start would. That reads the manifest and every
//! table's index again, and a scan then verifies each block's checksum. Neither uses the live database's caches.
//!
//! The live database must delete no file while the second instance is open. So the scrub works in slices, between which
//! the files go that compactions have replaced. A compaction verifies what it reads, so no row escapes by moving.

use super::Cf;
use super::damage::is_damage;
use super::rocks::{self, Rocks};
use crate::meta;
use crate::state_machine::StorageError;
use rocksdb::{ColumnFamily, DB, ReadOptions};
use rustix::fs::{Advice, fadvise};
use std::collections::VecDeque;
use std::fs::{self, File};
use std::ops::ControlFlow;

const OPEN_FILES_MAX: i32 = 32;
const READAHEAD_BYTES: usize = 256 << 10;
/// The size of the rows in one slice.
const SLICE_BYTES: usize = 64 << 20;

/// Where a scrub reads the tables from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The disk itself, if the file system supports direct reads.
    Disk,
    PageCache,
}

/// The rows of a column family that a scrub has yet to read.
struct Unread {
    family: Cf,
    from: Vec<u8>,
    /// The last key at the end of the family's first slice. Without it, a scrub would never catch up with a busy store.
    last: Option<Vec<u8>>,
}

impl Rocks {
    /// Reads every table. `pace` gets the size of each row, and may sleep or end the scrub.
    pub fn scrub(&self, source: Source, pace: &mut dyn FnMut(usize) -> ControlFlow<()>) -> Result<(), StorageError> {
        self.scrub_in_slices(source, SLICE_BYTES, pace)
    }

    fn scrub_in_slices(
        &self,
        source: Source,
        slice_bytes: usize,
        pace: &mut dyn FnMut(usize) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        let mut unread = VecDeque::from(Cf::ALL.map(|family| Unread {
            family,
            from: Vec::new(),
            last: None,
        }));
        self.evict_manifest();
        while !unread.is_empty() {
            // A compaction must not delete the tables that the second instance has yet to read.
            self.damage.check(self.db().disable_file_deletions())?;
            let scrubbed = self.scrub_slice(source, slice_bytes, &mut unread, pace);
            scrubbed.and(self.damage.check(self.db().enable_file_deletions()))?;
        }
        Ok(())
    }

    /// Reads about `slice_bytes` from the front of `unread`, and removes them from it.
    fn scrub_slice(
        &self,
        source: Source,
        slice_bytes: usize,
        unread: &mut VecDeque<Unread>,
        pace: &mut dyn FnMut(usize) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        let second = self.open_checking_manifest(source)?;
        let mut read_bytes = 0;
        while let Some(range) = unread.front_mut() {
            let mut options = ReadOptions::default();
            options.fill_cache(false);
            options.set_readahead_size(READAHEAD_BYTES);
            let mut rows = second.raw_iterator_cf_opt(self.family_of(&second, range.family)?, options);
            rows.seek(&range.from);
            while let Some((key, value)) = rows.item()
                && range.last.as_deref().is_none_or(|last| key <= last)
            {
                if read_bytes >= slice_bytes {
                    range.from = key.to_vec();
                    if range.last.is_none() {
                        rows.seek_to_last();
                        range.last = rows.key().map(<[u8]>::to_vec);
                    }
                    return self.damage.check(rows.status());
                }
                read_bytes += key.len() + value.len();
                if pace(key.len() + value.len()).is_break() {
                    unread.clear();
                    return Ok(());
                }
                rows.next();
            }
            self.damage.check(rows.status())?;
            unread.pop_front();
        }
        Ok(())
    }

    /// Opens the second instance, and fails unless it has all that the live one has flushed.
    fn open_checking_manifest(&self, source: Source) -> Result<DB, StorageError> {
        let applied_index = |row: Option<&[u8]>| row.and_then(meta::decode_applied).map(|applied| applied.index);
        let flushed_index = applied_index(self.get_persisted(Cf::Meta, meta::APPLIED)?.as_deref());
        let second = match self.open_again(source) {
            // The live database may have been writing its manifest.
            Err(error) if is_damage(&error) => self.open_again(source),
            Err(_) => self.open_again(Source::PageCache),
            opened => opened,
        };
        let second = match second {
            // This is the error for a column family that the manifest does not name.
            Err(error) if error.kind() == rocksdb::ErrorKind::InvalidArgument => return Err(self.cut_manifest()),
            second => self.damage.check(second)?,
        };
        let stored_row = second.get_cf(self.family_of(&second, Cf::Meta)?, meta::APPLIED);
        // RocksDB takes a cut manifest for a crash, and opens an earlier state.
        if applied_index(self.damage.check(stored_row)?.as_deref()) < flushed_index {
            return Err(self.cut_manifest());
        }
        Ok(second)
    }

    fn family_of<'a>(&self, second: &'a DB, family: Cf) -> Result<&'a ColumnFamily, StorageError> {
        second.cf_handle(family.name()).ok_or_else(|| self.cut_manifest())
    }

    fn cut_manifest(&self) -> StorageError {
        let directory = self.db().path().display();
        self.damage
            .record(StorageError(format!("the manifest in {directory} has lost its end")))
    }

    fn open_again(&self, source: Source) -> Result<DB, rocksdb::Error> {
        let mut options = rocks::options();
        options.set_max_open_files(OPEN_FILES_MAX);
        options.set_use_direct_reads(source == Source::Disk);
        rocks::open_read_only(options, self.db().path())
    }

    /// Drops the files that RocksDB never reads directly from the page cache. Opening them reports what is missing.
    fn evict_manifest(&self) {
        for entry in fs::read_dir(self.db().path()).into_iter().flatten().flatten() {
            let name = entry.file_name();
            if (name == "CURRENT" || name.to_string_lossy().starts_with("MANIFEST-"))
                && let Ok(file) = File::open(entry.path())
            {
                let _ = fadvise(&file, 0, None, Advice::DontNeed);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::FileExt;
    use std::path::{Path, PathBuf};

    const ROWS: u32 = 100;
    const VALUE_BYTES: usize = 4096;
    const TEN_ROWS_BYTES: usize = 10 * VALUE_BYTES;

    /// Writes a table of rows that do not compress.
    fn write_table(db: &Rocks, keys: std::ops::Range<u32>) {
        let mut batch = db.batch().unwrap();
        for key in keys {
            let mut state = u64::from(key);
            let mut next_byte = || {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (state >> 56) as u8
            };
            let value: Vec<u8> = (0..VALUE_BYTES).map(|_| next_byte()).collect();
            batch.put(Cf::Data, &key.to_be_bytes(), &value);
        }
        db.write(batch.rows).unwrap();
        db.flush().unwrap();
    }

    fn store_with_one_table(directory: &Path) -> (Rocks, PathBuf) {
        let db = Rocks::open(directory, directory, 1 << 20).unwrap();
        write_table(&db, 0..ROWS);
        let table = directory.join(db.db().live_files().unwrap()[0].name.trim_start_matches('/'));
        (db, table)
    }

    #[test]
    fn damage_is_found_in_any_slice() {
        for row in (0..ROWS as usize).step_by(3) {
            let directory = tempfile::tempdir().unwrap();
            let (db, table) = store_with_one_table(directory.path());
            let file = File::options().write(true).open(table).unwrap();
            file.write_all_at(b"damage", (row * VALUE_BYTES + 100) as u64).unwrap();
            let scrubbed = db.scrub_in_slices(Source::Disk, TEN_ROWS_BYTES, &mut |_| ControlFlow::Continue(()));
            assert!(scrubbed.is_err() && db.damage.get().is_some(), "row {row}");
        }
    }

    #[test]
    fn an_obsolete_table_is_deleted_before_the_scrub_ends() {
        let directory = tempfile::tempdir().unwrap();
        let (db, table) = store_with_one_table(directory.path());
        let mut table_exists = Vec::new();
        let mut pace = |_| {
            if table_exists.is_empty() {
                write_table(&db, 0..ROWS);
                db.db()
                    .compact_range_cf(db.cf(Cf::Data).unwrap(), None::<&[u8]>, None::<&[u8]>);
            }
            table_exists.push(table.exists());
            ControlFlow::Continue(())
        };
        db.scrub_in_slices(Source::Disk, TEN_ROWS_BYTES, &mut pace).unwrap();
        assert_eq!(table_exists.len(), ROWS as usize, "each row is read once");
        assert_eq!([table_exists.first(), table_exists.last()], [Some(&true), Some(&false)]);
    }

    #[test]
    fn a_scrub_ends_although_rows_are_added_faster_than_it_reads() {
        let directory = tempfile::tempdir().unwrap();
        let (db, _) = store_with_one_table(directory.path());
        let mut rows_read = 0;
        let mut pace = |_| {
            if rows_read % 10 == 0 {
                let next_key = ROWS + 2 * rows_read;
                write_table(&db, next_key..next_key + 20);
            }
            rows_read += 1;
            assert!(rows_read <= ROWS);
            ControlFlow::Continue(())
        };
        db.scrub_in_slices(Source::Disk, TEN_ROWS_BYTES, &mut pace).unwrap();
    }

    #[test]
    fn flushes_and_compactions_beside_the_slices_are_no_damage() {
        let directory = tempfile::tempdir().unwrap();
        let (db, _) = store_with_one_table(directory.path());
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for index in 1..=60 {
                    let applied = crate::AppliedState {
                        index,
                        ..Default::default()
                    };
                    let mut batch = db.batch().unwrap();
                    batch.put(Cf::Meta, meta::APPLIED, &meta::encode_applied(&applied));
                    db.write(batch.rows).unwrap();
                    write_table(&db, 0..ROWS);
                }
            });
            while !writer.is_finished() {
                db.scrub_in_slices(Source::Disk, TEN_ROWS_BYTES, &mut |_| ControlFlow::Continue(()))
                    .unwrap();
            }
        });
        assert_eq!(db.damage.get(), None);
    }
}
