//! The engine of simulations: ordered maps in two layers, what is written and what is flushed.
//!
//! It has RocksDB's contract and none of its threads: nothing is durable until a flush, a flush is atomic, and a store
//! that is opened again stands at the last one. The same calls in the same order give the same rows.

use super::damage::DamageRecord;
use super::{Cf, ValueCache, WriteQueue};
use crate::state_machine::StorageError;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

type Rows = BTreeMap<Bytes, Bytes>;
/// The rows that can no longer be read.
type SpoiledRows = Arc<Mutex<BTreeSet<(Cf, Bytes)>>>;

/// All column families, by their numbers. A clone shares the maps until one of the two is written to.
#[derive(Clone, Default)]
struct Tables {
    rows: [Arc<Rows>; Cf::ALL.len()],
    bytes: u64,
}

impl Tables {
    fn rows(&self, cf: Cf) -> &Arc<Rows> {
        let [meta, key, data] = &self.rows;
        match cf {
            Cf::Meta => meta,
            Cf::Key => key,
            Cf::Data => data,
        }
    }

    fn set(&mut self, cf: Cf, key: Bytes, value: Option<Bytes>) {
        let [meta, of_key, data] = &mut self.rows;
        let rows = Arc::make_mut(match cf {
            Cf::Meta => meta,
            Cf::Key => of_key,
            Cf::Data => data,
        });
        let key_bytes = key.len();
        let size = |value: &Bytes| (key_bytes + value.len()) as u64;
        self.bytes += value.as_ref().map_or(0, size);
        let before = match value {
            Some(value) => rows.insert(key, value),
            None => rows.remove(&key),
        };
        self.bytes = self.bytes.saturating_sub(before.as_ref().map_or(0, size));
    }
}

#[derive(Default)]
struct Persisted {
    tables: Tables,
    /// Counts what was opened: only the latest may still flush, as a process that died no longer does.
    owner: u64,
    failing: bool,
    spoiled: SpoiledRows,
}

/// What outlives a crash of a store in memory. Clones are the same disk.
#[derive(Clone, Default)]
pub struct MemoryDisk {
    persisted: Arc<Mutex<Persisted>>,
}

impl MemoryDisk {
    /// While true, every flush fails, and nothing becomes durable.
    pub fn set_failing(&self, failing: bool) {
        self.persisted.lock().failing = failing;
    }

    /// Makes the flushed records unreadable whose revisions `is_chosen` accepts, and returns their number.
    pub fn spoil_records(&self, is_chosen: impl Fn(i64) -> bool) -> usize {
        let persisted = self.persisted.lock();
        let keys = persisted.tables.rows(Cf::Data).keys();
        let chosen =
            keys.filter(|key| crate::Version::from_data_key(key).is_some_and(|version| is_chosen(version.rev.main)));
        chosen
            .filter(|&key| persisted.spoiled.lock().insert((Cf::Data, key.clone())))
            .count()
    }

    /// Returns whether a flushed row is unreadable.
    pub fn is_spoiled(&self) -> bool {
        let persisted = self.persisted.lock();
        persisted
            .spoiled
            .lock()
            .iter()
            .any(|(family, key)| persisted.tables.rows(*family).contains_key(key))
    }

    fn own(&self, with: impl FnOnce(&mut Tables) -> Tables) -> Memory {
        let mut persisted = self.persisted.lock();
        persisted.owner += 1;
        Memory {
            live: RwLock::new(with(&mut persisted.tables)),
            owner: Mutex::new(persisted.owner),
            spoiled: persisted.spoiled.clone(),
            damage: DamageRecord::default(),
            value_cache: ValueCache::default(),
            write_queue: WriteQueue::default(),
            disk: self.clone(),
        }
    }

    pub(super) fn open(&self) -> Memory {
        self.own(|tables| tables.clone())
    }

    /// An empty one that is nobody's until [`MemoryDisk::take_over`].
    pub(super) fn stage(&self) -> Memory {
        Memory {
            live: RwLock::default(),
            spoiled: SpoiledRows::default(),
            damage: DamageRecord::default(),
            value_cache: ValueCache::default(),
            write_queue: WriteQueue::default(),
            owner: Mutex::new(0),
            disk: self.clone(),
        }
    }

