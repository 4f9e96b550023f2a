//! Range requests: one key at once, short answers on the thread that serves, long ones aside.

use crate::auth::Caller;
use crate::core::Core;
use crate::pieces::{IN_PIECES_BYTES_MIN, RangeAnswer, RangePieces};
use crate::threads::{SHORT_BYTES_MAX, aside, aside_if};
use crate::{check, status};
use keelson_mvcc::{Asker, ReadError, Reading, range};
use keelson_proto::etcdserverpb as pb;
use keelson_raft::runtime::Bulky;
use std::sync::Arc;
use std::time::Instant;
use tonic::Status;

/// So few records are a short read however large they are, and more than the second number never are.
const FEW_KEYS: usize = 8;
const SHORT_KEYS_MAX: usize = 512;

impl Core {
    /// What comes before every read of a range; who reads it.
    async fn may_range(&self, caller: &Caller, r: &pb::RangeRequest) -> Result<Asker, Status> {
        check::range(r)?;
        if !r.serializable {
            // etcd refuses its clients here. The barrier is as good on a learner, so an embedder may read.
            if self.log.is_learner() && !matches!(caller, Caller::Member) {
                return Err(status::not_for_learners());
            }
            self.barrier().await?;
        }
        self.require_range(caller, &r.key, &r.range_end).await
    }

    pub async fn range(&self, caller: &Caller, r: pb::RangeRequest) -> Result<pb::RangeResponse, Status> {
        let asker = self.may_range(caller, &r).await?;
        let begun = Instant::now();
        match self.read(&r, u64::MAX, begun).await? {
            Read::Whole(response) => self.finish_range(&asker, response),
            Read::Pieces(_) => Err(status::unexpected_reply()),
        }
    }

    /// The same, for whoever can send records as they are stored.
    pub async fn range_in_pieces(
        self: &Arc<Self>,
        caller: &Caller,
        r: pb::RangeRequest,
    ) -> Result<RangeAnswer, Status> {
        let asker = self.may_range(caller, &r).await?;
        let begun = Instant::now();
        if let Some((revision, record)) = self.store.point(&r).map_err(|e| self.range_failed(begun, e))? {
            self.still_allowed(&asker)?;
            self.slow.tell_range(begun.elapsed(), &r, record.iter().len(), || {
                record.as_ref().map_or(0, |record| record.len())
            });
            return Ok(RangeAnswer::Point(self.header(revision), record));
        }
        // Boxed, so that a read of one key does not pay for its size.
        match Box::pin(self.read(&r, IN_PIECES_BYTES_MIN, begun)).await? {
            Read::Whole(response) => self.finish_range(&asker, response).map(RangeAnswer::Whole),
            Read::Pieces(listing) => Ok(RangeAnswer::Pieces(Box::new(RangePieces::new(
                self.clone(),
                asker,
                r,
                *listing,
            )?))),
        }
    }

    async fn read(&self, r: &pb::RangeRequest, pieces_bytes_min: u64, begun: Instant) -> Result<Read, Status> {
        let (store, request, is_long_walk) = (self.store.clone(), r.clone(), self.store.is_long_walk(r));
        let reading = aside_if(is_long_walk, move || store.read(&request, pieces_bytes_min)).await?;
        let cursor = match reading.map_err(|e| self.range_failed(begun, e.into()))? {
            Reading::Pieces(listing) => return Ok(Read::Pieces(Box::new(listing))),
            Reading::Cursor(cursor) => cursor,
        };
        let keys = range::keys_to_read(r).min(cursor.count as usize);
        let is_large = keys > SHORT_KEYS_MAX || (keys > FEW_KEYS && cursor.bytes > SHORT_BYTES_MAX as u64);
        let response = if (is_long_walk || is_large) && !cursor.is_done() {
            let (slow, request) = (self.slow.clone(), r.clone());
            aside(move || {
                cursor
                    .answer(&request)
                    .inspect(|response| slow.tell_whole(begun, &request, response))
            })
            .await?
        } else {
            cursor
                .answer(r)
                .inspect(|response| self.slow.tell_whole(begun, r, response))
        };
        response.map(Read::Whole).map_err(|e| self.range_failed(begun, e))
    }

    fn range_failed(&self, begun: Instant, error: ReadError) -> Status {
        self.metrics.requests.ranged(false, begun.elapsed());
        status::read(error)
    }

    fn finish_range(&self, asker: &Asker, mut response: pb::RangeResponse) -> Result<pb::RangeResponse, Status> {
        response.header = self.complete(response.header);
        let response = Bulky::new(response);
        self.still_allowed(asker)?;
        Ok(response.into_inner())
    }
}

enum Read {
    Whole(pb::RangeResponse),
    Pieces(Box<keelson_mvcc::Listing>),
}
