//! The value cache holds the newest record of each key in memory, within a limit of bytes.
//!
//! A record is found by its revision, and never changes. So the cache cannot return a wrong or outdated one, whatever it
//! holds: the index alone decides which revision a read gets. No record is only here.
//!
//! Nothing here depends on chance or on a clock, so a simulation repeats exactly.

use crate::revision::Rev;
use hashbrown::HashTable;
use parking_lot::{RwLock, RwLockWriteGuard};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// The number of tables. Each has its own lock and an equal share of the limit, and grows without stopping the others.
/// A set of them is a `u64`, with one bit for each.
const SHARDS: usize = u64::BITS as usize;
/// The share of a table that one record takes, with the table's free places.
const TABLE_BYTES_PER_RECORD: usize = 64;
/// An eviction passes over at most this many records that were read lately.
const SECOND_CHANCES_MAX: usize = 16;
/// The most replaced records that stay for watchers and for the later pages of lists.
const REPLACED_RECORDS_MAX: usize = 8192;
/// A small cache keeps fewer of them: its limit divided by this.
const LIMIT_BYTES_PER_REPLACED_RECORD: usize = 16 << 10;
/// The most replaced records that leave a table together. The processor then waits for their memory at the same time.
const REMOVED_TOGETHER_MAX: usize = 16;
/// The most changes whose tables are locked together.
const CHANGED_TOGETHER_MAX: usize = 16;

/// The size and the limit of a value cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ValueCacheUsage {
    pub records: usize,
    /// The memory that the records take, with an estimate of the overhead.
    pub bytes: usize,
    pub limit_bytes: usize,
    /// The number of records that requests have had to read from the database.
    pub misses: usize,
}

struct CachedRecord {
    main: i64,
    sub: u32,
    /// Whether a read of this one key has found it since an eviction last passed it.
    was_read: AtomicBool,
    record: Box<[u8]>,
}

/// The records that one batch of apply has written and replaced, in the order of the changes.
///
/// Each change writes to memory that the processor has not cached, and each operation on a lock waits for all earlier writes.
/// So the changes are collected, and made in groups with no such operation in between.
#[derive(Default)]
pub struct ValueCacheChanges {
    /// The added records, one after another.
    records: Vec<u8>,
    added: Vec<(Rev, Range<usize>)>,
    replaced: Vec<Rev>,
}

impl ValueCacheChanges {
    /// Returns no changes, with room for records of this many bytes.
    pub fn with_capacity(record_bytes: usize) -> ValueCacheChanges {
        ValueCacheChanges {
            records: Vec::with_capacity(record_bytes),
            ..ValueCacheChanges::default()
        }
    }

    /// Adds the record that `encode` appends to its argument, and returns it.
    pub fn add(&mut self, rev: Rev, encode: impl FnOnce(&mut Vec<u8>)) -> &[u8] {
        let start = self.records.len();
        encode(&mut self.records);
        self.added.push((rev, start..self.records.len()));
        &self.records[start..]
    }

    /// Notes that a key has got a later version. The record leaves when some more have been replaced.
    pub fn mark_replaced(&mut self, rev: Rev) {
        self.replaced.push(rev);
    }
}

impl CachedRecord {
    fn new(rev: Rev, record: &[u8]) -> CachedRecord {
        CachedRecord {
            main: rev.main,
            sub: rev.sub,
            was_read: AtomicBool::new(false),
            record: record.into(),
        }
    }

    fn rev(&self) -> Rev {
        Rev::new(self.main, self.sub)
    }
}

#[derive(Default)]
struct Shard {
    records: HashTable<CachedRecord>,
    bytes: usize,
    limit_bytes: usize,
    evictions: u64,
    /// Its revisions that were replaced last, oldest first.
    replaced: VecDeque<Rev>,
}

/// A shard on a cache line of its own, because readers write to its lock.
#[derive(Default)]
#[repr(align(64))]
struct LockedShard(RwLock<Shard>);

/// The cached records of one database. It holds nothing until it is given a limit.
pub struct ValueCache {
    shards: Box<[LockedShard; SHARDS]>,
    limit_bytes: AtomicUsize,
    misses: AtomicUsize,
}

impl Default for ValueCache {
    fn default() -> Self {
        ValueCache {
            shards: Box::new(std::array::from_fn(|_| LockedShard::default())),
            limit_bytes: AtomicUsize::new(0),
            misses: AtomicUsize::new(0),
        }
    }
}

