//! Rebuilds the files of a damaged store while it serves.
//!
//! Memory holds everything but the records, and its index names every version that must exist. A rebuild copies the
//! readable records into a second database, takes the others from any copy, and then swaps the two databases. A
//! record never changes, so it does not matter how far the copy's owner has applied the log.

use crate::db::{Batch, Db, Home, Staged};
use crate::index::Recorded;
use crate::load::add_record;

use crate::revision::{Rev, Version};
use crate::state_machine::StorageError;
use crate::store::{State, Store, decode_record};
use bytes::Bytes;
use keelson_proto::mvccpb::KeyValue;
use parking_lot::RwLockUpgradableReadGuard;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

/// Installations number their staged databases from 1.
const STAGE_NUMBER: u64 = 0;
const BATCH_RECORDS_MAX: usize = 256;
const BATCH_BYTES_MAX: u64 = 1 << 20;
/// The number of batches after which [`Rebuild::copy_readable`] returns, so that its caller can stop.
const STEP_BATCHES: usize = 32;

/// A rebuild under way. Dropping it leaves the store as it was.
pub struct Rebuild {
    store: Arc<Store>,
    damaged: Arc<Db>,
    staged: Staged,
    /// Every version up to this revision is copied, or is in one of the collections below.
    listed_revision: i64,
    uncopied: VecDeque<Recorded>,
    /// The unreadable versions whose keys have not been looked up yet.
    unreadable: BTreeSet<Rev>,
    missing: BTreeMap<Rev, MissingRecord>,
}

/// What the index knows about an unreadable record.
struct MissingRecord {
    key: Bytes,
    recorded: Recorded,
}

/// Why a rebuild was not completed.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    /// The store is as it was.
    #[error(transparent)]
    Aborted(#[from] StorageError),
    /// Memory and the files may disagree, so the store must be opened again.
    #[error(transparent)]
    Fatal(StorageError),
}

impl Store {
    /// Is ready while the store is damaged. Only one task can wait for that.
    pub fn poll_damage(&self, context: &Context<'_>) -> Poll<()> {
        // The lock keeps the database from being replaced before the task is registered.
        let _state = self.state.read();
        let db = self.db.load();
        db.damage_record().register(context.waker());
        if db.damage().is_some() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    /// Fails unless the disk has room for a second copy of the store.
    pub fn check_room_for_copy(&self) -> Result<(), StorageError> {
        match &self.home {
            Home::Folder(folder) => folder.check_room_for(self.physical_bytes()?),
            Home::Memory(_) => Ok(()),
        }
    }
}

impl Rebuild {
    /// Begins to rebuild a damaged store. This and the other methods block.
    pub fn begin(store: Arc<Store>) -> Result<Rebuild, StorageError> {
        // This waits for a slice of compaction that began before the damage was known.
        drop(store.trimming.lock());
        let damaged = store.db.load_full();
        if damaged.damage().is_none() {
            return Err(StorageError("the store is not damaged".to_owned()));
        }
        if let Db::Rocks(rocks) = &*damaged {
            // This fails if the directory is gone, which the rebuild repairs too.
            drop(rocks.suspend_compactions());
        }
        store.check_room_for_copy()?;
        Ok(Rebuild {
            staged: store.home.stage(STAGE_NUMBER)?,
            store,
            damaged,
            listed_revision: 0,
            uncopied: VecDeque::new(),
            unreadable: BTreeSet::new(),
            missing: BTreeMap::new(),
        })
    }

    /// Copies some readable records, and returns whether it has caught up with the store.
    pub fn copy_readable(&mut self) -> Result<bool, StorageError> {
        if !Arc::ptr_eq(&self.damaged, &self.store.db.load()) {
            return Err(StorageError("a snapshot has replaced the damaged state".to_owned()));
        }
        if self.uncopied.is_empty() {
            self.list_new_versions()?;
        }
        for _ in 0..STEP_BATCHES {
            if self.uncopied.is_empty() {
                return self.look_up_unreadable().map(|()| true);
            }
            self.copy_batch()?;
        }
        Ok(false)
    }

    fn list_new_versions(&mut self) -> Result<(), StorageError> {
        if let Some(revisions) = self.store.ring.since(self.listed_revision, usize::MAX) {
            let mut batch = self.staged.db().batch()?;
            for revision in revisions {
                for (event, sub) in revision.events.iter().zip(0..) {
                    let version = Version {
                        rev: Rev::new(revision.revision, sub),
                        tombstone: event.delete,
                    };
                    add_record(&mut batch, version, &event.kv, &event.kv.encode_to_vec())?;
                }
                self.listed_revision = revision.revision;
            }
            return self.staged.db().write(batch);
        }
        let revisions = self.listed_revision + 1..=self.store.revision();
        self.store.any_key(|_, entry| {
            self.uncopied.extend(
                entry
                    .history()
                    .filter(|recorded| revisions.contains(&recorded.version.rev.main)),
            );
            false
        });
        self.uncopied
            .make_contiguous()
            .sort_unstable_by_key(|recorded| recorded.version.rev);
        self.listed_revision = *revisions.end();
        Ok(())
    }

