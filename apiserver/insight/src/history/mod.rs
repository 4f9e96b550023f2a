//! The journal of changes: who wrote what, and the object before and after.
//!
//! Each API server queues its own writes, and stores them as compressed blocks in the datastore. So the journal is
//! replicated and backed up with the objects, and every master reads the same one.
//!
//! Invariants: a write only appends to a queue. What cannot be recorded becomes a gap. No value of a Secret, and no
//! content that is encrypted at rest, gets into a block.

mod block;
mod changes;
mod differences;
mod entry;
mod gaps;
mod rings;
mod writer;

pub(crate) use changes::list;
pub use differences::{for_reading, unified};
pub(crate) use entry::hide_values;

use bytes::Bytes;
use jiff::Timestamp;
use keelson_kinds::Kind;
use keelson_storage::{Revision, Storage};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// Of the objects that wait to be stored.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// How long a read waits for this server's own writes.
const FLUSH_WAIT: Duration = Duration::from_secs(2);

/// A write on its way to the store.
pub struct Write {
    pub kind: Arc<Kind>,
    pub namespace: String,
    pub name: String,
    pub subresource: String,
    pub user: String,
    /// Whose share of the journal it takes.
    pub tenant: String,
    pub is_of_component: bool,
    pub manager: String,
    /// Empty for a creation.
    pub before: Bytes,
    pub before_revision: Revision,
    /// Empty for a deletion.
    pub after: Bytes,
    pub is_encrypted: bool,
}

impl Write {
    fn size_bytes(&self) -> usize {
        2 * size_of::<Write>() + self.before.len() + self.after.len()
    }
}

/// A write with its outcome.
struct Done {
    write: Write,
    time: Timestamp,
    /// `None` if the store has not said whether it happened.
    revision: Option<Revision>,
}

#[derive(Default)]
struct Queue {
    writes: Vec<Done>,
    bytes: usize,
    /// All writes that were ever queued.
    count: u64,
    /// The first and the last write that were lost since a gap was last stored.
    lost: Option<[Timestamp; 2]>,
}

impl Queue {
    fn lose(&mut self, time: Timestamp) {
        let [first, last] = self.lost.get_or_insert([time; 2]);
        (*first, *last) = (time.min(*first), time.max(*last));
    }
}

/// One API server's way into the journal.
pub struct Journal {
    /// It does not encrypt: a block must stay readable after a key is retired.
    storage: Arc<dyn Storage>,
    /// This server's address.
    server: String,
    bytes_max: usize,
    queue: Mutex<Queue>,
    /// The queue is no longer empty.
    filled: Notify,
    /// A person's change is in it, or a block's worth, or a reader waits.
    urgent: Notify,
    /// How many of [`Queue::count`] have been dealt with.
    stored: watch::Sender<u64>,
}

/// Records its write when it is dropped, as unconfirmed unless the outcome was set: a request can end at any await.
pub struct Pending<'a> {
    journal: &'a Journal,
    write: Option<Box<Write>>,
    revision: Option<Revision>,
}

impl Pending<'_> {
    /// The write has this revision, or has certainly not happened.
    pub fn finish(mut self, revision: Option<Revision>) {
        self.write.take_if(|_| revision.is_none());
        self.revision = revision;
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let Some(write) = self.write.take() else { return };
        let (journal, time) = (self.journal, Timestamp::now());
        let mut queue = journal.queue.lock();
        if queue.bytes > QUEUE_BYTES_MAX {
            return queue.lose(time);
        }
        queue.bytes += write.size_bytes();
        queue.count += 1;
        let (is_first, is_urgent) = (
            queue.writes.is_empty(),
            !write.is_of_component || queue.bytes > block::CONTENT_BYTES,
        );
        queue.writes.push(Done {
            write: *write,
            time,
            revision: self.revision,
        });
        drop(queue);
        if is_first {
            journal.filled.notify_one();
        }
        if is_urgent {
            journal.urgent.notify_one();
        }
    }
}

impl Journal {
    /// Nothing is stored until [`Journal::run`] runs.
    pub fn new(storage: Arc<dyn Storage>, server: std::net::IpAddr, bytes_max: usize) -> Arc<Journal> {
        Arc::new(Journal {
            storage,
            server: server.to_string(),
            bytes_max,
            queue: Mutex::default(),
            filled: Notify::new(),
            urgent: Notify::new(),
            stored: watch::Sender::new(0),
        })
    }

    /// Whether writes of a kind are recorded. Leases are heartbeats.
    pub fn covers(kind: &Kind) -> bool {
        !kind.is("coordination.k8s.io", "leases")
    }

    /// Call it before the write is sent to the store.
    pub fn begin(&self, write: Write) -> Pending<'_> {
        Pending {
            journal: self,
            write: Some(Box::new(write)),
            revision: None,
        }
    }

    /// Waits, within a bound, until what is queued now is stored. Returns whether it is.
    async fn flush(&self) -> bool {
        let count = self.queue.lock().count;
        self.urgent.notify_one();
        tokio::time::timeout(FLUSH_WAIT, self.stored.subscribe().wait_for(|stored| *stored >= count))
            .await
            .is_ok()
    }
}
