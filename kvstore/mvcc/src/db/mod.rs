//! Where the rows are: RocksDB in a folder, or ordered maps in memory for simulations.
//!
//! Both have three column families. `data`: revision → encoded KeyValue, append-only. `key`: user key ‖ revision →
//! [`KeyMeta`], read at start only. `meta`: everything of which there is one. There is no write-ahead log in either: a
//! flush makes all column families durable at one point, and a crash goes back to the last one.
//!
//! A [`Home`] is the place; a [`Db`] is what is open in it. [`Home::stage`] makes a second, empty one beside the live
//! one, which [`Staged::commit`] puts in its place: after a crash the place holds the one or the other, never a mixture.

mod background_errors;
mod bulk_read;
mod damage;
mod folder;
mod listed;
mod memory;
mod rocks;
mod rocks_read;
mod rows;
mod scrub;
mod value_cache;
mod write_queue;

pub use damage::is_damage;
pub use folder::Folder;
pub use memory::MemoryDisk;
pub use rows::{KeyMeta, split_version_key};
pub use value_cache::{ValueCache, ValueCacheChanges, ValueCacheUsage, cached_bytes};
pub use write_queue::{QueuedWrites, WriteQueue, WrittenPoint};

use crate::read::missing;
use crate::revision::{Rev, Version};
use crate::state_machine::StorageError;
use bytes::Bytes;
use rows::version_key;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

/// A column family. The numbers are part of the format of snapshots, and their order is that of snapshots: what there
/// is one of comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Cf {
    Meta = 0,
    Key = 1,
    Data = 2,
}

impl Cf {
    pub const ALL: [Cf; 3] = [Cf::Meta, Cf::Key, Cf::Data];

    pub fn from_u8(n: u8) -> Option<Cf> {
        Cf::ALL.into_iter().find(|cf| *cf as u8 == n)
    }

    fn name(self) -> &'static str {
        match self {
            Cf::Meta => "meta",
            Cf::Key => "key",
            Cf::Data => "data",
        }
    }
}

/// One choice a call, and no allocation: RocksDB pays nothing for the other engine.
pub enum Db {
    Rocks(rocks::Rocks),
    Memory(memory::Memory),
}

impl Db {
    pub fn value_cache(&self) -> &ValueCache {
        match self {
            Db::Rocks(db) => &db.value_cache,
            Db::Memory(db) => &db.value_cache,
        }
    }

    pub fn write_queue(&self) -> &WriteQueue {
        match self {
            Db::Rocks(db) => &db.write_queue,
            Db::Memory(db) => &db.write_queue,
        }
    }

    /// The record at a version; `None` if a compaction took it.
    pub fn data(&self, version: Version) -> Result<Option<Bytes>, StorageError> {
        let cache = self.value_cache();
        if let Some(record) = cache.get(version.rev) {
            return Ok(Some(record.into()));
        }
        cache.count_misses(1);
        self.uncached_data(version)
    }

    /// Returns the record of a key's newest version, and adds it to the value cache if it is not there.
    pub fn newest_data(&self, version: Version) -> Result<Option<Bytes>, StorageError> {
        let cache = self.value_cache();
        if let Some(record) = cache.get(version.rev) {
            return Ok(Some(record.into()));
        }
        cache.count_misses(1);
        let record = self.uncached_data(version)?;
        Ok(record.inspect(|record| cache.insert(version.rev, record)))
    }