/// Returns what a record of this length counts against the limit. Allocators round a size up by about an eighth.
pub fn cached_bytes(record_bytes: usize) -> usize {
    record_bytes + record_bytes / 8 + TABLE_BYTES_PER_RECORD
}

fn scramble(number: u64) -> u64 {
    let product = u128::from(number) * 0x9E37_79B9_7F4A_7C15;
    product as u64 ^ (product >> 64) as u64
}

/// Clients cannot choose revisions, so the hash needs no secret.
fn hash(rev: Rev) -> u64 {
    scramble(scramble(rev.main as u64) ^ u64::from(rev.sub))
}

fn shard_number(hash: u64) -> usize {
    // The table uses the lowest bits and the highest seven.
    (hash >> 40) as usize % SHARDS
}

impl ValueCache {
    fn shard(&self, hash: u64) -> &RwLock<Shard> {
        &self.shards[shard_number(hash)].0
    }

    pub fn limit_bytes(&self) -> usize {
        self.limit_bytes.load(Ordering::Relaxed)
    }

    /// Sets the limit, and evicts what exceeds it.
    pub fn set_limit_bytes(&self, limit_bytes: usize) {
        self.limit_bytes.store(limit_bytes, Ordering::Relaxed);
        for LockedShard(shard) in self.shards.iter() {
            let mut shard = shard.write();
            shard.limit_bytes = limit_bytes / SHARDS;
            shard.make_room(0);
        }
    }

    pub fn usage(&self) -> ValueCacheUsage {
        let mut usage = ValueCacheUsage {
            limit_bytes: self.limit_bytes(),
            misses: self.misses.load(Ordering::Relaxed),
            ..ValueCacheUsage::default()
        };
        for LockedShard(shard) in self.shards.iter() {
            let shard = shard.read();
            usage.records += shard.records.len();
            usage.bytes += shard.bytes;
        }
        usage
    }

    pub fn count_misses(&self, records: usize) {
        self.misses.fetch_add(records, Ordering::Relaxed);
    }

    /// Returns whether a record of this length is small enough to be cached.
    pub fn accepts(&self, record_bytes: usize) -> bool {
        cached_bytes(record_bytes) <= self.limit_bytes() / SHARDS
    }

    fn find<T>(&self, rev: Rev, read: impl FnOnce(&CachedRecord) -> T) -> Option<T> {
        let hash = hash(rev);
        let shard = self.shard(hash).read();
        shard.records.find(hash, |cached| cached.rev() == rev).map(read)
    }

    pub fn contains(&self, rev: Rev) -> bool {
        self.find(rev, |_| ()).is_some()
    }

    /// Lends a record to `read`, if it is cached. That does not protect it from eviction, so a list displaces nothing.
    pub fn peek<T>(&self, rev: Rev, read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        self.find(rev, |cached| read(&cached.record))
    }

    /// Returns a copy of a record, if it is cached, and protects it from the next eviction.
    pub fn get(&self, rev: Rev) -> Option<Vec<u8>> {
        self.find(rev, |cached| {
            if !cached.was_read.load(Ordering::Relaxed) {
                cached.was_read.store(true, Ordering::Relaxed);
            }
            cached.record.to_vec()
        })
    }

    /// Adds a record, and evicts others if it needs their room.
    pub fn insert(&self, rev: Rev, record: &[u8]) {
        self.add(rev, record, true);
    }

    /// Adds a record, unless that would evict another.
    pub fn insert_if_room(&self, rev: Rev, record: &[u8]) {
        self.add(rev, record, false);
    }

    fn add(&self, rev: Rev, record: &[u8], may_evict: bool) {
        if self.accepts(record.len()) {
            let cached = CachedRecord::new(rev, record);
            self.shard(hash(rev)).write().add(cached, may_evict);
        }
    }

    /// Makes the changes of a batch. The added records evict others if they need their room.
    pub fn apply(&self, changes: &ValueCacheChanges) {
        // In this order, because a batch may replace a record of its own.
        self.change_in_groups(
            &changes.added,
            |(rev, _)| *rev,
            |shard, (rev, range)| {
                if self.accepts(range.len()) {
                    shard.add(CachedRecord::new(*rev, &changes.records[range.clone()]), true);
                }
            },
        );
        self.change_in_groups(&changes.replaced, |rev| *rev, |shard, rev| shard.mark_replaced(*rev));
    }

