//! RocksDB as this crate uses it: three column families, no write-ahead log, all of them flushed together.

use super::damage::DamageRecord;
use super::scrub::Source;
use super::{Cf, ValueCache, WriteQueue, folder, split_version_key};
use crate::state_machine::StorageError;
use bytes::Bytes;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamily, ColumnFamilyDescriptor, DB, DBCompressionType, Env,
    FlushOptions, LogLevel, Options, ReadOptions, ReadTier, WriteBatch,
};
use std::hash::{BuildHasher, RandomState};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

/// Memtable of one column family, bytes. Small: an idle store should not hold memory.
const WRITE_BUFFER_BYTES: usize = 8 << 20;
/// That of `data` grows with it up to this, bytes. What a flush writes is never merged with others, since revisions
/// ascend: a large store would be of thousands of files. Beyond this the log's flushes would cut them short.
const DATA_WRITE_BUFFER_BYTES_MAX: usize = 32 << 20;
/// Into how many files of that size the store would go.
const DATA_FILES: u64 = 128;
const META_WRITE_BUFFER_BYTES: usize = 1 << 20;
/// Memtables of one column family that may wait for the disk: a burst, as of a compaction's deletions, must not stop
/// apply. They are there only while they wait.
const WRITE_BUFFERS_MAX: i32 = 6;
/// So many flush, and as many compact. One flush goes on while another syncs, and a long compaction, as of a
/// defragmentation, keeps none of the short ones waiting.
const BACKGROUND_JOBS: i32 = 2;
/// Files are written out as they grow, bytes: what is left for the sync at their end would hold up the log's own.
const BYTES_PER_SYNC: u64 = 1 << 20;
/// Files of tables that are open at once: half of what the process may open, between these.
const OPEN_FILES_MIN: u64 = 256;
const OPEN_FILES_MAX: u64 = 4096;
/// A record that is not cached costs the reading, checking and decompressing of a block of this size.
const BLOCK_BYTES: usize = 8 << 10;
const INFO_LOG_BYTES_MAX: usize = 1 << 20;
const INFO_LOG_FILES_MAX: usize = 2;
/// `key` is read at a start only, all of it, in as many parts as there are processors: its files say where they begin.
const KEY_BLOCK_BYTES: usize = 32 << 10;
const KEY_FILE_BYTES: u64 = 2 << 20;
/// The size of the first level of `key`, and the number of flushes that are merged into it at once. New rows fall all
/// over the table, so a merge rewrites the whole level. With RocksDB's 256 MiB, that would be the whole table.
const KEY_BASE_LEVEL_BYTES: u64 = 4 << 20;
const KEY_FLUSHES_PER_MERGE: i32 = 8;
/// L0 files at which RocksDB slows or stops writers: late, because apply must not stall on a burst.
const L0_SLOWDOWN_FILES: i32 = 40;
const L0_STOP_FILES: i32 = 80;

/// Bytes written between two looks at how far flushes are behind.
const LOOK_EVERY_BYTES: usize = 1 << 20;
/// Block cache of a frozen copy, which is read once from its start to its end, bytes.
const FROZEN_CACHE_BYTES: usize = 1 << 20;

/// Numbers the frozen copies of this process, whichever store they are of.
static FROZEN: AtomicU64 = AtomicU64::new(0);

/// Converts an error that occurred without an open database, which could record it.
fn open_failed(error: rocksdb::Error) -> StorageError {
    StorageError(error.into_string())
}

/// Removes a folder when it is dropped, if it was told to. A failure leaves what the next start removes.
struct RemoveOnDrop {
    path: PathBuf,
    armed: AtomicBool,
}

impl Drop for RemoveOnDrop {
    fn drop(&mut self) {
        if self.armed.load(Ordering::Acquire) {
            let _ = std::fs::remove_dir_all(&self.path);
        }
    }
}

pub struct Rocks {
    // Dropped in this order: the folder goes when RocksDB has closed its files.
    db: DB,
    files: RemoveOnDrop,
    /// The store's plain name, which everything beside it is named after.
    base: PathBuf,
    pub(super) value_cache: ValueCache,
    pub(super) write_queue: WriteQueue,
    pub(super) damage: DamageRecord,
    data_write_buffer_bytes: AtomicUsize,
    /// Bytes written since flushes were last seen to keep up.
    unchecked_bytes: AtomicUsize,
}

fn open_files() -> i32 {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let files = (limit.unwrap_or(u64::MAX) / 2).clamp(OPEN_FILES_MIN, OPEN_FILES_MAX);
    i32::try_from(files).unwrap_or(i32::MAX)
}