    fn uncached_data(&self, version: Version) -> Result<Option<Bytes>, StorageError> {
        match self.write_queue().record(version.rev) {
            None => self.get(Cf::Data, &version.data_key()),
            queued => Ok(queued),
        }
    }

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        match self {
            Db::Rocks(db) => db.get(cf, key),
            Db::Memory(db) => db.get(cf, key),
        }
    }

    /// Many records at once, in the order asked for. Those that share a block are read together.
    pub fn data_many(&self, versions: &[Version]) -> Result<Vec<Option<Bytes>>, StorageError> {
        if let [version] = versions {
            return Ok(vec![self.data(*version)?]);
        }
        let cached = |version: &Version| self.value_cache().peek(version.rev, Bytes::copy_from_slice);
        let mut records: Vec<_> = versions.iter().map(cached).collect();
        let mut uncached: Vec<_> = versions
            .iter()
            .zip(&mut records)
            .filter(|(_, record)| record.is_none())
            .collect();
        if !uncached.is_empty() {
            self.value_cache().count_misses(uncached.len());
            uncached.sort_unstable_by_key(|(version, _)| version.rev);
            let mut reader = self.record_reader()?;
            for (version, record) in uncached {
                *record = reader.read(*version)?.map(Bytes::copy_from_slice);
            }
        }
        Ok(records)
    }

    /// Rows of a column family from a key on, in order, from one consistent view, until `visit` returns false.
    pub fn scan(
        &self,
        cf: Cf,
        from: &[u8],
        visit: impl FnMut(&[u8], &[u8]) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        match self {
            Db::Rocks(db) => db.scan(cf, from, visit),
            Db::Memory(db) => db.scan(cf, from, visit),
        }
    }

    /// Records from a revision on, as [`Db::scan`], and after them those of the write queue.
    pub fn scan_data(
        &self,
        from: Rev,
        mut visit: impl FnMut(Version, &[u8]) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let first = Version {
            rev: from,
            tombstone: false,
        };
        let queued = self.write_queue().snapshot();
        let mut wants_more = true;
        self.scan(Cf::Data, &first.data_key(), |key, value| {
            let version =
                Version::from_data_key(key).ok_or_else(|| StorageError("a key of `data` is damaged".to_owned()))?;
            if !queued.begin_after(version.rev.main) {
                return Ok(false);
            }
            wants_more = visit(version, value)?;
            Ok(wants_more)
        })?;
        if wants_more && !seeded!(ScanSkipsQueue) {
            queued.scan(from, visit)
        } else {
            Ok(())
        }
    }

    /// All of a column family, in order.
    pub fn scan_all(
        &self,
        cf: Cf,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        self.scan(cf, b"", |key, value| visit(key, value).map(|()| true))
    }

    /// Keys that part the rows of `key` into about so many shares of about one size; fewer where they are few.
    pub fn key_parts(&self, shares: usize) -> Result<Vec<Bytes>, StorageError> {
        match self {
            Db::Rocks(db) => db.key_parts(shares),
            Db::Memory(_) => Ok(Vec::new()),
        }
    }

    pub fn meta(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.get(Cf::Meta, key)
    }

    /// What is on disk, memtables left out: after a crash this is what remains.
    pub fn meta_persisted(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        match self {
            Db::Rocks(db) => db.get_persisted(Cf::Meta, key),
            Db::Memory(db) => Ok(db.get_persisted(Cf::Meta, key)),
        }
    }

    pub fn batch(&self) -> Result<Batch<'_>, StorageError> {
        self.batch_with_capacity(0)
    }

    /// Returns an empty batch that takes this many bytes of rows without growing.
    pub fn batch_with_capacity(&self, bytes: usize) -> Result<Batch<'_>, StorageError> {
        Ok(match self {
            Db::Rocks(db) => Batch::Rocks(db.batch_with_capacity(bytes)?),
            Db::Memory(_) => Batch::Memory(memory::MemoryBatch::default()),
        })
    }

    pub fn write(&self, batch: Batch<'_>) -> Result<(), StorageError> {
        self.write_owned(batch.into_owned())
    }

    pub fn write_owned(&self, batch: OwnedBatch) -> Result<(), StorageError> {
        match (self, batch) {
            (Db::Rocks(db), OwnedBatch::Rocks(rows)) => db.write(rows),
            (Db::Memory(db), OwnedBatch::Memory(batch)) => {
                db.write(batch);
                Ok(())
            }
            _ => Err(StorageError("a batch of the other engine".to_owned())),
        }
    }

    /// Whether a write may have to wait for flushes or compactions.
    pub fn may_stall(&self) -> bool {
        matches!(self, Db::Rocks(db) if db.may_stall())
    }

    /// Makes everything written so far durable, in all column families at one point.
    pub fn flush(&self) -> Result<(), StorageError> {
        match self {
            Db::Rocks(db) => db.flush(),
            Db::Memory(db) => db.flush(),
        }
    }

    /// Gives back the space of what was deleted. Reads and writes go on meanwhile.
    pub fn reclaim(&self) -> Result<(), StorageError> {
        match self {
            Db::Rocks(db) => db.reclaim(),
            Db::Memory(db) => db.flush(),
        }
    }

    /// Reads every table from the disk.
    pub fn scrub(&self, pace: &mut dyn FnMut(usize) -> ControlFlow<()>) -> Result<(), StorageError> {
        match self {
            Db::Rocks(db) => db.scrub(scrub::Source::Disk, pace),
            Db::Memory(_) => self.scan_all(Cf::Data, |_, _| Ok(())),
        }
    }

    /// Describes the first damage that was found in the files.
    pub fn damage(&self) -> Option<String> {
        self.damage_record().get()
    }

    /// Returns the record to which every operation reports damage.
    pub fn damage_record(&self) -> &damage::DamageRecord {
        match self {
            Db::Rocks(db) => &db.damage,
            Db::Memory(db) => &db.damage,
        }
    }

    /// Records that a record is missing which the index names, and returns the error for it.
    pub fn missing(&self, version: Version) -> StorageError {
        self.damage_record().record(missing(version))
    }

    /// Bytes on disk and in memtables that will get there.
    pub fn physical_bytes(&self) -> Result<u64, StorageError> {
        match self {
            Db::Rocks(db) => db.physical_bytes(),
            Db::Memory(db) => Ok(db.bytes()),
        }
    }

    /// Estimated bytes of what is not superseded.
    pub fn live_bytes(&self) -> Result<u64, StorageError> {
        match self {
            Db::Rocks(db) => db.live_bytes(),
            Db::Memory(db) => Ok(db.bytes()),
        }
    }

    /// A copy that stands still, of everything written so far, and that costs next to nothing: hard links, or maps that are
    /// copied when they are written to. It is read like any other; nobody writes to it.
    pub fn frozen(&self) -> Result<Db, StorageError> {
        Ok(match self {
            Db::Rocks(db) => Db::Rocks(db.frozen()?),
            Db::Memory(db) => Db::Memory(db.frozen()),
        })
    }

    /// Another has taken its place: when the last reader lets go, its files go too.
    pub fn retire(&self) {
        // The task that waits for damage must move on to the successor.
        self.damage_record().wake();
        if let Db::Rocks(db) = self {
            db.remove_on_drop(true);
        }
    }
}