    /// Calls `change` for each item in turn, with the shard of its revision.
    fn change_in_groups<T>(&self, items: &[T], rev_of: impl Fn(&T) -> Rev, change: impl Fn(&mut Shard, &T)) {
        let shard_bit = |item: &T| 1_u64 << shard_number(hash(rev_of(item)));
        for group in items.chunks(CHANGED_TOGETHER_MAX) {
            let needed = group.iter().fold(0, |bits, item| bits | shard_bit(item));
            // Locks are taken in ascending order, so two callers cannot wait for each other.
            let mut locked: Vec<RwLockWriteGuard<'_, Shard>> = Vec::with_capacity(group.len());
            let mut unlocked = needed;
            while unlocked != 0 {
                locked.push(self.shards[unlocked.trailing_zeros() as usize].0.write());
                unlocked &= unlocked - 1;
            }
            for item in group {
                let position = (needed & (shard_bit(item) - 1)).count_ones() as usize;
                change(&mut locked[position], item);
            }
        }
    }

    pub fn remove(&self, rev: Rev) {
        self.shard(hash(rev)).write().remove(rev);
    }
}

impl Shard {
    fn add(&mut self, cached: CachedRecord, may_evict: bool) {
        let rev = cached.rev();
        let record_hash = hash(rev);
        let needed_bytes = cached_bytes(cached.record.len());
        if self.records.find(record_hash, |other| other.rev() == rev).is_some() {
            return;
        }
        if may_evict {
            self.make_room(needed_bytes);
        }
        if self.has_room(needed_bytes) {
            self.bytes += needed_bytes;
            self.records
                .insert_unique(record_hash, cached, |other| hash(other.rev()));
        }
    }

    fn mark_replaced(&mut self, rev: Rev) {
        let kept_max = (self.limit_bytes / LIMIT_BYTES_PER_REPLACED_RECORD).min(REPLACED_RECORDS_MAX / SHARDS);
        self.replaced.push_back(rev);
        if self.replaced.len() <= kept_max {
            return;
        }
        let kept = kept_max - (kept_max / 8).min(REMOVED_TOGETHER_MAX);
        while self.replaced.len() > kept
            && let Some(oldest) = self.replaced.pop_front()
        {
            self.remove(oldest);
        }
    }

    fn remove(&mut self, rev: Rev) {
        if let Ok(entry) = self.records.find_entry(hash(rev), |cached| cached.rev() == rev) {
            let (removed, _) = entry.remove();
            self.note_removed(&removed);
        }
    }

    fn has_room(&self, needed_bytes: usize) -> bool {
        self.bytes + needed_bytes <= self.limit_bytes
    }

    fn make_room(&mut self, needed_bytes: usize) {
        while !self.has_room(needed_bytes) && !self.records.is_empty() {
            self.evict_one();
        }
    }

    /// Evicts the first record that was not read lately, from an arbitrary place of the table on. A hand that went round
    /// the table would leave it crowded ahead and empty behind.
    fn evict_one(&mut self) {
        self.evictions += 1;
        let mut place = scramble(self.evictions) as usize;
        let mut second_chances = 0;
        loop {
            place = (place % self.records.num_buckets() + 1) % self.records.num_buckets();
            let Ok(mut entry) = self.records.get_bucket_entry(place) else {
                continue;
            };
            if std::mem::take(entry.get_mut().was_read.get_mut()) && second_chances < SECOND_CHANCES_MAX {
                second_chances += 1;
                continue;
            }
            let (evicted, _) = entry.remove();
            return self.note_removed(&evicted);
        }
    }

