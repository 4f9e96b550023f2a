//! Reads the pieces of a list ahead of its client, on threads that serve nobody.
//!
//! A piece has about 1 MiB. If its records are scattered over the disk and not cached, each costs a whole block, and the
//! next piece would read the same blocks again. Such a piece is widened to a window of many MiB, and read at once.

use crate::status;
use crate::threads::{SHORT_BYTES_MAX, aside};
use bytes::Bytes;
use keelson_mvcc::{Listing, Piece, ReadError, StorageError};
use keelson_raft::runtime::{self, JoinHandle};
use memmap2::{Advice, MmapMut};
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::Status;

const PIECE_BYTES: u64 = 1 << 20;
/// The number of pieces of a long list that other threads read at once. None of them waits for a client.
const PIECES_AHEAD: usize = 8;
/// A short list is read on the thread that sends it, unless it needs more seeks than this.
const SHORT_SEEKS_MAX: usize = 32;
/// A piece that needs more seeks than this reads more than twice its size in blocks, and is widened.
const NARROW_SEEKS_MAX: usize = 128;
/// The size of the windows of all lists together, in pieces. A list that finds none free goes on in single pieces.
const WINDOW_PIECES_MAX: usize = 128;

static FREE_WINDOW_PIECES: Semaphore = Semaphore::const_new(WINDOW_PIECES_MAX);

/// The records of a piece, and how long it took to read them.
type ReadResult = Result<(Bytes, Duration), ReadError>;

/// The records of a widened piece. Their memory counts until the last byte has been sent.
struct Window {
    /// A mapping returns to the kernel at once. The allocator would keep a freed window, and hand out another.
    records: MmapMut,
    _permit: SemaphorePermit<'static>,
}

impl AsRef<[u8]> for Window {
    fn as_ref(&self) -> &[u8] {
        &self.records
    }
}

/// A list that is being read.
pub struct PieceReader {
    /// It is `None` while another thread has it, and after that has failed.
    listing: Option<Listing>,
    is_long: bool,
    ahead: VecDeque<JoinHandle<Result<ReadResult, Status>>>,
    /// A scattered piece that is widened when those before it have been taken.
    scattered: Option<Piece>,
    is_at_end_of_window: bool,
    reading_time: Duration,
}

impl PieceReader {
    pub fn new(listing: Listing) -> PieceReader {
        PieceReader {
            is_long: listing.bytes() > SHORT_BYTES_MAX as u64,
            listing: Some(listing),
            ahead: VecDeque::new(),
            scattered: None,
            is_at_end_of_window: false,
            reading_time: Duration::ZERO,
        }
    }

    /// Returns the time that reading has taken so far, without the time that the client has taken.
    pub fn reading_time(&self) -> Duration {
        self.reading_time
    }

    /// Returns whether the last records were a window. The next ones get a window only if nothing refers to those any more.
    pub fn is_at_end_of_window(&self) -> bool {
        self.is_at_end_of_window
    }

    /// Returns the next records as whole `kvs` of a response, or `None` after the last.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        self.is_at_end_of_window = false;
        let result = if self.is_long {
            self.next_of_long_list().await?
        } else {
            self.next_of_short_list().await?
        };
        let Some((records, took)) = result.transpose().map_err(status::read)? else {
            return Ok(None);
        };
        self.reading_time += took;
        Ok(Some(records))
    }

    async fn next_of_short_list(&mut self) -> Result<Option<ReadResult>, Status> {
        if (self.listing.as_ref()).is_some_and(|listing| (1..listing.bytes()).contains(&listing.bytes_left())) {
            runtime::idle().await;
        }
        Ok(match self.look_up().await? {
            None => None,
            Some(piece) if piece.estimate_seeks() <= SHORT_SEEKS_MAX => Some(read(&piece)),
            Some(piece) => Some(aside(move || read(&piece)).await?),
        })
    }

    async fn next_of_long_list(&mut self) -> Result<Option<ReadResult>, Status> {
        loop {
            while self.scattered.is_none()
                && self.ahead.len() < PIECES_AHEAD
                && let Some(piece) = self.look_up().await?
            {
                if self.window_pieces() > 0 && piece.estimate_seeks() > NARROW_SEEKS_MAX {
                    self.scattered = Some(piece);
                } else {
                    self.read_ahead(piece);
                }
            }
            if let Some(oldest) = self.ahead.pop_front() {
                return Ok(Some(oldest.await.map_err(|_| status::stopped())??));
            }
            let Some(piece) = self.scattered.take() else {
                return Ok(None);
            };
            match FREE_WINDOW_PIECES.try_acquire_many(self.window_pieces()) {
                Ok(permit) if permit.num_permits() > 0 => return self.read_window(piece, permit).await.map(Some),
                _ => self.read_ahead(piece),
            }
        }
    }

    fn read_ahead(&mut self, piece: Piece) {
        self.ahead.push_back(runtime::spawn(aside(move || read(&piece))));
    }

    /// Returns by how many pieces a piece could be widened now.
    fn window_pieces(&self) -> u32 {
        let pieces_left = self
            .listing
            .as_ref()
            .map_or(0, Listing::bytes_left)
            .div_ceil(PIECE_BYTES);
        let free_pieces = FREE_WINDOW_PIECES.available_permits();
        // Each window passes over the blocks once, so a few free pieces gain nothing.
        if pieces_left <= free_pieces as u64 || free_pieces >= WINDOW_PIECES_MAX / 8 {
            pieces_left.min(free_pieces as u64) as u32
        } else {
            0
        }
    }

    async fn read_window(&mut self, mut piece: Piece, permit: SemaphorePermit<'static>) -> Result<ReadResult, Status> {
        let mut listing = self.listing.take().ok_or_else(status::stopped)?;
        let (listing, result) = aside(move || {
            let began = Instant::now();
            let bytes_max = piece.bytes() + permit.num_permits() as u64 * PIECE_BYTES;
            let result = listing.widen(&mut piece, bytes_max).and_then(|()| {
                let window = Window {
                    records: read_into_mapping(&piece)?,
                    _permit: permit,
                };
                Ok((Bytes::from_owner(window), began.elapsed()))
            });
            (listing, result)
        })
        .await?;
        self.listing = Some(listing);
        self.is_at_end_of_window = true;
        Ok(result)
    }

    /// Looks up the next piece that has records.
    async fn look_up(&mut self) -> Result<Option<Piece>, Status> {
        let listing = self.listing.as_mut().ok_or_else(status::stopped)?;
        while listing.keys_left() > 0 {
            let piece = listing.next(PIECE_BYTES).map_err(status::read)?;
            if piece.bytes() > 0 {
                return Ok(Some(piece));
            }
            runtime::idle().await;
        }
        Ok(None)
    }
}

fn read(piece: &Piece) -> ReadResult {
    let began = Instant::now();
    Ok((piece.read()?.into(), began.elapsed()))
}

fn read_into_mapping(piece: &Piece) -> Result<MmapMut, StorageError> {
    let mut records = MmapMut::map_anon(piece.bytes() as usize)
        .map_err(|error| StorageError(format!("map the memory of a list: {error}")))?;
    // A kernel without huge pages refuses this, and takes a fault for each small page.
    let _ = records.advise(Advice::HugePage);
    piece.read_into(&mut records)?;
    Ok(records)
}
