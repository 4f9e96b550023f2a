//! Writes the store's queued batches to its database, on a thread of their own.
//!
//! Batches are queued for two reasons. A leader answers what a quorum has synced, without waiting for its own slow disk.
//! And where apply has a thread, the database's rows are work that another one can do.
//!
//! Invariant: no batch is written before its entries are durable in this member's log. The database flushes when it
//! likes, and a state that is ahead of its log could not start again.

use crate::Error;
use crate::log_store::durable;
use crate::machine::other;
use crate::runtime::{self, Worker};
use crate::watcher::Published;
use keelson_mvcc::{StorageError, Store};
use keelson_wal::Wal;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// How long a leader waits for its own disk, when a quorum has an entry already.
const LOCAL_SYNC_PATIENCE: Duration = Duration::from_millis(1);
/// Apply waits while more than this is queued.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// For fewer entries, waking the thread costs more than writing their rows.
const ENTRIES_WORTH_A_THREAD: usize = 16;

/// The writer of one store's queue.
pub(crate) struct StateWriter {
    store: Arc<Store>,
    wal: Wal,
    published: Arc<Published>,
    applies_apart: bool,
    queued: Notify,
    thread: Mutex<Option<Worker>>,
}

impl StateWriter {
    pub(crate) fn new(store: Arc<Store>, wal: Wal, published: Arc<Published>, applies_apart: bool) -> Arc<StateWriter> {
        Arc::new(StateWriter {
            store,
            wal,
            published,
            applies_apart,
            queued: Notify::new(),
            thread: Mutex::default(),
        })
    }

    /// Returns when the committed entries up to `last_index` may be applied, and tells the store whether to queue them.
    pub(crate) async fn before_apply(&self, last_index: u64, entries: usize) -> io::Result<()> {
        let queued = self.store.queued_writes();
        // A repair replaces the database, which it can do only while nothing waits for that.
        let is_damaged = self.store.damage().is_some();
        if queued.is_some_and(|queued| is_damaged || queued.bytes > QUEUED_BYTES_MAX) {
            self.write_all().await?;
        }
        let mut is_ahead_of_log = false;
        if !self.wal.is_durable(last_index) {
            let synced = durable(|done| self.wal.barrier(done));
            if is_damaged || !self.published.leader.borrow().is_leader {
                synced.await?;
            } else if queued.is_some() {
                is_ahead_of_log = true;
            } else {
                is_ahead_of_log = runtime::timeout(LOCAL_SYNC_PATIENCE, synced)
                    .await
                    .ok()
                    .transpose()?
                    .is_none();
            }
        }
        let is_worth_a_thread = self.applies_apart && entries >= ENTRIES_WORTH_A_THREAD && !is_damaged;
        // Earlier entries that still wait for apply are durable if these are.
        self.store.set_queues_writes(is_ahead_of_log || is_worth_a_thread);
        Ok(())
    }

    /// Wakes [`StateWriter::run`] if apply has queued something.
    pub(crate) fn after_apply(&self) {
        if self.store.queued_writes().is_some() {
            self.queued.notify_one();
        }
    }

    /// Writes batches as they are queued. A failure ends the node.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            self.queued.notified().await;
            if let Err(error) = self.write_all().await {
                return self.published.fail(Error::Fatal(error.to_string()));
            }
        }
    }

    /// Returns when everything is written that is queued now.
    pub(crate) async fn write_all(&self) -> io::Result<()> {
        let Some(queued) = self.store.queued_writes() else {
            return Ok(());
        };
        if !self.wal.is_durable(queued.last_index) {
            durable(|done| self.wal.barrier(done)).await?;
        }
        let written = self.write_on_thread(queued.last_index)?.await;
        written
            .map_err(|_| other("the thread that writes the state has panicked"))?
            .map_err(other)
    }

    fn write_on_thread(&self, up_to_index: u64) -> io::Result<oneshot::Receiver<Result<(), StorageError>>> {
        let mut thread = self.thread.lock();
        let thread = match &mut *thread {
            Some(thread) => thread,
            none => none.insert(Worker::start("kv-write")?),
        };
        let (sender, receiver) = oneshot::channel();
        let mut job = Some((self.store.clone(), sender));
        drop(thread.run(move || {
            if let Some((store, sender)) = job.take() {
                drop(sender.send(store.write_queued(up_to_index)));
            }
            true
        }));
        Ok(receiver)
    }
}

/// Writes what is queued when the log has been closed, unless its last sync has failed. It blocks.
pub(crate) fn write_after_close(store: &Store, wal: &Wal) -> Result<(), StorageError> {
    match store.queued_writes() {
        Some(queued) if wal.is_durable(queued.last_index) => store.write_queued(queued.last_index),
        _ => Ok(()),
    }
}