    fn copy_batch(&mut self) -> Result<(), StorageError> {
        let mut versions = Vec::new();
        let mut bytes = 0;
        while versions.len() < BATCH_RECORDS_MAX
            && bytes < BATCH_BYTES_MAX
            && let Some(recorded) = self.uncopied.pop_front()
        {
            versions.push(recorded.version);
            bytes += u64::from(recorded.bytes);
        }
        let read_one = |version: &Version| self.damaged.data(*version).unwrap_or_default();
        let records = self
            .damaged
            .data_many(&versions)
            .unwrap_or_else(|_| versions.iter().map(read_one).collect());
        let mut batch = self.staged.db().batch()?;
        for (version, record) in versions.into_iter().zip(records) {
            if let Some(record) = record
                && let Ok(kv) = decode_record(record.clone())
            {
                add_record(&mut batch, version, &kv, &record)?;
            } else {
                self.unreadable.insert(version.rev);
            }
        }
        self.staged.db().write(batch)
    }

    fn look_up_unreadable(&mut self) -> Result<(), StorageError> {
        let mut deletions = Vec::new();
        self.store.any_key(|key, entry| {
            for recorded in entry
                .history()
                .filter(|recorded| self.unreadable.remove(&recorded.version.rev))
            {
                let key = Bytes::copy_from_slice(key);
                let rev = recorded.version.rev;
                if recorded.version.tombstone {
                    deletions.push((
                        rev,
                        KeyValue {
                            key: key.clone(),
                            mod_revision: rev.main,
                            ..KeyValue::default()
                        },
                    ));
                }
                self.missing.insert(rev, MissingRecord { key, recorded });
            }
            self.unreadable.is_empty()
        });
        // The index holds all that there is to a deletion.
        deletions.iter().try_for_each(|(rev, kv)| self.supply(*rev, kv))
    }

    /// Returns the unreadable records that some read can still see, with their keys.
    pub fn needed(&self) -> Vec<(Rev, Bytes)> {
        let needed = self
            .missing
            .iter()
            .filter(|(_, missing)| missing.is_visible(&self.store.state.read()));
        needed.map(|(rev, missing)| (*rev, missing.key.clone())).collect()
    }

    /// Takes a copy of a missing record. It ignores one that is not missing, or does not fit the index.
    pub fn supply(&mut self, rev: Rev, kv: &KeyValue) -> Result<(), StorageError> {
        let record = kv.encode_to_vec();
        if let Some(missing) = self.missing.get(&rev)
            && missing.key == kv.key
            && (missing.recorded.version.tombstone || missing.recorded.bytes as usize == record.len())
        {
            let mut batch = self.staged.db().batch()?;
            if !seeded!(RepairDropsRecord) {
                add_record(&mut batch, missing.recorded.version, kv, &record)?;
            }
            self.staged.db().write(batch)?;
            self.missing.remove(&rev);
        }
        Ok(())
    }

    /// Puts the rebuilt files in the place of the damaged ones, which are set aside. Writes wait for its last part.
    pub fn finish(mut self) -> Result<(), RebuildError> {
        while !self.copy_readable()? {}
        self.staged.db().flush()?;
        let store = self.store.clone();
        let mut compaction = store.trimming.lock();
        let mut state = store.state.upgradable_read();
        while !self.copy_readable()? {}
        if !self.needed().is_empty() {
            return Err(StorageError("records are still missing".to_owned()).into());
        }
        // The rebuilt files would hold entries that the log may still lack.
        if !self.damaged.write_queue().is_empty() {
            return Err(StorageError("writes are still queued".to_owned()).into());
        }
        let mut batch = self.staged.db().batch()?;
        state
            .holdings()
            .add_to(&mut batch, store.trimmed.load(Ordering::Acquire))?;
        state.with_upgraded(|state| self.compact_missing(state, &mut batch));
        *compaction = Default::default();
        self.staged.db().write(batch).map_err(RebuildError::Fatal)?;
        let rebuilt = self
            .staged
            .commit(&store.home, &self.damaged)
            .map_err(RebuildError::Fatal)?;
        let state = RwLockUpgradableReadGuard::upgrade(state);
        let replaced = store.replace_database(rebuilt);
        drop(state);
        // A reader may keep the replaced database open for long.
        replaced.value_cache().set_limit_bytes(0);
        Ok(())
    }

    /// Compacts the keys whose missing records no read can see.
    fn compact_missing(&self, state: &mut State, batch: &mut Batch<'_>) {
        // Reads below the compacted revision now fail, and the pending compactions leave no hash.
        state.generation += 1;
        state.compactions.clear();
        let keys: BTreeSet<&Bytes> = self.missing.values().map(|missing| &missing.key).collect();
        for key in keys {
            for (_, version) in state.index.trim(key, 1, state.compacted).dead {
                if !self.missing.contains_key(&version.rev) {
                    batch.forget(key, version);
                }
            }
        }
    }
}

impl MissingRecord {
    fn is_visible(&self, state: &State) -> bool {
        let version = self.recorded.version;
        version.rev.main > state.compacted
            || state.index.get(&self.key).and_then(|entry| entry.at(state.compacted)) == Some(version)
    }
}
