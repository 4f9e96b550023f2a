//! Reads records out of RocksDB in the order of their revisions, so that no block is read twice.

use super::Cf;
use super::rocks::Rocks;
use crate::revision::Version;
use crate::state_machine::StorageError;
use rocksdb::{DB, DBRawIteratorWithThreadMode as RawIterator, ReadOptions};

/// The number of rows that cost about as much to step over as one seek does.
const STEPPED_ROWS_MAX: u32 = 8;

/// An iterator over `data` that only moves forward. It keeps its block between two reads, and fills no cache.
pub struct RocksRecordReader<'a> {
    db: &'a Rocks,
    rows: RawIterator<'a, DB>,
    previous: Option<Version>,
}

/// Returns whether the record of `later` probably lies a few rows after that of `earlier`.
pub fn is_near(earlier: Version, later: Version) -> bool {
    let rows_between = if later.rev.main == earlier.rev.main {
        i64::from(later.rev.sub) - i64::from(earlier.rev.sub)
    } else {
        later.rev.main - earlier.rev.main + i64::from(later.rev.sub)
    };
    rows_between <= i64::from(STEPPED_ROWS_MAX)
}

impl<'a> RocksRecordReader<'a> {
    pub fn new(db: &'a Rocks) -> Result<Self, StorageError> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        Ok(RocksRecordReader {
            db,
            rows: db.db().raw_iterator_cf_opt(db.cf(Cf::Data)?, options),
            previous: None,
        })
    }

    /// Returns the record of a version that is later than all those read before.
    pub fn read(&mut self, version: Version) -> Result<Option<&[u8]>, StorageError> {
        let key = version.data_key();
        let previous = self.previous.replace(version);
        if !(previous.is_some_and(|previous| is_near(previous, version)) && self.step_to(&key)) {
            self.rows.seek(key);
        }
        match self.rows.item() {
            Some((found, record)) if found == key => Ok(Some(record)),
            _ => self.db.damage.check(self.rows.status()).map(|()| None),
        }
    }

    /// Steps over a few rows, and returns whether that has reached or passed the key.
    fn step_to(&mut self, key: &[u8]) -> bool {
        for _ in 0..STEPPED_ROWS_MAX {
            match self.rows.key() {
                Some(found) if found < key => self.rows.next(),
                Some(_) => return true,
                None => return false,
            }
        }
        self.rows.key().is_some_and(|found| found >= key)
    }
}