    fn note_removed(&mut self, removed: &CachedRecord) {
        self.bytes -= cached_bytes(removed.record.len());
        // A table that is nearly empty takes memory that nobody counts, and makes evictions search for long.
        if self.records.len() < self.records.num_buckets() / 8 {
            self.records
                .shrink_to(self.records.len() * 2, |other| hash(other.rev()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn cache_of(limit_bytes: usize) -> ValueCache {
        let cache = ValueCache::default();
        cache.set_limit_bytes(limit_bytes);
        cache
    }

    fn mark_replaced(cache: &ValueCache, rev: Rev) {
        let mut changes = ValueCacheChanges::default();
        changes.mark_replaced(rev);
        cache.apply(&changes);
    }

    fn record_of(rev: Rev) -> Vec<u8> {
        format!("{rev:?}").repeat(rev.main as usize % 20).into_bytes()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn it_returns_only_what_was_inserted_and_keeps_its_limit(
            steps in proptest::collection::vec((0..6u8, 0..300i64, 0..3u32), 1..1500),
        ) {
            let cache = cache_of(40_000);
            for (operation, main, sub) in steps {
                let rev = Rev::new(main, sub);
                match operation {
                    0 | 1 => cache.insert(rev, &record_of(rev)),
                    2 => cache.insert_if_room(rev, &record_of(rev)),
                    3 => mark_replaced(&cache, rev),
                    4 if main < 10 => cache.set_limit_bytes(main as usize * 10_000),
                    _ => {}
                }
                prop_assert!(cache.get(rev).is_none_or(|record| record == record_of(rev)));
                prop_assert!(cache.usage().bytes <= cache.limit_bytes());
            }
            cache.set_limit_bytes(0);
            prop_assert_eq!(cache.usage(), ValueCacheUsage::default());
        }
    }

    #[test]
    fn every_record_of_a_batch_is_found_whatever_its_size() {
        for size in [0, 1, CHANGED_TOGETHER_MAX - 1, CHANGED_TOGETHER_MAX + 1, 1000] {
            let cache = cache_of(1 << 30);
            let revisions = || (0..size as u32).map(|number| Rev::new(i64::from(number / 3), number % 3));
            let mut changes = ValueCacheChanges::default();
            for rev in revisions() {
                assert_eq!(
                    changes.add(rev, |records| records.extend(record_of(rev))),
                    record_of(rev)
                );
            }
            cache.apply(&changes);
            assert_eq!(cache.usage().records, size);
            assert!(revisions().all(|rev| cache.get(rev) == Some(record_of(rev))));
        }
    }

    #[test]
    fn records_that_their_own_batch_has_replaced_leave_too() {
        let cache = cache_of(1 << 20);
        let mut changes = ValueCacheChanges::default();
        for main in 0..1000 {
            changes.add(Rev::new(main, 0), |records| records.push(1));
            changes.mark_replaced(Rev::new(main, 0));
        }
        cache.apply(&changes);
        assert!(cache.usage().records <= SHARDS);
    }

    #[test]
    fn records_that_are_read_outlast_a_flood_of_writes() {
        let cache = cache_of(1 << 20);
        let popular = || (0..100).map(|main| Rev::new(main, 0));
        popular().for_each(|rev| cache.insert(rev, &[0; 100]));
        for main in 100..50_000 {
            cache.insert(Rev::new(main, 0), &[0; 100]);
            if main % 50 == 0 {
                popular().for_each(|rev| drop(cache.get(rev)));
            }
        }
        let kept = popular().filter(|rev| cache.contains(*rev)).count();
        assert!(kept >= 90, "{kept} of 100 are left");
    }

    #[test]
    fn the_last_replaced_records_stay_and_older_ones_leave() {
        const REPLACEMENTS: usize = 4 * REPLACED_RECORDS_MAX;
        let revision = |number: usize| Rev::new(number as i64, 0);
        for (limit_bytes, kept_max) in [(1 << 30, REPLACED_RECORDS_MAX), (16 << 20, 1024), (1 << 20, 64)] {
            let cache = cache_of(limit_bytes);
            for number in 0..REPLACEMENTS {
                cache.insert(revision(number), b"value");
                mark_replaced(&cache, revision(number));
                assert!(cache.contains(revision(number)));
            }
            let kept = cache.usage().records;
            assert!((kept_max * 7 / 8..=kept_max).contains(&kept), "{kept} of {kept_max}");
            assert!(!(0..REPLACEMENTS / 2).any(|number| cache.contains(revision(number))));
        }
    }

    #[test]
    fn the_records_of_single_writes_and_of_transactions_fill_all_shards_evenly() {
        for changes_per_revision in [1, 128] {
            let cache = cache_of(64_000 * cached_bytes(0) * 9 / 8);
            for number in 0..64_000 {
                cache.insert(
                    Rev::new(i64::from(number / changes_per_revision), number % changes_per_revision),
                    b"",
                );
            }
            assert_eq!(cache.usage().records, 64_000);
        }
    }
}