    /// What is staged becomes what is persisted, and the one before it can write here no more.
    pub(super) fn take_over(&self, staged: &Memory) -> Result<(), StorageError> {
        let mut persisted = self.persisted.lock();
        if persisted.failing {
            return Err(failed());
        }
        persisted.tables = staged.live.read().clone();
        persisted.spoiled = staged.spoiled.clone();
        persisted.owner += 1;
        *staged.owner.lock() = persisted.owner;
        Ok(())
    }
}

fn failed() -> StorageError {
    StorageError("the disk in memory is told to fail".to_owned())
}

pub struct Memory {
    live: RwLock<Tables>,
    spoiled: SpoiledRows,
    pub(super) damage: DamageRecord,
    pub(super) value_cache: ValueCache,
    pub(super) write_queue: WriteQueue,
    owner: Mutex<u64>,
    disk: MemoryDisk,
}

impl Memory {
    pub fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let tables = self.live.read();
        tables
            .rows(cf)
            .get_key_value(key)
            .map(|(key, value)| self.check_readable(cf, key).map(|()| value.clone()))
            .transpose()
    }

    fn check_readable(&self, cf: Cf, key: &Bytes) -> Result<(), StorageError> {
        if self.spoiled.lock().contains(&(cf, key.clone())) {
            return Err(self.damage.record(StorageError("a row is spoiled".to_owned())));
        }
        Ok(())
    }

    pub fn get_persisted(&self, cf: Cf, key: &[u8]) -> Option<Bytes> {
        self.disk.persisted.lock().tables.rows(cf).get(key).cloned()
    }

    pub fn scan(
        &self,
        cf: Cf,
        from: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        // A view of its own: `visit` may look into the store, and writes may go on.
        let rows = self.live.read().rows(cf).clone();
        for (key, value) in rows.range::<[u8], _>((Bound::Included(from), Bound::Unbounded)) {
            self.check_readable(cf, key)?;
            if !visit(key, value)? {
                break;
            }
        }
        Ok(())
    }

    pub fn write(&self, batch: MemoryBatch) {
        let mut live = self.live.write();
        for (cf, key, value) in batch.changes {
            live.set(cf, key, value);
        }
    }

    pub fn flush(&self) -> Result<(), StorageError> {
        let tables = self.live.read().clone();
        let mut persisted = self.disk.persisted.lock();
        if persisted.owner != *self.owner.lock() {
            return Ok(());
        }
        if persisted.failing {
            return Err(failed());
        }
        persisted.tables = tables;
        Ok(())
    }

    pub fn bytes(&self) -> u64 {
        self.live.read().bytes
    }

    /// It owns nothing, so that it can flush nothing.
    pub fn frozen(&self) -> Memory {
        Memory {
            live: RwLock::new(self.live.read().clone()),
            spoiled: self.spoiled.clone(),
            damage: self.damage.clone(),
            value_cache: ValueCache::default(),
            write_queue: WriteQueue::default(),
            owner: Mutex::new(0),
            disk: self.disk.clone(),
        }
    }
}

#[derive(Default)]
pub struct MemoryBatch {
    changes: Vec<(Cf, Bytes, Option<Bytes>)>,
    bytes: usize,
}

impl MemoryBatch {
    pub fn put(&mut self, cf: Cf, key: &[u8], value: &[u8]) {
        self.bytes += key.len() + value.len();
        let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        self.changes.push((cf, key, Some(value)));
    }

    pub fn delete(&mut self, cf: Cf, key: &[u8]) {
        self.bytes += key.len();
        self.changes.push((cf, Bytes::copy_from_slice(key), None));
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_state_flushes_nothing_over_its_successor() {
        let disk = MemoryDisk::default();
        let (old, staged) = (disk.open(), disk.stage());
        let mut batch = MemoryBatch::default();
        batch.put(Cf::Meta, b"who", b"old");
        old.write(batch);
        disk.take_over(&staged).unwrap();
        old.flush().unwrap();
        assert_eq!(disk.open().get(Cf::Meta, b"who").unwrap(), None);
    }
}