/// The memtable of `data` for a store of this size on disk.
fn data_write_buffer_bytes(stored: u64) -> usize {
    usize::try_from(stored / DATA_FILES)
        .unwrap_or(usize::MAX)
        .clamp(WRITE_BUFFER_BYTES, DATA_WRITE_BUFFER_BYTES_MAX)
}

/// Returns the size of a memtable, changed by up to an eighth in a way that is random for each process.
///
/// All members apply the same rows. With equal memtables they would flush at the same moment, and no quorum would have a
/// free disk.
fn staggered(bytes: usize) -> usize {
    const STEPS: usize = 64;
    static STEP: LazyLock<usize> = LazyLock::new(|| RandomState::new().hash_one(0) as usize % (STEPS + 1));
    bytes - bytes / 8 + bytes / 4 / STEPS * *STEP
}

pub(super) fn options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_atomic_flush(true);
    options.set_allow_concurrent_memtable_write(false);
    options.set_paranoid_checks(true);
    #[allow(deprecated, reason = "its successor gives flushes only a quarter of the jobs")]
    {
        options.set_max_background_flushes(BACKGROUND_JOBS);
        options.set_max_background_compactions(BACKGROUND_JOBS);
    }
    options.set_max_open_files(open_files());
    options.set_max_file_opening_threads(1);
    options.set_skip_stats_update_on_db_open(true);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_max_log_file_size(INFO_LOG_BYTES_MAX);
    options.set_keep_log_file_num(INFO_LOG_FILES_MAX);
    options.set_log_level(LogLevel::Warn);
    options.set_bytes_per_sync(BYTES_PER_SYNC);
    // RocksDB keeps one pool of threads a process. Flushes stay at full priority: apply waits for them.
    if let Ok(mut env) = Env::new() {
        env.lower_thread_pool_cpu_priority();
        options.set_env(&env);
    }
    options
}

fn descriptors(cache_bytes: usize) -> impl Iterator<Item = ColumnFamilyDescriptor> {
    let cache = Cache::new_lru_cache(cache_bytes);
    Cf::ALL.into_iter().map(move |family| {
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&cache);
        table.set_block_size(if family == Cf::Key {
            KEY_BLOCK_BYTES
        } else {
            BLOCK_BYTES
        });
        // No filters: nobody asks for a record that is not there, and `key` is only walked over.
        table.set_cache_index_and_filter_blocks(true);
        table.set_pin_l0_filter_and_index_blocks_in_cache(true);
        table.set_format_version(5);
        // Of a large store the index alone is larger than the cache: a read takes the piece of it that it needs.
        table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        let mut cf = Options::default();
        cf.set_block_based_table_factory(&table);
        if family == Cf::Key {
            cf.set_target_file_size_base(KEY_FILE_BYTES);
            cf.set_max_bytes_for_level_base(KEY_BASE_LEVEL_BYTES);
            cf.set_level_zero_file_num_compaction_trigger(KEY_FLUSHES_PER_MERGE);
            // No request reads it, so its rows are appended, and sorted by the flush.
            cf.set_memtable_factory(rocksdb::MemtableFactory::Vector);
        }
        cf.set_compression_type(DBCompressionType::Lz4);
        cf.set_level_compaction_dynamic_level_bytes(true);
        let buffer = if family == Cf::Meta {
            META_WRITE_BUFFER_BYTES
        } else {
            WRITE_BUFFER_BYTES
        };
        cf.set_write_buffer_size(staggered(buffer));
        cf.set_max_write_buffer_number(WRITE_BUFFERS_MAX);
        cf.set_level_zero_slowdown_writes_trigger(L0_SLOWDOWN_FILES);
        cf.set_level_zero_stop_writes_trigger(L0_STOP_FILES);
        ColumnFamilyDescriptor::new(family.name(), cf)
    })
}

/// Opens a database without creating or changing a file.
pub(super) fn open_read_only(mut options: Options, path: &Path) -> Result<DB, rocksdb::Error> {
    options.create_if_missing(false);
    DB::open_cf_descriptors_read_only(&options, path, descriptors(FROZEN_CACHE_BYTES), false)
}

impl Rocks {
    pub fn open(path: &Path, base: &Path, cache_bytes: usize) -> Result<Rocks, StorageError> {
        let damage = DamageRecord::default();
        let mut options = options();
        super::background_errors::report_to(&mut options, damage.clone());
        let db = DB::open_cf_descriptors(&options, path, descriptors(cache_bytes)).map_err(open_failed)?;
        let rocks = Rocks {
            damage,
            ..Rocks::over(db, path, base, false)
        };
        rocks.fit_memtable()?;
        Ok(rocks)
    }

