//! A store in this process's memory, for test clusters and for tests. It has etcd's default limits.
//!
//! It holds the current values and a log of the changes since the last compaction. A read of an earlier revision undoes
//! the end of that log.

use super::{Error, Guarded, KeyValue, ListResult, Revision, Storage, VersionTxn, WatchItem, WatchReceiver};
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The largest write, as etcd's `--max-request-bytes`.
const REQUEST_BYTES_MAX: usize = 3 << 19;
/// The size of all values and their history, as etcd's `--quota-backend-bytes`.
const QUOTA_BYTES: usize = 2 << 30;
/// The number of events that a watch delivers at once.
const WATCH_BATCH_MAX: usize = 256;

/// The current value of a key.
struct Entry {
    record: KeyValue,
    /// How often the key was written since its creation.
    version: u64,
    expires_at: Option<Instant>,
}

/// One write. The log has one for each revision.
struct Change {
    revision: Revision,
    key: Bytes,
    before: Option<KeyValue>,
    after: Option<KeyValue>,
}

impl Change {
    fn to_watch_item(&self) -> WatchItem {
        let prev = self.before.clone();
        match self.after.clone() {
            Some(kv) => WatchItem::Put {
                kv,
                create: prev.is_none(),
                prev,
            },
            None => WatchItem::Delete {
                key: self.key.clone(),
                revision: self.revision,
                prev,
            },
        }
    }
}

struct Watcher {
    prefix: Bytes,
    sender: mpsc::UnboundedSender<WatchItem>,
}

#[derive(Default)]
struct State {
    revision: Revision,
    compacted: Revision,
    entries: BTreeMap<Bytes, Entry>,
    log: VecDeque<Change>,
    /// The size of the values that `entries` and `log` keep alive.
    used_bytes: usize,
    expirations: BTreeSet<(Instant, Bytes)>,
    /// The key and the lifetime of each lease that can be kept alive.
    leases: BTreeMap<i64, (Bytes, u64)>,
    watchers: Vec<Watcher>,
}

impl State {
    fn record(&self, key: &[u8]) -> Option<KeyValue> {
        self.entries.get(key).map(|entry| entry.record.clone())
    }

    fn conflict(&self, key: &[u8], expected: Revision) -> Option<Guarded> {
        let current = self.record(key);
        let revision = self.revision;
        (current.as_ref().map_or(0, |record| record.mod_revision) != expected)
            .then_some(Guarded::Conflict { current, revision })
    }

    fn changes_after(&self, revision: Revision) -> impl Iterator<Item = &Change> {
        self.log
            .range(self.log.partition_point(|change| change.revision <= revision)..)
    }

    fn publish(&mut self, key: Bytes, before: Option<Entry>) {
        self.revision += 1;
        let change = Change {
            revision: self.revision,
            before: before.map(|entry| entry.record),
            after: self.record(&key),
            key,
        };
        self.watchers.retain(|watcher| {
            !change.key.starts_with(&watcher.prefix) || watcher.sender.send(change.to_watch_item()).is_ok()
        });
        self.log.push_back(change);
    }

    /// Lets an existing key expire after so many seconds, or never for 0.
    fn set_lifetime(&mut self, key: &[u8], seconds: u64) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        if let Some(time) = entry.expires_at {
            self.expirations.remove(&(time, entry.record.key.clone()));
        }
        entry.expires_at = Instant::now()
            .checked_add(Duration::from_secs(seconds))
            .filter(|_| seconds > 0);
        if let Some(time) = entry.expires_at {
            self.expirations.insert((time, entry.record.key.clone()));
        }
    }

    fn write(&mut self, key: &[u8], value: &[u8], ttl_seconds: u64) -> Result<Revision, Error> {
        if key.len() + value.len() > REQUEST_BYTES_MAX {
            return Err(Error::TooLarge);
        }
        if self.used_bytes >= QUOTA_BYTES {
            return Err(Error::Other("etcdserver: mvcc: database space exceeded".into()));
        }
        self.used_bytes += value.len();
        self.set_lifetime(key, 0);
        let key = Bytes::copy_from_slice(key);
        let before = self.entries.remove(&key);
        let revision = self.revision + 1;
        let entry = Entry {
            record: KeyValue {
                key: key.clone(),
                // The caller's buffer may be much larger than the value.
                value: Bytes::copy_from_slice(value),
                mod_revision: revision,
                create_revision: before.as_ref().map_or(revision, |entry| entry.record.create_revision),
                is_stale: false,
            },
            version: before.as_ref().map_or(1, |entry| entry.version + 1),
            expires_at: None,
        };
        self.entries.insert(key.clone(), entry);
        self.set_lifetime(&key, ttl_seconds);
        self.publish(key, before);
        Ok(revision)
    }

    fn remove(&mut self, key: &[u8]) {
        self.set_lifetime(key, 0);
        if let Some((key, entry)) = self.entries.remove_entry(key) {
            self.publish(key, Some(entry));
        }
    }
}

/// A [`Storage`] whose data ends with the process.
pub struct Memory(Mutex<State>);

impl Default for Memory {
    fn default() -> Self {
        Memory(Mutex::new(State {
            revision: 1,
            ..State::default()
        }))
    }
}

impl Memory {
    /// Locks the state, and removes the keys that have expired. An API server makes a call every few seconds.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock();
        while let Some((_, key)) = state
            .expirations
            .first()
            .filter(|(time, _)| *time <= Instant::now())
            .cloned()
        {
            state.remove(&key);
        }
        state
    }

    /// Uses up the quota for good.
    pub fn fill(&self) {
        self.state().used_bytes += QUOTA_BYTES;
    }

    /// Returns the revision of the last compaction.
    pub fn compacted(&self) -> Revision {
        self.state().compacted
    }

    /// Cuts every watch, as a lost connection would.
    pub fn cut_watches(&self) {
        self.state().watchers.clear();
    }
}

