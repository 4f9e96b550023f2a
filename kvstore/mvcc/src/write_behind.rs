//! Lets the owner of a store decide when applied batches are written to the database.
//!
//! A queued batch is published like any other, and every read sees it. A flush, a snapshot for another member and
//! [`crate::StateMachine::durable_index`] see only what is written.

use crate::counts::Commit;
use crate::db::QueuedWrites;
use crate::state_machine::StorageError;
use crate::store::Store;
use std::sync::atomic::Ordering;

impl Store {
    /// Sets whether apply queues its batches, instead of writing them. It also does so while the queue is not empty.
    pub fn set_queues_writes(&self, queues_writes: bool) {
        self.queues_writes.store(queues_writes, Ordering::Release);
    }

    /// Describes what waits to be written, if anything does. The caller limits that.
    pub fn queued_writes(&self) -> Option<QueuedWrites> {
        self.db.load().write_queue().queued()
    }

    /// Writes the queued batches that end at or before a log entry. It blocks, while apply and reads go on.
    pub fn write_queued(&self, up_to_index: u64) -> Result<(), StorageError> {
        let db = self.db.load_full();
        db.write_queue().write_up_to(up_to_index, |rows| {
            self.tell(Commit::Begins);
            db.write_owned(rows)?;
            self.tell(Commit::Ends);
            Ok(())
        })
    }
}
