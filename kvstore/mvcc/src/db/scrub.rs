//! Verifies the files of an open database.
//!
//! The scrub opens the directory a second time, read-only, as the next start would. That reads the manifest and every
//! table's index again, and a scan then verifies each block's checksum. Neither uses the live database's caches.

use super::Cf;
use super::damage::is_damage;
use super::rocks::{self, Rocks};
use crate::meta;
use crate::state_machine::StorageError;
use rocksdb::{DB, ReadOptions};
use rustix::fs::{Advice, fadvise};
use std::fs::{self, File};
use std::ops::ControlFlow;

const OPEN_FILES_MAX: i32 = 32;
const READAHEAD_BYTES: usize = 256 << 10;

/// Where a scrub reads the tables from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The disk itself, if the file system supports direct reads.
    Disk,
    PageCache,
}

impl Rocks {
    /// Reads every table. `pace` gets the size of each row, and may sleep or end the scrub.
    pub fn scrub(&self, source: Source, pace: &mut dyn FnMut(usize) -> ControlFlow<()>) -> Result<(), StorageError> {
        // A compaction must not delete the tables that the second instance has yet to read.
        self.damage.check(self.db().disable_file_deletions())?;
        let scrubbed = self.scrub_pinned_files(source, pace);
        scrubbed.and(self.damage.check(self.db().enable_file_deletions()))
    }

    fn scrub_pinned_files(
        &self,
        source: Source,
        pace: &mut dyn FnMut(usize) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        let applied_index = |row: Option<&[u8]>| row.and_then(meta::decode_applied).map(|applied| applied.index);
        let flushed_index = applied_index(self.get_persisted(Cf::Meta, meta::APPLIED)?.as_deref());
        self.evict_manifest();
        let second = match self.open_again(source) {
            // The live database may have been writing its manifest.
            Err(error) if is_damage(&error) => self.open_again(source),
            Err(_) => self.open_again(Source::PageCache),
            opened => opened,
        };
        let cut_manifest = || {
            let directory = self.db().path().display();
            self.damage
                .record(StorageError(format!("the manifest in {directory} has lost its end")))
        };
        let second = match second {
            // This is the error for a column family that the manifest does not name.
            Err(error) if error.kind() == rocksdb::ErrorKind::InvalidArgument => return Err(cut_manifest()),
            second => self.damage.check(second)?,
        };
        let mut stored_index = None;
        for family in Cf::ALL {
            let mut options = ReadOptions::default();
            options.fill_cache(false);
            options.set_readahead_size(READAHEAD_BYTES);
            let handle = second.cf_handle(family.name()).ok_or_else(cut_manifest)?;
            let mut rows = second.raw_iterator_cf_opt(handle, options);
            rows.seek_to_first();
            while let Some((key, value)) = rows.item() {
                if family == Cf::Meta && key == meta::APPLIED {
                    stored_index = applied_index(Some(value));
                }
                if pace(key.len() + value.len()).is_break() {
                    return Ok(());
                }
                rows.next();
            }
            self.damage.check(rows.status())?;
        }
        // RocksDB takes a cut manifest for a crash, and opens an earlier state.
        if stored_index < flushed_index {
            return Err(cut_manifest());
        }
        Ok(())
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
