//! Sets the limit of the value cache, and fills the cache from the disk after a start.

use crate::db::{Db, ValueCacheUsage, cached_bytes};
use crate::index::Recorded;
use crate::state_machine::StorageError;
use crate::store::Store;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The number of spans into which the revisions are divided, to find those whose records fit into the cache.
const REVISION_SPANS: usize = 1024;
/// The number of records that one iterator reads. While it lives, RocksDB cannot delete files.
const RECORDS_PER_STEP: usize = 256;

impl Store {
    /// Sets how much memory the newest records may take. With 0, every read goes to RocksDB.
    pub fn set_value_cache_bytes(&self, limit_bytes: usize) {
        // The lock keeps the database from being replaced meanwhile.
        let _state = self.state.read();
        self.db.load().value_cache().set_limit_bytes(limit_bytes);
    }

    pub fn value_cache_usage(&self) -> ValueCacheUsage {
        self.db.load().value_cache().usage()
    }

    /// Sets what is called when a snapshot or a repair has replaced the database, which empties the value cache. It has
    /// to be quick. Only the first one set counts.
    pub fn on_database_replaced(&self, observer: impl Fn() + Send + Sync + 'static) {
        let _ = self.replacement_observer.set(Box::new(observer));
    }

    /// Puts another database in the place of the open one, and returns that. The caller holds the state's lock.
    pub(crate) fn replace_database(&self, new: Arc<Db>) -> Arc<Db> {
        new.value_cache()
            .set_limit_bytes(self.db.load().value_cache().limit_bytes());
        let old = self.db.swap(new);
        old.retire();
        if let Some(observer) = self.replacement_observer.get() {
            observer();
        }
        old
    }

    /// Reads the newest record of each key into the value cache, and evicts nothing. If not all fit, those that were
    /// written last are preferred. It blocks, while reads and writes go on. `pace` is called between its steps, and may
    /// sleep or end it.
    pub fn fill_value_cache(&self, pace: &mut dyn FnMut() -> ControlFlow<()>) -> Result<(), StorageError> {
        let db = self.db.load_full();
        let cache = db.value_cache();
        for step in self.records_to_cache(&db).chunks(RECORDS_PER_STEP) {
            if pace().is_break() || !Arc::ptr_eq(&db, &self.db.load()) {
                break;
            }
            let mut reader = db.record_reader()?;
            for recorded in step {
                // A key may have been written again, and its record compacted, since the index was read.
                if let Some(record) = reader.read(recorded.version)? {
                    cache.insert_if_room(recorded.version.rev, record);
                }
            }
        }
        Ok(())
    }

    /// Returns the newest records for which the cache has room, in the order of their revisions.
    fn records_to_cache(&self, db: &Db) -> Vec<Recorded> {
        let cache = db.value_cache();
        let usage = cache.usage();
        let free_bytes = usage.limit_bytes.saturating_sub(usage.bytes);
        if free_bytes == 0 {
            return Vec::new();
        }
        let revision = self.revision();
        let for_each_candidate = |visit: &mut dyn FnMut(Recorded)| {
            self.any_key(|_, entry| {
                if let Some(recorded) = entry.recorded_at(revision)
                    && entry.is_live()
                    && recorded.version == entry.latest()
                    && cache.accepts(recorded.bytes as usize)
                    && !cache.contains(recorded.version.rev)
                {
                    visit(recorded);
                }
                false
            });
        };
        let span_revisions = revision / REVISION_SPANS as i64 + 1;
        let span_of = |recorded: &Recorded| (recorded.version.rev.main / span_revisions) as usize;
        let mut span_bytes = vec![0; REVISION_SPANS];
        for_each_candidate(&mut |recorded| {
            if let Some(bytes) = span_bytes.get_mut(span_of(&recorded)) {
                *bytes += cached_bytes(recorded.bytes as usize);
            }
        });
        // All spans after this one fit whole, and it gets the bytes that they leave.
        let mut oldest_span = 0;
        let mut bytes_left = free_bytes;
        for (span, bytes) in span_bytes.into_iter().enumerate().rev() {
            oldest_span = span;
            if bytes > bytes_left || span == 0 {
                break;
            }
            bytes_left -= bytes;
        }
        let mut records = Vec::new();
        for_each_candidate(&mut |recorded| {
            let bytes = cached_bytes(recorded.bytes as usize);
            if span_of(&recorded) > oldest_span {
                records.push(recorded);
            } else if span_of(&recorded) == oldest_span && bytes <= bytes_left {
                bytes_left -= bytes;
                records.push(recorded);
            }
        });
        records.sort_unstable_by_key(|recorded| recorded.version.rev);
        records
    }
}
