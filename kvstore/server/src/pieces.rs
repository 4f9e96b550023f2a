//! A large answer to a Range: one message of known length, made piece by piece as its client takes it. No more of it
//! than ten pieces is in memory at any time.

use crate::core::Core;
use crate::status;
use crate::threads::{SHORT_BYTES_MAX, aside};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use keelson_mvcc::{Asker, Listing, Piece, ReadError};
use keelson_proto::etcdserverpb as pb;
use keelson_raft::runtime::{self, JoinHandle};
use prost::Message;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Status;

/// Answers with at least so many bytes of keys and values are made in pieces.
pub const IN_PIECES_BYTES_MIN: u64 = 16 << 10;
/// About how long a piece is, bytes.
const PIECE_BYTES: u64 = 1 << 20;
/// Pieces of a long answer that other threads read at once. None of them waits for a client.
const PIECES_AHEAD: usize = 8;
/// grpc-go sends no longer message, and no client takes one.
const MESSAGE_BYTES_MAX: u64 = i32::MAX as u64;

/// What a Range is answered with.
pub enum RangeAnswer {
    /// Of one key: its encoded record, if it exists.
    Point(pb::ResponseHeader, Option<Bytes>),
    Whole(pb::RangeResponse),
    Pieces(Box<RangePieces>),
}

/// The answer before the first piece is read.
pub struct RangePieces {
    core: Arc<Core>,
    /// Who reads: the last piece says that this was allowed all along.
    asker: Asker,
    request: pb::RangeRequest,
    listing: Listing,
    /// Fields before and after the `kvs`.
    head: Bytes,
    tail: Bytes,
    keys: u64,
    /// Time that reading has taken, without what the client takes.
    took: Duration,
    ahead: VecDeque<JoinHandle<Result<Read, Status>>>,
}

impl RangePieces {
    pub fn new(
        core: Arc<Core>,
        asker: Asker,
        request: pb::RangeRequest,
        listing: Listing,
    ) -> Result<RangePieces, Status> {
        let head = pb::RangeResponse {
            header: Some(core.header(listing.revision())),
            ..Default::default()
        };
        let tail = pb::RangeResponse {
            more: listing.has_more(),
            count: listing.count(),
            ..Default::default()
        };
        let pieces = RangePieces {
            core,
            asker,
            request,
            head: head.encode_to_vec().into(),
            tail: tail.encode_to_vec().into(),
            keys: listing.keys_left(),
            listing,
            took: Duration::ZERO,
            ahead: VecDeque::new(),
        };
        let bytes = pieces.bytes();
        if bytes > MESSAGE_BYTES_MAX {
            return Err(Status::resource_exhausted(format!(
                "grpc: trying to send message larger than max ({bytes} vs. {MESSAGE_BYTES_MAX})"
            )));
        }
        Ok(pieces)
    }

    /// Of the whole message.
    pub fn bytes(&self) -> u64 {
        self.head.len() as u64 + self.listing.bytes() + self.tail.len() as u64
    }

    /// Keys in the whole range.
    pub fn count(&self) -> i64 {
        self.listing.count()
    }

    /// The pieces in order. A failure ends them: then the message stays incomplete, and no client takes it for an answer.
    pub fn into_stream(self: Box<Self>) -> BoxStream<'static, Result<Bytes, Status>> {
        let head = stream::iter([Ok(self.head.clone())]);
        let rest = stream::try_unfold(Some(self), |pieces| async move {
            let Some(mut pieces) = pieces else { return Ok(None) };
            Ok(Some(match pieces.next().await? {
                Some(piece) => (piece, Some(pieces)),
                None => (pieces.finish()?, None),
            }))
        });
        head.chain(rest).boxed()
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let read = if self.bytes() > SHORT_BYTES_MAX as u64 {
            while self.ahead.len() < PIECES_AHEAD
                && let Some(piece) = self.look_up().await?
            {
                self.ahead.push_back(runtime::spawn(aside(move || read(&piece))));
            }
            let Some(oldest) = self.ahead.pop_front() else {
                return Ok(None);
            };
            oldest.await.map_err(|_| status::stopped())??
        } else {
            if (1..self.keys).contains(&self.listing.keys_left()) {
                runtime::idle().await;
            }
            let Some(piece) = self.look_up().await? else {
                return Ok(None);
            };
            read(&piece)
        };
        let (piece, took) = read.map_err(status::read)?;
        self.took += took;
        Ok(Some(piece))
    }

    /// The next piece that has records.
    async fn look_up(&mut self) -> Result<Option<Piece>, Status> {
        while let left @ 1.. = self.listing.keys_left() {
            let piece = self.listing.next(PIECE_BYTES).map_err(status::read)?;
            if self.listing.keys_left() < left {
                return Ok(Some(piece));
            }
            runtime::idle().await;
        }
        Ok(None)
    }

    fn finish(self) -> Result<Bytes, Status> {
        self.core.still_allowed(&self.asker)?;
        self.core
            .slow
            .tell_range(self.took, &self.request, self.keys as usize, || self.bytes() as usize);
        Ok(self.tail)
    }
}

/// A piece, and how long it took to read.
type Read = Result<(Bytes, Duration), ReadError>;

fn read(piece: &Piece) -> Read {
    let (begun, mut out) = (Instant::now(), Vec::new());
    piece.read(&mut out)?;
    Ok((out.into(), begun.elapsed()))
}
