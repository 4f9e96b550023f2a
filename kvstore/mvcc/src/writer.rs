//! Executes changes: one batch of log entries, written to RocksDB in one piece.

use crate::counts::Commit;
use crate::db::{Batch, Db, KeyMeta, ValueCacheChanges, WrittenPoint};
use crate::events::{Event, RevisionEvents};
use crate::index::NewVersion;
use crate::keyrange::{End, KeyRange};
use crate::leases::LeaseChange;
use crate::meta;
use crate::read::ReadError;
use crate::revision::{Rev, Version};
use crate::state_machine::{AppliedState, LogEntry, StorageError};
use crate::store::{State, Store};
use crate::view::View;
use bytes::Bytes;
use keelson_proto::mvccpb::KeyValue;
use parking_lot::RwLockUpgradableReadGuard;
use prost::Message;
use std::ops::ControlFlow;
use std::sync::atomic::Ordering;

/// Unpublished keys that readers correct a count by. With more they walk the range.
const UNPUBLISHED_MAX: usize = 2048;

/// Keeps other writers out, and lets readers in.
pub type Applying<'a> = RwLockUpgradableReadGuard<'a, State>;

pub struct Writer<'a> {
    pub db: &'a Db,
    pub state: Applying<'a>,
    pub batch: Batch<'a>,
    /// The state before the batch.
    before: WrittenPoint,
    /// What the batch changes in the value cache. Until it is published, its own commands read from its events.
    cache_changes: ValueCacheChanges,
    /// Finished revisions of the batch.
    finished: Vec<RevisionEvents>,
    /// Changes of the command under way.
    changes: Vec<Event>,
    pub applied: AppliedState,
    /// The lease that goes together with its keys. Its revocation ends the batch.
    pub revoked: Option<i64>,
    /// Whether the response to the command under way lacks a damaged record.
    pub is_response_incomplete: bool,
}

impl State {
    fn note_unpublished(&mut self, key: &Bytes) {
        match &mut self.unpublished {
            Some(keys) if keys.len() < UNPUBLISHED_MAX => keys.push(key.clone()),
            too_many => *too_many = None,
        }
    }
}

impl<'a> Writer<'a> {
    /// Begins a batch, with room for rows of `expected_bytes`.
    pub fn new(db: &'a Db, state: Applying<'a>, expected_bytes: usize) -> Result<Self, StorageError> {
        Ok(Writer {
            db,
            applied: state.applied.clone(),
            before: WrittenPoint {
                applied_index: state.applied.index,
                compacted: state.compacted,
            },
            state,
            batch: db.batch_with_capacity(expected_bytes)?,
            cache_changes: ValueCacheChanges::with_capacity(expected_bytes),
            finished: Vec::new(),
            changes: Vec::new(),
            revoked: None,
            is_response_incomplete: false,
        })
    }

    pub fn begin_entry(&mut self, entry: &LogEntry) -> Result<(), StorageError> {
        let applied = &mut self.applied;
        if entry.index <= applied.index {
            return Err(StorageError(format!(
                "entry {} comes after {} was applied",
                entry.index, applied.index
            )));
        }
        (applied.index, applied.term, applied.leader) = (entry.index, entry.term, entry.leader);
        if let Some(membership) = &entry.membership {
            applied.membership = membership.clone();
        }
        Ok(())
    }

    fn finished_revision(&self) -> i64 {
        self.state.revision + self.finished.len() as i64
    }

    /// The current revision, as the command under way sees it.
    pub fn revision(&self) -> i64 {
        self.finished_revision() + i64::from(!self.changes.is_empty())
    }

