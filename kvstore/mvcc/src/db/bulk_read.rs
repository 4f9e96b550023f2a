//! Reads the records of a list: from the value cache where it has them, and the others from the disk.
//!
//! A list is in the order of keys, and the disk in the order of revisions. The place of each record in the response is
//! known beforehand. So the disk is read in its own order, by several threads, and each record is copied once.

use super::rocks_read::{RocksRecordReader, is_near};
use super::{Db, listed};
use crate::index::{Recorded, listed_bytes};
use crate::revision::Version;
use crate::state_machine::StorageError;
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of seeks, or of records that lie side by side, for which one more thread pays off.
const SEEKS_PER_THREAD: usize = 64;
const RECORDS_PER_THREAD: usize = 4096;
/// The number of portions in which a thread takes its work. Some parts of the disk are slower than others.
const PORTIONS_PER_THREAD: usize = 4;
/// The number of records that are looked up to learn whether the cache holds a whole piece of a list.
const SAMPLED_RECORDS: usize = 32;

/// The number of threads that all lists of this process may still start.
static FREE_HELPER_THREADS: LazyLock<AtomicUsize> =
    LazyLock::new(|| AtomicUsize::new(std::thread::available_parallelism().map_or(1, usize::from) - 1));

/// The right to start one more thread.
struct HelperPermit;

impl HelperPermit {
    fn try_acquire() -> Option<HelperPermit> {
        FREE_HELPER_THREADS
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |free| free.checked_sub(1))
            .ok()
            .map(|_| HelperPermit)
    }
}

impl Drop for HelperPermit {
    fn drop(&mut self) {
        FREE_HELPER_THREADS.fetch_add(1, Ordering::Relaxed);
    }
}

/// A reader of stored records, whose revisions must ascend. It does not look into the value cache.
pub struct RecordReader<'a> {
    db: &'a Db,
    rows: Option<RocksRecordReader<'a>>,
    looked_up: Option<Bytes>,
}

impl RecordReader<'_> {
    /// Returns the record of a version, or `None` if a compaction has taken it.
    pub fn read(&mut self, version: Version) -> Result<Option<&[u8]>, StorageError> {
        if let Some(rows) = &mut self.rows
            && let Some(record) = rows.read(version)?
        {
            return Ok(Some(record));
        }
        // The iterator does not see what was in the write queue when it was made.
        self.looked_up = self.db.uncached_data(version)?;
        Ok(self.looked_up.as_deref())
    }
}

/// A record that is not cached, and its place in the response.
struct Place<'a> {
    wanted: &'a Recorded,
    target: &'a mut [u8],
}

/// Counts the ascending versions that do not lie near the one before them.
fn count_seeks(versions: impl Iterator<Item = Version>) -> usize {
    let mut previous = None;
    versions
        .filter(|version| {
            !previous
                .replace(*version)
                .is_some_and(|previous| is_near(previous, *version))
        })
        .count()
}

impl Db {
    pub fn record_reader(&self) -> Result<RecordReader<'_>, StorageError> {
        let rows = match self {
            Db::Rocks(db) => Some(RocksRecordReader::new(db)?),
            Db::Memory(_) => None,
        };
        Ok(RecordReader {
            db: self,
            rows,
            looked_up: None,
        })
    }

    /// Estimates in how many different places of the disk these records must be read.
    pub fn estimate_seeks(&self, wanted: &[Recorded]) -> usize {
        let is_uncached = |recorded: &&Recorded| !self.value_cache().contains(recorded.version.rev);
        let step = (wanted.len() / SAMPLED_RECORDS).max(1);
        if !wanted.iter().step_by(step).any(|recorded| is_uncached(&recorded)) {
            return 0;
        }
        let mut uncached: Vec<_> = wanted
            .iter()
            .filter(is_uncached)
            .map(|recorded| recorded.version)
            .collect();
        uncached.sort_unstable_by_key(|version| version.rev);
        count_seeks(uncached.into_iter())
    }

    /// Returns the records in the given order, each as one of the `kvs` of a response.
    pub fn read_listed(&self, wanted: &[Recorded]) -> Result<Vec<u8>, StorageError> {
        let total_bytes = wanted.iter().map(|recorded| listed_bytes(recorded.bytes)).sum::<u64>() as usize;
        if !wanted
            .first()
            .is_some_and(|first| self.value_cache().contains(first.version.rev))
        {
            // The pages of a large zeroed buffer are first touched by the threads that fill them.
            let mut response = vec![0; total_bytes];
            self.fill_places(wanted, &mut response)?;
            return Ok(response);
        }
        let mut response = Vec::with_capacity(total_bytes);
        let mut rest = wanted;
        while let Some((recorded, later)) = rest.split_first()
            && let Some(appended) = self.value_cache().peek(recorded.version.rev, |record| {
                listed::check(recorded, record).map(|()| listed::append(record, &mut response))
            })
        {
            appended?;
            rest = later;
        }
        let appended_bytes = response.len();
        response.resize(total_bytes, 0);
        self.fill_places(rest, response.get_mut(appended_bytes..).unwrap_or_default())?;
        Ok(response)
    }

    /// Writes the records over the beginning of `response`.
    pub fn fill_places(&self, wanted: &[Recorded], mut response: &mut [u8]) -> Result<(), StorageError> {
        let mut uncached = Vec::new();
        for recorded in wanted {
            let target = response
                .split_off_mut(..listed_bytes(recorded.bytes) as usize)
                .ok_or_else(|| StorageError("a record has no place in its response".to_owned()))?;
            let cache = self.value_cache();
            match cache.peek(recorded.version.rev, |record| listed::write(recorded, record, target)) {
                Some(written) => written?,
                None => uncached.push(Place {
                    wanted: recorded,
                    target,
                }),
            }
        }
        if uncached.is_empty() {
            return Ok(());
        }
        self.value_cache().count_misses(uncached.len());
        uncached.sort_unstable_by_key(|place| place.wanted.version.rev);
        let seeks = count_seeks(uncached.iter().map(|place| place.wanted.version));
        let useful_threads = match self {
            Db::Rocks(_) => (seeks / SEEKS_PER_THREAD).max(uncached.len() / RECORDS_PER_THREAD),
            // A simulation has one thread.
            Db::Memory(_) => 1,
        };
        let helpers: Vec<_> = (1..useful_threads).map_while(|_| HelperPermit::try_acquire()).collect();
        let portion_len = uncached.len().div_ceil((helpers.len() + 1) * PORTIONS_PER_THREAD);
        let portions = Mutex::new(uncached.chunks_mut(portion_len));
        let read_portions = || self.read_portions(&|| portions.lock().next());
        std::thread::scope(|scope| {
            // If a thread cannot be started, the others do its work.
            let threads: Vec<_> = helpers
                .iter()
                .flat_map(|_| {
                    std::thread::Builder::new()
                        .name("kv-list".into())
                        .spawn_scoped(scope, read_portions)
                })
                .collect();
            let own_result = read_portions();
            threads
                .into_iter()
                .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .fold(own_result, Result::and)
        })
    }

    fn read_portions<'p, 'r: 'p>(
        &self,
        next_portion: &dyn Fn() -> Option<&'p mut [Place<'r>]>,
    ) -> Result<(), StorageError> {
        let mut reader = self.record_reader()?;
        while let Some(portion) = next_portion() {
            for Place { wanted, target } in portion {
                let record = reader.read(wanted.version)?;
                listed::write(wanted, record.ok_or_else(|| self.missing(wanted.version))?, target)?;
            }
        }
        Ok(())
    }
}