/// Writes that become visible, and durable, together.
pub enum Batch<'a> {
    Rocks(rocks::RocksBatch<'a>),
    Memory(memory::MemoryBatch),
}

/// A batch that is complete, and no longer borrows its database.
pub enum OwnedBatch {
    Rocks(rocksdb::WriteBatch),
    Memory(memory::MemoryBatch),
}

impl OwnedBatch {
    pub fn bytes(&self) -> usize {
        match self {
            OwnedBatch::Rocks(rows) => rows.size_in_bytes(),
            OwnedBatch::Memory(batch) => batch.bytes(),
        }
    }
}

impl Batch<'_> {
    pub fn into_owned(self) -> OwnedBatch {
        match self {
            Batch::Rocks(batch) => OwnedBatch::Rocks(batch.rows),
            Batch::Memory(batch) => OwnedBatch::Memory(batch),
        }
    }

    pub fn put(&mut self, cf: Cf, key: &[u8], value: &[u8]) {
        match self {
            Batch::Rocks(batch) => batch.put(cf, key, value),
            Batch::Memory(batch) => batch.put(cf, key, value),
        }
    }

    fn delete(&mut self, cf: Cf, key: &[u8]) {
        match self {
            Batch::Rocks(batch) => batch.delete(cf, key),
            Batch::Memory(batch) => batch.delete(cf, key),
        }
    }

    pub fn add(&mut self, key: &[u8], version: Version, record: &[u8], meta: &KeyMeta) {
        self.put(Cf::Data, &version.data_key(), record);
        self.put(Cf::Key, &version_key(key, version), &meta.encode());
    }

    /// Takes back what [`Batch::add`] has added. A version is added once and forgotten once, so that the two rows
    /// vanish where they first meet, and not only on the lowest level.
    pub fn forget(&mut self, key: &[u8], version: Version) {
        self.take_back(Cf::Data, &version.data_key());
        self.take_back(Cf::Key, &version_key(key, version));
    }

    fn take_back(&mut self, cf: Cf, key: &[u8]) {
        match self {
            Batch::Rocks(batch) => batch.take_back(cf, key),
            Batch::Memory(batch) => batch.delete(cf, key),
        }
    }

    pub fn set_meta(&mut self, key: &[u8], value: &[u8]) {
        self.put(Cf::Meta, key, value);
    }

    pub fn remove_meta(&mut self, key: &[u8]) {
        self.delete(Cf::Meta, key);
    }

    pub fn bytes(&self) -> usize {
        match self {
            Batch::Rocks(batch) => batch.bytes(),
            Batch::Memory(batch) => batch.bytes(),
        }
    }
}

