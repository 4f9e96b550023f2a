//! Extends the history of a cache into the past, from the store's.
//!
//! After a restart or a partition, every node resumes its watches at a revision that the history does not reach. Without
//! this they would all list everything again at once.

use super::history::{Change, History};
use super::{Cacher, Object, PROGRESS_INTERVAL};
use keelson_storage::encryption::require_plain;
use keelson_storage::{KeyValue, Revision, WatchItem};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The most revisions that one read goes back. The watches wait for the read, so beyond this they are better off with a list.
const REVISIONS_MAX: Revision = 2_000_000;
/// The time after which the store counts as stuck. While all nodes reconnect, even a short read can take a large part of it.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// After the read for a watch has failed, no other starts in the oldest eighth of its range. Otherwise a client could cause
/// one failing read after another, by asking for each revision in turn.
const FAILED_RANGE_DIVISOR: Revision = 8;

impl Cacher {
    /// Tries to make the history reach back to `revision`.
    pub(super) async fn backfill(&self, revision: Revision) {
        let is_missing = |history: &History| revision < history.oldest && !history.overflows(Instant::now());
        if self.kind.custom().is_some() || !is_missing(&self.state.lock().history) {
            return;
        }
        let mut hopeless = self.backfill_floor.lock().await;
        let (newest, oldest, room) = {
            let state = self.state.lock();
            if !is_missing(&state.history) {
                return;
            }
            (state.revision, state.history.oldest, state.history.room())
        };
        // First twice as far as needed: the next client may be a little further behind.
        let twice_as_far = revision.saturating_sub(newest.saturating_sub(revision)).max(1);
        for from in [twice_as_far, revision] {
            if from <= *hopeless || oldest - from > REVISIONS_MAX {
                continue;
            }
            self.state.lock().history.keep_all(Instant::now());
            let read = tokio::time::timeout(READ_TIMEOUT, Box::pin(self.read_changes(from, oldest, room)));
            let Ok(Some(mut changes)) = read.await else {
                // The longer read must not rule out the one that is needed.
                let ruled_out = if from == revision {
                    (oldest - from) / FAILED_RANGE_DIVISOR
                } else {
                    0
                };
                *hopeless = from + ruled_out;
                continue;
            };
            changes.pop_if(|_| seeded!(BackfillSkipsEvent));
            let history = &mut self.state.lock().history;
            if history.oldest == oldest {
                history.prepend(from, changes);
                history.keep_all(Instant::now());
            }
            return;
        }
    }

    /// The changes after `from` and up to `to`, unless they are compacted or take more than `room` bytes.
    async fn read_changes(&self, from: Revision, to: Revision, mut room: usize) -> Option<Vec<Change>> {
        let prefix = self.prefix.as_bytes();
        let (mut events, mut changes) = (self.storage.watch(prefix, from, true).await.ok()?, Vec::new());
        let mut packer = self.packer();
        let mut load = |kv: KeyValue| {
            require_plain(&kv).ok()?;
            Some(Arc::new(self.load_object(&kv, &mut packer))).filter(|object: &Arc<Object>| !object.is_damaged)
        };
        let mut progress = tokio::time::interval(PROGRESS_INTERVAL);
        loop {
            let items = tokio::select! {
                items = events.recv() => items?.ok()?,
                _ = progress.tick() => self.storage.request_progress(prefix).await.map(|()| Vec::new()).ok()?,
            };
            for item in items {
                let (revision, before, after) = match item {
                    WatchItem::Progress(revision) if revision >= to => return Some(changes),
                    WatchItem::Progress(_) => continue,
                    WatchItem::Put { kv, create: true, .. } => (kv.mod_revision, None, Some(load(kv)?)),
                    WatchItem::Put { kv, prev, .. } => (kv.mod_revision, Some(load(prev?)?), Some(load(kv)?)),
                    WatchItem::Delete { revision, prev, .. } => (revision, Some(load(prev?)?), None),
                };
                if revision > to {
                    return Some(changes);
                }
                let change = Change {
                    revision,
                    at: Instant::now(),
                    before,
                    after,
                };
                // Here both sides are copies of its own.
                room = room.checked_sub(change.sides().map(|object| object.size_bytes()).sum())?;
                changes.push(change);
            }
        }
    }
}
