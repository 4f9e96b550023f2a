//! Records that were read by key. RocksDB takes many times as long to find one, even in a block that it has cached.
//!
//! A record never changes, and nobody asks for one that a compaction has dropped. So nothing is ever invalidated.

use crate::revision::Version;
use crate::state_machine::StorageError;
use bytes::Bytes;
use quick_cache::{Weighter, sync::Cache};

/// What a record takes in the cache beside itself, bytes.
const OVERHEAD_BYTES: u64 = 80;
const USUAL_BYTES: usize = 1024;

type Key = (i64, u32);

#[derive(Clone)]
struct ByLength;

impl Weighter<Key, Bytes> for ByLength {
    fn weight(&self, _: &Key, record: &Bytes) -> u64 {
        record.len() as u64 + OVERHEAD_BYTES
    }
}

pub struct Records(Box<Cache<Key, Bytes, ByLength, ahash::RandomState>>);

impl Records {
    pub fn new(bytes: usize) -> Records {
        Records(Box::new(Cache::with(
            bytes / USUAL_BYTES,
            bytes as u64,
            ByLength,
            Default::default(),
            Default::default(),
        )))
    }

    pub fn get(
        &self,
        version: Version,
        read: impl FnOnce() -> Result<Option<Bytes>, StorageError>,
    ) -> Result<Option<Bytes>, StorageError> {
        let key = (version.rev.main, version.rev.sub);
        match self.0.get(&key) {
            None => Ok(read()?.inspect(|record| self.0.insert(key, record.clone()))),
            cached => Ok(cached),
        }
    }
}
