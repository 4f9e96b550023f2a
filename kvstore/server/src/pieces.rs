//! A large response to a Range: one message of known length, made piece by piece as its client takes it.

use crate::core::Core;
use crate::piece_reader::PieceReader;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use keelson_mvcc::{Asker, Listing};
use keelson_proto::etcdserverpb as pb;
use prost::Message;
use std::sync::Arc;
use tonic::Status;

/// Answers with at least so many bytes of keys and values are made in pieces.
pub const IN_PIECES_BYTES_MIN: u64 = 16 << 10;
/// The most that is passed to a connection at once. It gives up its turn between such parts.
const SENT_BYTES_MAX: usize = 2 << 20;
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
    reader: PieceReader,
    /// Records that were read, and not yet passed on.
    unsent: Bytes,
    /// Fields before and after the `kvs`.
    head: Bytes,
    tail: Bytes,
    keys: u64,
    count: i64,
    records_bytes: u64,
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
            count: listing.count(),
            records_bytes: listing.bytes(),
            reader: PieceReader::new(listing),
            unsent: Bytes::new(),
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
        self.head.len() as u64 + self.records_bytes + self.tail.len() as u64
    }

    /// Keys in the whole range.
    pub fn count(&self) -> i64 {
        self.count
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
        if self.unsent.is_empty() {
            // An empty rest would still keep its window from being used again.
            self.unsent = Bytes::new();
            let Some(records) = self.reader.next().await? else {
                return Ok(None);
            };
            self.unsent = records;
        }
        Ok(Some(self.unsent.split_to(self.unsent.len().min(SENT_BYTES_MAX))))
    }

    fn finish(self) -> Result<Bytes, Status> {
        self.core.still_allowed(&self.asker)?;
        let took = self.reader.reading_time();
        self.core
            .slow
            .tell_range(took, &self.request, self.keys as usize, || self.bytes() as usize);
        Ok(self.tail)
    }
}