#[async_trait]
impl Storage for Memory {
    async fn get(&self, key: &[u8]) -> Result<(Option<KeyValue>, Revision), Error> {
        // Nothing here ever waits, so a caller's loop would keep its thread.
        tokio::task::coop::consume_budget().await;
        let state = self.state();
        Ok((state.record(key), state.revision))
    }

    async fn list(&self, start: &[u8], end: &[u8], limit: u64, at: Revision) -> Result<ListResult, Error> {
        let state = self.state();
        let at = if at == 0 { state.revision } else { at };
        if at > state.revision {
            return Err(Error::Future);
        }
        if at < state.compacted {
            return Err(Error::Compacted);
        }
        let range = (Bound::Included(start), Bound::Excluded(end.max(start)));
        let current = state.entries.range::<[u8], _>(range).map(|(_, entry)| &entry.record);
        let replaced = state
            .changes_after(at)
            .filter(|change| (start..end).contains(&&change.key[..]))
            .filter_map(|change| change.before.as_ref());
        let mut records: Vec<_> = current
            .chain(replaced)
            .filter(|record| record.mod_revision <= at)
            .collect();
        records.sort_by_key(|record| &record.key);
        let limit = if limit == 0 { usize::MAX } else { limit as usize };
        Ok(ListResult {
            count: records.len() as u64,
            items: records.into_iter().take(limit).cloned().collect(),
            revision: state.revision,
        })
    }

    async fn put(&self, key: &[u8], value: Bytes, expected: Revision, ttl_seconds: u64) -> Result<Guarded, Error> {
        tokio::task::coop::consume_budget().await;
        let mut state = self.state();
        match state.conflict(key, expected) {
            Some(conflict) => Ok(conflict),
            None => state.write(key, &value, ttl_seconds).map(Guarded::Done),
        }
    }

    async fn put_leased(&self, key: &[u8], value: Bytes, ttl_seconds: u64) -> Result<i64, Error> {
        let mut state = self.state();
        let lease = state.write(key, &value, ttl_seconds)?.cast_signed();
        state.leases.retain(|_, (leased_key, _)| leased_key != key);
        state.leases.insert(lease, (Bytes::copy_from_slice(key), ttl_seconds));
        Ok(lease)
    }

    async fn keep_alive(&self, lease: i64) -> Result<(), Error> {
        let mut state = self.state();
        if let Some((key, ttl_seconds)) = state.leases.get(&lease).cloned() {
            state.set_lifetime(&key, ttl_seconds);
        }
        Ok(())
    }

    async fn delete(&self, key: &[u8], expected: Revision) -> Result<Guarded, Error> {
        tokio::task::coop::consume_budget().await;
        let mut state = self.state();
        if let Some(conflict) = state.conflict(key, expected) {
            return Ok(conflict);
        }
        state.remove(key);
        Ok(Guarded::Done(state.revision))
    }

    async fn watch(&self, prefix: &[u8], from: Revision, _with_previous: bool) -> Result<WatchReceiver, Error> {
        let (sender, mut queue) = mpsc::unbounded_channel();
        let (output, receiver) = mpsc::channel(1);
        let mut state = self.state();
        let mut batch = Vec::new();
        let ending = if from + 1 < state.compacted {
            Error::Compacted
        } else {
            let missed = state
                .changes_after(from)
                .filter(|change| change.key.starts_with(prefix));
            batch.extend(missed.map(Change::to_watch_item));
            let prefix = Bytes::copy_from_slice(prefix);
            state.watchers.retain(|watcher| !watcher.sender.is_closed());
            state.watchers.push(Watcher { prefix, sender });
            Error::Unavailable("the watch was cut".into())
        };
        tokio::spawn(async move {
            while batch.is_empty() || output.send(Ok(std::mem::take(&mut batch))).await.is_ok() {
                tokio::select! {
                    () = output.closed() => return,
                    count = queue.recv_many(&mut batch, WATCH_BATCH_MAX) => if count == 0 { break },
                }
            }
            // The watcher may be gone.
            let _ = output.send(Err(ending)).await;
        });
        Ok(receiver)
    }

    async fn request_progress(&self, prefix: &[u8]) -> Result<(), Error> {
        let mut state = self.state();
        let progress = WatchItem::Progress(state.revision);
        state
            .watchers
            .retain(|watcher| watcher.prefix != prefix || watcher.sender.send(progress.clone()).is_ok());
        Ok(())
    }

    async fn compact(&self, revision: Revision) -> Result<(), Error> {
        let mut state = self.state();
        if revision <= state.compacted {
            return Err(Error::Compacted);
        }
        if revision > state.revision {
            return Err(Error::Future);
        }
        state.compacted = revision;
        while let Some(change) = state.log.pop_front_if(|change| change.revision < revision) {
            state.used_bytes -= change.before.map_or(0, |record| record.value.len());
        }
        Ok(())
    }

    async fn current_revision(&self) -> Result<Revision, Error> {
        Ok(self.state().revision)
    }

    async fn put_version(&self, key: &[u8], version: u64, value: Bytes) -> Result<VersionTxn, Error> {
        let mut state = self.state();
        let done = state.entries.get(key).map_or(0, |entry| entry.version) == version;
        if done {
            state.write(key, &value, 0)?;
        }
        let entry = state.entries.get(key);
        Ok(VersionTxn {
            done,
            version: entry.map_or(0, |entry| entry.version),
            value: entry.map(|entry| entry.record.value.clone()).unwrap_or_default(),
            revision: state.revision,
        })
    }
}