    /// Without a change to any file.
    pub fn open_to_read(path: &Path, base: &Path) -> Result<Rocks, StorageError> {
        let db = open_read_only(options(), path).map_err(open_failed)?;
        Ok(Rocks::over(db, path, base, false))
    }

    /// Deletes a database. It fails while another process has that open.
    pub fn destroy(path: &Path) -> Result<(), StorageError> {
        DB::destroy(&options(), path).map_err(open_failed)
    }

    fn over(db: DB, path: &Path, base: &Path, remove: bool) -> Rocks {
        Rocks {
            db,
            files: RemoveOnDrop {
                path: path.to_owned(),
                armed: AtomicBool::new(remove),
            },
            base: base.to_owned(),
            value_cache: ValueCache::default(),
            write_queue: WriteQueue::default(),
            damage: DamageRecord::default(),
            data_write_buffer_bytes: AtomicUsize::new(WRITE_BUFFER_BYTES),
            unchecked_bytes: AtomicUsize::new(LOOK_EVERY_BYTES),
        }
    }

    /// Whether its folder goes with it.
    pub fn remove_on_drop(&self, remove: bool) {
        self.files.armed.store(remove, Ordering::Release);
    }

    /// A checkpoint, opened: it flushes, links the files, and so is the state after some entry, whole.
    pub fn frozen(&self) -> Result<Rocks, StorageError> {
        let path = folder::outgoing(&self.base, FROZEN.fetch_add(1, Ordering::Relaxed));
        // From here on a failure takes away what was made.
        let unfinished = RemoveOnDrop {
            path: path.clone(),
            armed: AtomicBool::new(true),
        };
        self.damage
            .check(Checkpoint::new(&self.db).and_then(|checkpoint| checkpoint.create_checkpoint(&path)))?;
        let db = self.damage.check(open_read_only(options(), &path))?;
        unfinished.armed.store(false, Ordering::Release);
        Ok(Rocks {
            damage: self.damage.clone(),
            ..Rocks::over(db, &path, &self.base, true)
        })
    }

    pub(super) fn db(&self) -> &DB {
        &self.db
    }

    pub(super) fn cf(&self, cf: Cf) -> Result<&ColumnFamily, StorageError> {
        self.db
            .cf_handle(cf.name())
            .ok_or_else(|| StorageError(format!("column family {} is missing", cf.name())))
    }

