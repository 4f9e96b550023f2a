//! Repairs a member's files from any whole copy.
//!
//! A term and an index name an entry, and a revision names a record, so a copy needs no leader and no quorum. Members
//! that are all damaged, each in another place, therefore repair each other.
//!
//! | Module | What it does |
//! |---|---|
//! | `entries` | It fetches damaged log entries, and purges the damaged segments. |
//! | `records` | It rebuilds the files of a state that is open. |
//! | `state` | It fetches a whole state in the place of one that does not open. |
//! | `startup` | It runs the repairs that Raft cannot start without. |
//! | `serve` | It gives other members copies. |

mod entries;
mod records;
mod serve;
mod startup;
mod state;

use crate::context::Context;
use crate::machine::{AnyMachine, Progress};
use crate::{DiskLatency, Options, PeerHandler, runtime};
use keelson_mvcc::{StorageError, Store};
use keelson_proto::peer as pb;
use keelson_wal::Wal;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The snapshots on this machine that are known to be of this member's history. The methods block.
pub trait LocalSnapshots: Send + Sync {
    /// Returns the snapshots that hold at least the entries up to `index`, newest first.
    fn list(&self, index: u64) -> Vec<PathBuf>;

    /// Returns whether one of those has the right checksum.
    fn has_intact(&self, index: u64) -> bool;

    /// Verifies a snapshot, and loads it into a temporary store. Only one may be open at a time.
    fn open(&self, path: &Path) -> Result<Arc<Store>, StorageError>;

    /// Creates an empty temporary store, which counts as an open snapshot.
    fn open_empty(&self) -> Result<Arc<Store>, StorageError>;
}

/// The repairs of one member. It exists before Raft starts.
pub(crate) struct Repairs {
    pub wal: Wal,
    pub context: Arc<Context>,
    /// The number of completed repairs.
    pub completed: AtomicU64,
    options: Options,
    machine: Arc<dyn AnyMachine>,
    progress: Arc<Progress>,
    obstacle: Mutex<Option<String>>,
    /// The frozen states that other members are fetching, by member.
    exports: Mutex<BTreeMap<u64, serve::Export>>,
}

impl Repairs {
    /// Says what the present repair is waiting for.
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.obstacle.lock().clone()
    }

    fn report_obstacle(&self, obstacle: String) {
        if self.obstacle.lock().replace(obstacle.clone()).as_ref() != Some(&obstacle) {
            tracing::error!("the repair cannot go on, and keeps trying: {obstacle}");
        }
    }

    fn report_completed(&self, what: &str) {
        *self.obstacle.lock() = None;
        self.completed.fetch_add(1, Ordering::Relaxed);
        tracing::warn!("repaired {what}; check the disk");
    }

    pub(crate) fn disk_latency(&self) -> DiskLatency {
        self.options
            .disk
            .as_ref()
            .map(|disk| disk.latency())
            .unwrap_or_default()
    }

    fn is_state_damaged(&self) -> bool {
        self.machine.store().is_some_and(|store| store.damage().is_some())
    }

    /// Makes sure that other members can get this one's copies while its start waits for theirs.
    fn serve_during_start(self: &Arc<Self>) {
        if let Some(serve) = &self.options.on_repair_at_start
            && !self.progress.running.load(Ordering::Acquire)
        {
            serve(PeerHandler::before_start(self));
        }
    }

    /// Sends a request to a member, and returns `None` if that fails.
    pub(crate) async fn request(&self, to: u64, mut request: pb::RepairRequest) -> Option<pb::RepairResponse> {
        let timers = &self.context.timers;
        // The first piece of a state waits for a flush.
        let timeout = if request.state_piece.is_some() {
            timers.request() * 4
        } else {
            timers.election * 3
        };
        request.head = Some(self.context.head(to));
        let response = runtime::timeout(timeout, self.context.transport.repair(to, request))
            .await
            .ok()?;
        response.inspect_err(|error| self.context.note_failure(to, error)).ok()
    }
}

/// Runs work that blocks on the disk.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    runtime::spawn_blocking(work)
        .await
        .map_err(|error| StorageError(error.to_string()))?
}

fn applied_index(response: &pb::RepairResponse) -> u64 {
    response.applied.unwrap_or_default().index
}
