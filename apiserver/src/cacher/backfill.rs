//! Extends the history of a cache into the past, from the store's.
//!
//! After a restart or a partition, every node resumes its watches at a revision that the history does not reach. Without
//! this they would all list everything again at once.

use super::history::{Change, History};
use super::{Cacher, Object, PROGRESS_INTERVAL};
use keelson_machinery::status::ApiError;
use keelson_storage::encryption::require_plain;
use keelson_storage::{Error, KeyValue, Revision, WatchItem};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The most revisions that one read goes back. The watches wait for the read, so beyond this they are better off with a list.
const REVISIONS_MAX: Revision = 2_000_000;
/// The time after which the store counts as stuck. While all nodes reconnect, even a short read can take a large part of it.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// After the read for a watch has failed, no other starts in the oldest eighth of its range. Otherwise a client could cause
/// one failing read after another, by asking for each revision in turn.
const FAILED_RANGE_DIVISOR: Revision = 8;
/// How often a read is started while the datastore cuts it, but answers other requests. One cut may be a change of leader.
const READ_ATTEMPTS: usize = 2;
/// The time in which the datastore must answer a small request to count as available.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which watches are refused without a read after the datastore was found unavailable.
pub(super) const OUTAGE_PAUSE_SECONDS: u32 = 1;

/// `Failures` is what a cache remembers of the backfills that did not succeed.
#[derive(Default)]
pub(super) struct Failures {
    /// No read starts at this revision or an earlier one.
    pub floor: Revision,
    /// Watches that arrive before this time are told to try again. That includes all that have waited for the failed read.
    outage_until: Option<tokio::time::Instant>,
}

/// `ReadError` is the reason why earlier changes could not be read.
enum ReadError {
    /// The datastore has refused or cut the read for now.
    Interrupted,
    /// The changes are compacted, cannot be decoded, or take too much memory.
    Impossible,
}

impl From<Error> for ReadError {
    fn from(error: Error) -> ReadError {
        match error {
            Error::Unavailable(_) => ReadError::Interrupted,
            _ => ReadError::Impossible,
        }
    }
}

/// After 429, clients open the same watch again. After any other error, client-go lists all objects.
fn datastore_unavailable() -> ApiError {
    let message = "the datastore is unavailable, so the watch cannot be resumed yet";
    ApiError::too_many_requests(message, OUTAGE_PAUSE_SECONDS)
}

impl Cacher {
    /// Tries to make the history reach back to `revision`.
    ///
    /// It fails only while the datastore is unavailable. If the changes cannot be had at all, the history stays as it is.
    pub(super) async fn backfill(&self, revision: Revision) -> Result<(), ApiError> {
        let is_missing = |history: &History| revision < history.oldest && !history.overflows(Instant::now());
        if self.kind.custom().is_some() || !is_missing(&self.state.lock().history) {
            return Ok(());
        }
        let arrived_at = tokio::time::Instant::now();
        let mut failures = self.backfill_failures.lock().await;
        let (newest, oldest, room) = {
            let state = self.state.lock();
            if !is_missing(&state.history) {
                return Ok(());
            }
            (state.revision, state.history.oldest, state.history.room())
        };
        // First twice as far as needed: the next client may be a little further behind.
        let twice_as_far = revision.saturating_sub(newest.saturating_sub(revision)).max(1);
        for from in [twice_as_far, revision] {
            if from <= failures.floor || oldest - from > REVISIONS_MAX {
                continue;
            }
            if failures.outage_until.is_some_and(|until| arrived_at < until) {
                return Err(datastore_unavailable());
            }
            let read = Box::pin(self.read_changes_with_retry(from, oldest, room)).await;
            if read.is_err() {
                let pause = Duration::from_secs(OUTAGE_PAUSE_SECONDS.into());
                failures.outage_until = Some(tokio::time::Instant::now() + pause);
            }
            let Some(mut changes) = read? else {
                // The longer read must not rule out the one that is needed.
                let ruled_out = if from == revision {
                    (oldest - from) / FAILED_RANGE_DIVISOR
                } else {
                    0
                };
                failures.floor = from + ruled_out;
                continue;
            };
            changes.pop_if(|_| seeded!(BackfillSkipsEvent));
            let history = &mut self.state.lock().history;
            if history.oldest == oldest {
                history.prepend(from, changes);
                history.keep_all(Instant::now());
            }
            break;
        }
        Ok(())
    }

    /// Fails with the error for a resuming watch if the datastore does not answer.
    ///
    /// The error of a failed read cannot tell this. If only that read fails, and always does, a client that is told to try
    /// again would never get another event.
    pub(super) async fn require_datastore(&self) -> Result<(), ApiError> {
        match tokio::time::timeout(PROBE_TIMEOUT, self.storage.current_revision()).await {
            Ok(Err(Error::Unavailable(_))) | Err(_) => Err(datastore_unavailable()),
            Ok(_) => Ok(()),
        }
    }

    /// Returns the changes after `from` and up to `to`, or `None` if the datastore is available and cannot give them.
    async fn read_changes_with_retry(
        &self,
        from: Revision,
        to: Revision,
        room: usize,
    ) -> Result<Option<Vec<Change>>, ApiError> {
        for _ in 0..READ_ATTEMPTS {
            self.state.lock().history.keep_all(Instant::now());
            match tokio::time::timeout(READ_TIMEOUT, self.read_changes(from, to, room)).await {
                Ok(Ok(changes)) => return Ok(Some(changes)),
                Ok(Err(ReadError::Impossible)) => break,
                Ok(Err(ReadError::Interrupted)) => self.require_datastore().await?,
                Err(_) => return self.require_datastore().await.map(|()| None),
            }
        }
        Ok(None)
    }

    /// Reads the changes after `from` and up to `to`, which may take `room` bytes.
    async fn read_changes(&self, from: Revision, to: Revision, mut room: usize) -> Result<Vec<Change>, ReadError> {
        let prefix = self.prefix.as_bytes();
        let mut events = self.storage.watch(prefix, from, true).await?;
        let mut changes = Vec::new();
        let mut packer = self.packer();
        let mut load = |stored: Option<KeyValue>| {
            stored
                .filter(|stored| require_plain(stored).is_ok())
                .map(|stored| Arc::new(self.load_object(&stored, &mut packer)))
                .filter(|object: &Arc<Object>| !object.is_damaged)
                .ok_or(ReadError::Impossible)
        };
        let mut progress = tokio::time::interval(PROGRESS_INTERVAL);
        loop {
            let items = tokio::select! {
                items = events.recv() => items.ok_or(ReadError::Interrupted)??,
                _ = progress.tick() => self.storage.request_progress(prefix).await.map(|()| Vec::new())?,
            };
            for item in items {
                let (revision, before, after) = match item {
                    WatchItem::Progress(revision) if revision >= to => return Ok(changes),
                    WatchItem::Progress(_) => continue,
                    WatchItem::Put { kv, create: true, .. } => (kv.mod_revision, None, Some(load(Some(kv))?)),
                    WatchItem::Put { kv, prev, .. } => (kv.mod_revision, Some(load(prev)?), Some(load(Some(kv))?)),
                    WatchItem::Delete { revision, prev, .. } => (revision, Some(load(prev)?), None),
                };
                if revision > to {
                    return Ok(changes);
                }
                let change = Change {
                    revision,
                    at: Instant::now(),
                    before,
                    after,
                };
                // Here both sides are copies of its own.
                let size_bytes = change.sides().map(|object| object.size_bytes()).sum();
                room = room.checked_sub(size_bytes).ok_or(ReadError::Impossible)?;
                changes.push(change);
            }
        }
    }
}