    pub fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let found = self.damage.check(self.db.get_pinned_cf(self.cf(cf)?, key))?;
        Ok(found.map(|value| Bytes::copy_from_slice(&value)))
    }

    pub fn get_persisted(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        Ok(self
            .damage
            .check(self.db.get_cf_opt(self.cf(cf)?, key, &options))?
            .map(Bytes::from))
    }

    pub fn scan(
        &self,
        cf: Cf,
        from: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let mut rows = self.db.raw_iterator_cf_opt(self.cf(cf)?, options);
        rows.seek(from);
        while let Some((key, value)) = rows.item() {
            if !visit(key, value)? {
                return Ok(());
            }
            rows.next();
        }
        self.damage.check(rows.status())
    }

    /// Where files of `key` begin. What is in no file yet is little.
    pub fn key_parts(&self, shares: usize) -> Result<Vec<Bytes>, StorageError> {
        let mut files: Vec<_> = self
            .damage
            .check(self.db.live_files())?
            .into_iter()
            .filter(|f| f.column_family_name == Cf::Key.name())
            .collect();
        files.sort_unstable_by(|a, b| a.start_key.cmp(&b.start_key));
        let total: usize = files.iter().map(|f| f.size).sum();
        let (mut parts, mut passed) = (Vec::new(), 0);
        for file in files {
            let begins = passed * shares / total.max(1);
            if begins > parts.len()
                && let Some((key, _)) = file.start_key.as_deref().and_then(split_version_key)
            {
                parts.push(Bytes::copy_from_slice(key));
            }
            passed += file.size;
        }
        parts.dedup();
        Ok(parts)
    }

    #[cfg(test)]
    pub fn batch(&self) -> Result<RocksBatch<'_>, StorageError> {
        self.batch_with_capacity(0)
    }

    /// Returns an empty batch that takes this many bytes of rows without growing.
    pub fn batch_with_capacity(&self, capacity_bytes: usize) -> Result<RocksBatch<'_>, StorageError> {
        Ok(RocksBatch {
            rows: WriteBatch::with_capacity_bytes(capacity_bytes),
            data: self.cf(Cf::Data)?,
            key: self.cf(Cf::Key)?,
            meta: self.cf(Cf::Meta)?,
        })
    }

    pub fn write(&self, rows: WriteBatch) -> Result<(), StorageError> {
        self.unchecked_bytes.fetch_add(rows.size_in_bytes(), Ordering::Relaxed);
        self.damage.check(self.db.write_without_wal(rows))
    }

    /// RocksDB delays the very write that crosses a limit, so this turns true somewhat before.
    pub fn may_stall(&self) -> bool {
        if self.unchecked_bytes.load(Ordering::Relaxed) < LOOK_EVERY_BYTES {
            return false;
        }
        let limits = [
            ("rocksdb.num-immutable-mem-table", WRITE_BUFFERS_MAX / 2),
            ("rocksdb.num-files-at-level0", L0_SLOWDOWN_FILES - WRITE_BUFFERS_MAX),
        ];
        let is_behind = Cf::ALL.into_iter().flat_map(|cf| self.cf(cf)).any(|cf| {
            limits.iter().any(|(name, limit)| {
                self.db
                    .property_int_value_cf(cf, *name)
                    .is_ok_and(|n| n >= Some(*limit as u64))
            })
        });
        if !is_behind {
            self.unchecked_bytes.store(0, Ordering::Relaxed);
        }
        is_behind
    }

    pub fn flush(&self) -> Result<(), StorageError> {
        let mut options = FlushOptions::default();
        options.set_wait(true);
        let cfs = [self.cf(Cf::Data)?, self.cf(Cf::Key)?, self.cf(Cf::Meta)?];
        self.damage.check(self.db.flush_cfs_opt(&cfs, &options))?;
        self.fit_memtable()
    }

    /// Gives `data` a memtable that fits its size.
    fn fit_memtable(&self) -> Result<(), StorageError> {
        let data = self.cf(Cf::Data)?;
        let stored = self
            .damage
            .check(self.db.property_int_value_cf(data, "rocksdb.total-sst-files-size"))?;
        let wanted = data_write_buffer_bytes(stored.unwrap_or(0));
        let before = self.data_write_buffer_bytes.load(Ordering::Relaxed);
        // It writes down every change of its options.
        if wanted.abs_diff(before) * 4 > before {
            let value = staggered(wanted).to_string();
            self.damage
                .check(self.db.set_options_cf(data, &[("write_buffer_size", value.as_str())]))?;
            self.data_write_buffer_bytes.store(wanted, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Stops merging tables. RocksDB would otherwise try a damaged one again and again, and then slow down writes.
    pub fn suspend_compactions(&self) -> Result<(), StorageError> {
        for family in Cf::ALL {
            self.damage.check(
                self.db
                    .set_options_cf(self.cf(family)?, &[("disable_auto_compactions", "true")]),
            )?;
        }
        Ok(())
    }

    pub fn reclaim(&self) -> Result<(), StorageError> {
        if let Some(damage) = self.damage.get() {
            return Err(StorageError(damage));
        }
        // A compaction that meets damage returns no error, and makes every later write fail.
        self.scrub(Source::PageCache, &mut |_| ControlFlow::Continue(()))?;
        self.flush()?;
        for cf in Cf::ALL {
            self.db.compact_range_cf(self.cf(cf)?, None::<&[u8]>, None::<&[u8]>);
        }
        Ok(())
    }

    fn sum(&self, properties: &[&str]) -> Result<u64, StorageError> {
        let mut bytes = 0;
        for cf in Cf::ALL {
            for property in properties {
                bytes += self
                    .damage
                    .check(self.db.property_int_value_cf(self.cf(cf)?, *property))?
                    .unwrap_or(0);
            }
        }
        Ok(bytes)
    }

    pub fn physical_bytes(&self) -> Result<u64, StorageError> {
        self.sum(&["rocksdb.total-sst-files-size", "rocksdb.cur-size-all-mem-tables"])
    }

    pub fn live_bytes(&self) -> Result<u64, StorageError> {
        self.sum(&["rocksdb.estimate-live-data-size", "rocksdb.cur-size-all-mem-tables"])
    }
}

pub struct RocksBatch<'a> {
    pub(super) rows: WriteBatch,
    data: &'a ColumnFamily,
    key: &'a ColumnFamily,
    meta: &'a ColumnFamily,
}

impl<'a> RocksBatch<'a> {
    fn cf(&self, cf: Cf) -> &'a ColumnFamily {
        match cf {
            Cf::Meta => self.meta,
            Cf::Key => self.key,
            Cf::Data => self.data,
        }
    }

    pub fn put(&mut self, cf: Cf, key: &[u8], value: &[u8]) {
        self.rows.put_cf(self.cf(cf), key, value);
    }

    pub fn delete(&mut self, cf: Cf, key: &[u8]) {
        self.rows.delete_cf(self.cf(cf), key);
    }

    /// Deletes a row that was put exactly once.
    pub fn take_back(&mut self, cf: Cf, key: &[u8]) {
        self.rows.single_delete_cf(self.cf(cf), key);
    }

    pub fn bytes(&self) -> usize {
        self.rows.size_in_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::db::{Home, KeyMeta};
    use crate::revision::{Rev, Version};

    #[test]
    fn what_is_forgotten_is_gone_wherever_its_rows_were() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::folder(&dir.path().join("state"), 1 << 20);
        let version = |main| Version {
            rev: Rev::new(main, 0),
            tombstone: false,
        };
        let meta = KeyMeta {
            create: 2,
            version: 1,
            lease: 0,
            bytes: 6,
        };
        let db = home.open().unwrap();
        // In a table, in a memtable, and in the same batch.
        for main in 2..=4 {
            let mut batch = db.batch().unwrap();
            batch.add(b"key", version(main), b"record", &meta);
            if main == 4 {
                (2..=4).for_each(|main| batch.forget(b"key", version(main)));
            }
            db.write(batch).unwrap();
            if main == 2 {
                db.flush().unwrap();
            }
        }
        let rows = |db: &crate::db::Db| {
            let mut rows = 0;
            for cf in [Cf::Data, Cf::Key] {
                db.scan_all(cf, |_, _| {
                    rows += 1;
                    Ok(())
                })
                .unwrap();
            }
            rows
        };
        assert_eq!(rows(&db), 0);
        db.flush().unwrap();
        db.reclaim().unwrap();
        drop(db);
        assert_eq!(rows(&home.open().unwrap()), 0);
    }

    #[test]
    fn a_few_new_rows_do_not_rewrite_the_key_table() {
        let dir = tempfile::tempdir().unwrap();
        let db = Rocks::open(dir.path(), dir.path(), 1 << 20).unwrap();
        let mut noise = 1u64;
        let mut write_rows = |count| {
            let mut batch = db.batch().unwrap();
            for _ in 0..count {
                let words = [(); 128].map(|()| {
                    noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    noise.to_be_bytes()
                });
                batch.put(Cf::Key, words.as_flattened(), b"");
            }
            db.write(batch.rows).unwrap();
            db.flush().unwrap();
        };
        let files = || {
            let options = rocksdb::WaitForCompactOptions::default();
            db.db.wait_for_compact(&options).unwrap();
            db.db.live_files().unwrap()
        };
        write_rows(7000);
        db.reclaim().unwrap();
        let before = files();
        (0..2 * KEY_FLUSHES_PER_MERGE).for_each(|_| write_rows(10));
        let after = files();
        assert!(
            after.len() < before.len() + KEY_FLUSHES_PER_MERGE as usize,
            "nothing was merged"
        );
        assert!(before.iter().all(|old| after.iter().any(|file| file.name == old.name)));
    }

    #[test]
    fn a_block_of_records_holds_8_kib() {
        let directory = tempfile::tempdir().unwrap();
        let db = Rocks::open(directory.path(), directory.path(), 1 << 20).unwrap();
        let mut batch = db.batch().unwrap();
        for number in 0..800_u64 {
            batch.put(Cf::Data, &number.to_be_bytes(), &[0; 1000]);
        }
        db.write(batch.rows).unwrap();
        db.flush().unwrap();
        let data = db.cf(Cf::Data).unwrap();
        let properties = db.db.property_value_cf(data, "rocksdb.aggregated-table-properties");
        let properties = properties.unwrap().unwrap();
        assert!(properties.starts_with("# data blocks=100;"), "{properties}");
    }

    #[test]
    fn a_larger_store_has_larger_files_and_memtables_have_a_bound() {
        const MIB: u64 = 1 << 20;
        for (stored, memtable) in [
            (0, 8),
            (MIB << 10, 8),
            (MIB << 11, 16),
            (MIB << 12, 32),
            (MIB << 20, 32),
        ] {
            assert_eq!(data_write_buffer_bytes(stored) as u64, memtable * MIB, "{stored}");
        }
    }
}
