//! Maintenance.Snapshot: a bbolt file in pieces, and its SHA-256 behind it.
//!
//! The file is never stored. Its length and its meta pages come first, so it is laid out once from the lengths that the
//! index knows. Then one thread builds it and another hashes it, as fast as the client takes it.

use super::{ArchiveError, Rows, SnapshotList, contents, row_key};
use crate::status;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use keelson_bolt::etcd::{FileSink, RevKey, STORAGE_VERSION, Versions, write};
use keelson_mvcc::{AppliedState, Store, Version};
use keelson_proto::etcdserverpb as pb;
use keelson_raft::runtime;
use sha2::{Digest, Sha256};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

pub type SnapshotStream = BoxStream<'static, Result<pb::SnapshotResponse, Status>>;

/// Bytes of one message: etcd's `snapshotSendBufferSize`.
const PIECE_BYTES: usize = 32 << 10;
/// Bytes that pass from one thread to the next at once, and how many such runs may wait.
const RUN_BYTES: usize = 8 * PIECE_BYTES;
const RUNS_WAITING_MAX: usize = 8;
/// Messages that wait for the client.
const PIECES_WAITING_MAX: usize = 16;
/// Snapshots under way at once: each holds compactions back.
pub const SNAPSHOTS_MAX: usize = 2;
/// A client that takes no piece for this long is given up, and so makes room for others.
const STALL_MAX: Duration = Duration::from_secs(60);

/// What a member's snapshots under way take their place in.
pub fn room() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(SNAPSHOTS_MAX))
}

/// Bytes of the file, and how many follow them.
type Run = (Bytes, u64);

/// Rows of the right lengths, full of zeros.
struct Blanks<I> {
    lengths: I,
    zeros: Bytes,
}

impl<I: Iterator<Item = (Version, usize)>> Versions for Blanks<I> {
    type Error = ArchiveError;

    fn next(&mut self) -> Result<Option<(RevKey, Bytes)>, ArchiveError> {
        Ok(self.lengths.next().map(|(version, bytes)| {
            if self.zeros.len() < bytes {
                self.zeros = vec![0; bytes.next_power_of_two()].into();
            }
            (row_key(version), self.zeros.slice(..bytes))
        }))
    }
}

/// Cuts the file into runs.
struct Runs {
    to: mpsc::Sender<Run>,
    run: Vec<u8>,
    left: u64,
}