    pub fn view(&self) -> View<'_> {
        View {
            db: self.db,
            state: &self.state,
            finished: &self.finished,
            changes: &self.changes,
            revision: self.revision(),
        }
    }

    /// Returns whether the command under way has changed a key.
    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Reads something that only the response needs. If that is damaged, the command goes on, and its response fails.
    pub fn read_for_response<T: Default>(
        &mut self,
        read: impl FnOnce(View<'_>) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        match read(self.view()) {
            Err(ReadError::Storage(_)) if self.db.damage().is_some() => {
                self.is_response_incomplete = true;
                Ok(T::default())
            }
            result => result,
        }
    }

    fn next_rev(&self) -> Rev {
        // A command has at most a few hundred thousand changes: the request size bounds it, and a range deletion
        // cannot delete more keys than memory holds.
        Rev {
            main: self.finished_revision() + 1,
            sub: u32::try_from(self.changes.len()).unwrap_or(u32::MAX),
        }
    }

    /// The version a watcher reports as the previous one: the last from before this revision.
    fn before(&self, key: &[u8], main: i64) -> Option<Version> {
        self.state.index.get(key)?.at(main - 1).filter(|v| !v.tombstone)
    }

    /// Writes a key, unless `guard` differs from its modification revision. Returns whether it did.
    pub fn put(&mut self, key: Bytes, value: Bytes, lease: i64, guard: Option<i64>) -> bool {
        let rev = self.next_rev();
        // Nothing of this revision is in the index before its first change: what that finds is from before it.
        let earlier = (rev.sub > 0).then(|| self.before(&key, rev.main));
        let new = NewVersion {
            rev,
            value_bytes: value.len(),
            lease,
            guard,
        };
        let changed = self.state.with_upgraded(|state| {
            let changed = state.index.put(&key, new)?;
            state.note_unpublished(&key);
            if lease != 0 || !seeded!(LeaseKeepsKey) {
                let previous = changed.previous.map(|previous| previous.rev);
                state.leases.attach(&key, previous, rev, lease);
            }
            Some(changed)
        });
        let Some(changed) = changed else { return false };
        let previous = earlier.unwrap_or(changed.previous);
        let kv = KeyValue {
            key,
            create_revision: changed.create,
            mod_revision: rev.main,
            version: changed.version,
            value,
            lease,
        };

        self.record(Version { rev, tombstone: false }, kv, previous);
        if let Some(replaced) = changed.previous {
            self.cache_changes.mark_replaced(replaced.rev);
        }
        true
    }

    /// True: there was such a key.
    fn delete(&mut self, key: Bytes) -> bool {
        let rev = self.next_rev();
        let deleted = self.state.with_upgraded(|state| {
            state.note_unpublished(&key);
            let deleted = state.index.tombstone(&key, rev)?;
            state.leases.detach(&key, deleted.rev);
            Some(deleted)
        });
        let Some(deleted) = deleted else { return false };
        self.cache_changes.mark_replaced(deleted.rev);
        let previous = if deleted.rev.main == rev.main {
            self.before(&key, rev.main)
        } else {
            Some(deleted)
        };
        let kv = KeyValue {
            key,
            mod_revision: rev.main,
            ..KeyValue::default()
        };
        self.record(Version { rev, tombstone: true }, kv, previous);
        true
    }

    /// Number of keys deleted.
    pub fn delete_range(&mut self, range: &KeyRange) -> i64 {
        if range.is_empty() {
            return 0;
        }
        if range.end == End::Single {
            return i64::from(self.delete(range.start.clone()));
        }
        let mut keys = Vec::new();
        self.state.index.walk(range, b"", |key, entry| {
            if entry.is_live() {
                keys.push(Bytes::copy_from_slice(key));
            }
            ControlFlow::Continue(())
        });
        keys.into_iter().map(|key| i64::from(self.delete(key))).sum()
    }

    fn record(&mut self, version: Version, kv: KeyValue, previous: Option<Version>) {
        let record = if version.tombstone {
            &kv.encode_to_vec()
        } else {
            self.cache_changes.add(version.rev, |records| kv.encode_raw(records))
        };
        let meta = KeyMeta {
            create: kv.create_revision,
            version: kv.version,
            lease: kv.lease,
            // A request is far smaller.
            bytes: u32::try_from(record.len()).unwrap_or(u32::MAX),
        };
        self.batch.add(&kv.key, version, record, &meta);
        // Most revisions have one change, and the ring keeps this vector.
        self.changes.reserve_exact(usize::from(self.changes.is_empty()));
        self.changes.push(Event::new(version.tombstone, kv, previous));
    }

    /// Ends a command: if it changed something, that is a new revision.
    pub fn finish_command(&mut self) {
        self.is_response_incomplete = false;
        if self.changes.is_empty() {
            return;
        }

        let events = std::mem::take(&mut self.changes);
        self.finished.push(RevisionEvents {
            revision: self.finished_revision() + 1,
            events,
        });
    }

    /// Writes or queues the batch while readers go on, and then shows it to them.
    pub fn commit(mut self, store: &Store) -> Result<(), StorageError> {
        let revision = self.finished_revision();
        self.batch.set_meta(meta::APPLIED, &meta::encode_applied(&self.applied));
        if revision != self.state.revision {
            let stored = if seeded!(RevisionRewindsAfterCrash) {
                self.state.revision
            } else {
                revision
            };
            self.batch.set_meta(meta::REVISION, &stored.to_le_bytes());
        }
        store.counters.count_applied(&self.finished);
        self.db.value_cache().apply(&self.cache_changes);
        let events: Vec<_> = self.finished.into_iter().map(RevisionEvents::weighed).collect();
        let queue = self.db.write_queue();
        if store.queues_writes.load(Ordering::Acquire) || !queue.is_empty() {
            let revisions = events.iter().map(|(_, revision)| revision.clone());
            queue.push(self.batch.into_owned(), self.before, self.applied.index, revisions);
        } else {
            store.tell(Commit::Begins);
            self.db.write(self.batch)?;
            store.tell(Commit::Ends);
        }
        if seeded!(ReadSeesUnpublished) {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }

        let mut state = Applying::upgrade(self.state);
        (state.revision, state.applied) = (revision, self.applied);
        state.unpublished.get_or_insert_default().clear();
        store.expose(&state);
        // Still under the lock: whoever sees the revision finds its events.
        let evicted = store.ring.publish(events);
        if let Some(id) = self.revoked {
            state.leases.remove(id);
            store.tell_lease(LeaseChange::Revoked { id });
        }
        // Freeing a million events takes too long for the lock.
        drop(state);
        drop(evicted);
        Ok(())
    }
}