/// The place of a store, which outlives what is open in it.
pub enum Home {
    Folder(Folder),
    Memory(MemoryDisk),
}

impl Home {
    pub fn folder(path: &Path, cache_bytes: usize) -> Home {
        Home::Folder(Folder::new(path, cache_bytes))
    }

    /// Opens what is there, or makes it. What a crash left half done is finished or taken back.
    pub fn open(&self) -> Result<Db, StorageError> {
        match self {
            Home::Folder(folder) => folder.open().map(Db::Rocks),
            Home::Memory(disk) => Ok(Db::Memory(disk.open())),
        }
    }

    /// Opens what is there for reading, and changes nothing.
    pub fn open_to_read(&self) -> Result<Db, StorageError> {
        match self {
            Home::Folder(folder) => folder.open_to_read().map(Db::Rocks),
            Home::Memory(disk) => Ok(Db::Memory(disk.open())),
        }
    }

    /// An empty one beside the live one, with a number that this process has not used for it yet.
    pub fn stage(&self, number: u64) -> Result<Staged, StorageError> {
        Ok(match self {
            Home::Folder(folder) => Staged::Folder(Box::new(folder.stage(number)?)),
            Home::Memory(disk) => Staged::Memory(Arc::new(Db::Memory(disk.stage()))),
        })
    }
}

/// A second one, beside the live one. Dropped without [`Staged::commit`] it leaves nothing that counts.
pub enum Staged {
    Folder(Box<folder::StagedFolder>),
    Memory(Arc<Db>),
}

impl Staged {
    pub fn db(&self) -> &Db {
        match self {
            Staged::Folder(staged) => staged.db(),
            Staged::Memory(db) => db,
        }
    }

    /// Makes it durable and puts it in the live one's place. When this returns, only it is left after a crash.
    /// If `replaced` is damaged, its files are kept.
    pub fn commit(self, home: &Home, replaced: &Db) -> Result<Arc<Db>, StorageError> {
        if let Home::Folder(folder) = home
            && replaced.damage().is_some()
        {
            folder.link_aside()?;
        }
        match (self, home) {
            (Staged::Folder(staged), Home::Folder(folder)) => Ok(Arc::new(Db::Rocks(staged.commit(folder)?))),
            (Staged::Memory(db), Home::Memory(disk)) => {
                if let Db::Memory(memory) = db.as_ref() {
                    disk.take_over(memory)?;
                }
                Ok(db)
            }
            _ => Err(StorageError("a staged store of the other engine".to_owned())),
        }
    }
}
