//! The write queue holds batches that are applied and published, and not yet written to the database.
//!
//! Invariants: batches are written in the order of their entries, so while one waits, all later ones wait too. A record
//! leaves the queue only after it is in the database, so a reader that looks here first and there second finds it.

use super::OwnedBatch;
use crate::events::RevisionEvents;
use crate::revision::{Rev, Version};
use crate::state_machine::StorageError;
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The point that the database has reached, where that is behind the state in memory.
#[derive(Clone, Copy)]
pub struct WrittenPoint {
    pub applied_index: u64,
    pub compacted: i64,
}

/// What waits in a write queue that is not empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueuedWrites {
    /// The index of the last log entry whose changes wait.
    pub last_index: u64,
    pub bytes: usize,
}

struct QueuedBatch {
    /// It is `None` once the write has begun.
    rows: Option<OwnedBatch>,
    bytes: usize,
    revision_count: usize,
    before: WrittenPoint,
    last_index: u64,
}

#[derive(Default)]
struct Contents {
    batches: VecDeque<QueuedBatch>,
    /// The changes of those batches, without a gap in their revisions. The event ring shares them.
    revisions: VecDeque<Arc<RevisionEvents>>,
    bytes: usize,
}

/// The batches that wait for one database.
#[derive(Default)]
pub struct WriteQueue {
    contents: Mutex<Contents>,
    /// Whether any batch waits. It spares readers the lock.
    is_occupied: AtomicBool,
    /// The lock of the one thread that writes.
    writing: Mutex<()>,
}

impl WriteQueue {
    pub fn is_empty(&self) -> bool {
        !self.is_occupied.load(Ordering::Acquire)
    }

    pub fn queued(&self) -> Option<QueuedWrites> {
        if self.is_empty() {
            return None;
        }
        let contents = self.contents.lock();
        contents.batches.back().map(|last| QueuedWrites {
            last_index: last.last_index,
            bytes: contents.bytes,
        })
    }

    /// Returns how far the database has come, or `None` if nothing waits.
    pub fn written_point(&self) -> Option<WrittenPoint> {
        self.contents.lock().batches.front().map(|first| first.before)
    }

    /// Adds the batch that leads from `before` to the entry `last_index`.
    pub fn push(
        &self,
        rows: OwnedBatch,
        before: WrittenPoint,
        last_index: u64,
        revisions: impl ExactSizeIterator<Item = Arc<RevisionEvents>>,
    ) {
        let batch = QueuedBatch {
            bytes: rows.bytes(),
            rows: Some(rows),
            revision_count: revisions.len(),
            before,
            last_index,
        };
        let mut contents = self.contents.lock();
        contents.bytes += batch.bytes;
        contents.revisions.extend(revisions);
        contents.batches.push_back(batch);
        self.is_occupied.store(true, Ordering::Release);
    }

    /// Passes the batches that end at or before an entry to `write`, and removes them.
    pub fn write_up_to(
        &self,
        index: u64,
        write: impl Fn(OwnedBatch) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let _writing = self.writing.lock();
        loop {
            let (rows, bytes, revision_count) = match self.contents.lock().batches.front_mut() {
                Some(first) if first.last_index <= index => (first.rows.take(), first.bytes, first.revision_count),
                _ => return Ok(()),
            };
            write(rows.ok_or_else(|| StorageError("an earlier write has failed".to_owned()))?)?;
            let mut contents = self.contents.lock();
            contents.batches.pop_front();
            contents.bytes -= bytes;
            let written: Vec<_> = contents.revisions.drain(..revision_count).collect();
            self.is_occupied.store(!contents.batches.is_empty(), Ordering::Release);
            // Freeing a million events takes too long for the lock.
            drop(contents);
            drop(written);
        }
    }

    /// Returns the record of a version, if that waits here.
    pub fn record(&self, rev: Rev) -> Option<Bytes> {
        if self.is_empty() || seeded!(EvictedBeforeWritten) {
            return None;
        }
        let contents = self.contents.lock();
        let position = usize::try_from(rev.main - contents.revisions.front()?.revision).ok()?;
        let revision = contents.revisions.get(position)?.clone();
        drop(contents);
        Some(revision.events.get(rev.sub as usize)?.kv.encode_to_vec().into())
    }

    /// Returns the revisions that wait now. Earlier ones are in the database.
    pub fn snapshot(&self) -> QueuedRevisions {
        QueuedRevisions(self.contents.lock().revisions.iter().cloned().collect())
    }
}

/// The revisions that were in a write queue at one moment.
pub struct QueuedRevisions(Vec<Arc<RevisionEvents>>);

impl QueuedRevisions {
    /// Returns whether a revision is earlier than all of these.
    pub fn begin_after(&self, revision: i64) -> bool {
        self.0.first().is_none_or(|first| revision < first.revision)
    }

    /// Visits the records from a revision on, until `visit` returns false.
    pub fn scan(
        &self,
        from: Rev,
        mut visit: impl FnMut(Version, &[u8]) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        for revision in self.0.iter().skip_while(|revision| revision.revision < from.main) {
            let first_sub = if revision.revision == from.main { from.sub } else { 0 };
            for (event, sub) in revision.events.iter().skip(first_sub as usize).zip(first_sub..) {
                let version = Version {
                    rev: Rev::new(revision.revision, sub),
                    tombstone: event.delete,
                };
                if !visit(version, &event.kv.encode_to_vec())? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