impl io::Write for Runs {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.run.len() == RUN_BYTES {
            self.flush()?;
        }
        self.run.write(bytes.get(..RUN_BYTES - self.run.len()).unwrap_or(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        let run = std::mem::replace(&mut self.run, Vec::with_capacity(RUN_BYTES));
        self.left = self.left.saturating_sub(run.len() as u64);
        self.to
            .blocking_send((run.into(), self.left))
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// Returns the file's length, and the state that it is of.
fn build(
    store: &Arc<Store>,
    members: &[pb::Member],
    to: mpsc::Sender<Run>,
) -> Result<(u64, AppliedState), ArchiveError> {
    let mut dump = store.dump();
    let applied = dump.holdings.applied.clone();
    let contents = contents(&dump.holdings, members);
    let mut plan = FileSink::stream(io::sink(), None)?;
    write(
        &mut plan,
        &contents,
        &mut Blanks {
            lengths: dump.lengths(),
            zeros: Bytes::new(),
        },
    )?;
    let layout = plan.end()?;
    tracing::info!(total_bytes = layout.bytes, "sending database snapshot to client");
    let mut file = FileSink::stream(
        Runs {
            to,
            run: Vec::new(),
            left: layout.bytes,
        },
        Some(&layout),
    )?;
    write(&mut file, &contents, &mut Rows::new(dump))?;
    match file.end()? == layout {
        true => Ok((layout.bytes, applied)),
        false => Err(ArchiveError::Refused(
            "the store's records are not those that its index names".into(),
        )),
    }
}

fn hash(mut from: mpsc::Receiver<Run>, to: &mpsc::Sender<Run>) -> Bytes {
    let mut sum = Sha256::new();
    while let Some(run) = from.blocking_recv() {
        sum.update(&run.0);
        if to.blocking_send(run).is_err() {
            break;
        }
    }
    Bytes::copy_from_slice(&sum.finalize())
}

fn failed(error: &dyn std::fmt::Display) -> Status {
    tracing::warn!(%error, "make a snapshot");
    Status::internal(format!("etcdserver: snapshot: {error}"))
}

/// A snapshot of the state as of now. Giving the stream up stops the work.
pub fn open(
    store: Arc<Store>,
    members: Vec<pb::Member>,
    room: &Arc<Semaphore>,
    list: Arc<SnapshotList>,
) -> Result<SnapshotStream, Status> {
    let permit = room
        .clone()
        .try_acquire_owned()
        .map_err(|_| status::too_many_requests())?;
    let (pieces, stream) = mpsc::channel(PIECES_WAITING_MAX);
    tokio::spawn(run(store, members, pieces, permit, list));
    Ok(ReceiverStream::new(stream).boxed())
}

type Pieces = mpsc::Sender<Result<pb::SnapshotResponse, Status>>;

/// False: the client is gone, or as good as.
async fn give(pieces: &Pieces, piece: Result<pb::SnapshotResponse, Status>) -> bool {
    match tokio::time::timeout(STALL_MAX, pieces.send(piece)).await {
        Ok(sent) => sent.is_ok(),
        Err(_) => {
            tracing::warn!(
                seconds = STALL_MAX.as_secs(),
                "a client takes no more of its snapshot: given up"
            );
            false
        }
    }
}

async fn run(
    store: Arc<Store>,
    members: Vec<pb::Member>,
    pieces: Pieces,
    permit: OwnedSemaphorePermit,
    list: Arc<SnapshotList>,
) {
    let began = Instant::now();
    let ((built, to_hash), (hashed, to_send)) = (mpsc::channel(RUNS_WAITING_MAX), mpsc::channel(RUNS_WAITING_MAX));
    let building = runtime::spawn_aside("snapshot", move || build(&store, &members, built));
    let hashing = runtime::spawn_aside("snapshot-hash", move || hash(to_hash, &hashed));
    let is_taken = send(to_send, &pieces).await;
    // Without the checksum, no client takes what it has for a snapshot.
    let last = match (building.await, hashing.await) {
        _ if !is_taken => return,
        (Ok(Ok((total_bytes, applied))), Ok(sum)) => {
            let checksum = sum.clone();
            if let Ok(Err(error)) = runtime::spawn_blocking(move || list.record(&checksum, &applied)).await {
                tracing::warn!(%error, "this snapshot is not recorded, and will not serve for repairs");
            }
            tracing::info!(
                total_bytes,
                took_ms = began.elapsed().as_millis() as u64,
                "successfully sent database snapshot to client"
            );
            Ok(message(0, sum))
        }
        (Ok(Err(error)), _) => Err(failed(&error)),
        _ => Err(status::stopped()),
    };
    give(&pieces, last).await;
    drop(permit);
}

fn message(remaining_bytes: u64, blob: Bytes) -> pb::SnapshotResponse {
    // Without a header, as etcd's.
    pb::SnapshotResponse {
        header: None,
        remaining_bytes,
        blob,
        version: STORAGE_VERSION.to_owned(),
    }
}

/// False: nobody takes it any more.
async fn send(mut runs: mpsc::Receiver<Run>, pieces: &Pieces) -> bool {
    while let Some((mut run, after)) = runs.recv().await {
        while !run.is_empty() {
            let piece = run.split_to(run.len().min(PIECE_BYTES));
            if !give(pieces, Ok(message(after + run.len() as u64, piece))).await {
                return false;
            }
        }
    }
    true
}
