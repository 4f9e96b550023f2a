//! RangeStream: one read in chunks of bounded size, all at one revision that no compaction takes away meanwhile. What is
//! sorted by anything but the key is read whole first, as by Range.

use crate::auth::Caller;
use crate::core::Core;
use crate::piece_reader::PieceReader;
use crate::pieces::IN_PIECES_BYTES_MIN;
use crate::{check, status};
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use keelson_mvcc::{Asker, Cursor, Reading, SLICE_KEYS_MAX};
use keelson_proto::etcdserverpb as pb;
use keelson_proto::mvccpb::KeyValue;
use pb::range_request::SortTarget;
use prost::Message;
use std::sync::Arc;
use tonic::Status;

pub type RangeStream = BoxStream<'static, Result<pb::RangeStreamResponse, Status>>;

/// Keys in the first chunk; the next ones double or halve to stay within half and twice the request size.
const FIRST_CHUNK_KEYS: usize = 10;

struct Chunks {
    core: Arc<Core>,
    keys: Keys,
    /// Keys still to send.
    left: usize,
    chunk_keys: usize,
}

/// Where they come from.
enum Keys {
    /// By key: read as they are sent.
    Read {
        cursor: Cursor,
        keys_only: bool,
        /// Who reads: the last chunk says that this was allowed all along.
        asker: Asker,
    },
    /// By key, and many: read ahead in pieces.
    Pieces {
        reader: Box<PieceReader>,
        /// Records that were read, and not yet taken, as `kvs` of a response.
        untaken: Bytes,
        keys_left: u64,
        /// The last chunk's fields, except for the keys.
        last: pb::RangeResponse,
        asker: Asker,
    },
    /// By something else: all had to be read before the first is known. The answer is what is told last.
    Sorted {
        kvs: std::vec::IntoIter<KeyValue>,
        answer: pb::RangeResponse,
    },
}

pub async fn open(core: Arc<Core>, caller: &Caller, request: pb::RangeRequest) -> Result<RangeStream, Status> {
    check::range_stream(&request)?;
    let left = usize::try_from(request.limit)
        .ok()
        .filter(|n| *n > 0)
        .unwrap_or(usize::MAX);
    let keys = if request.sort_target == SortTarget::Key as i32 || request.count_only {
        if !request.serializable {
            core.barrier().await?;
        }
        let asker = core.require_range(caller, &request.key, &request.range_end).await?;
        match core
            .store
            .read(&request, IN_PIECES_BYTES_MIN)
            .map_err(status::refused)?
        {
            Reading::Cursor(cursor) => Keys::Read {
                cursor,
                keys_only: request.keys_only,
                asker,
            },
            Reading::Pieces(listing) => Keys::Pieces {
                untaken: Bytes::new(),
                keys_left: listing.keys_left(),
                last: pb::RangeResponse {
                    header: Some(core.header(listing.revision())),
                    count: listing.count(),
                    more: listing.has_more(),
                    kvs: Vec::new(),
                },
                reader: Box::new(PieceReader::new(listing)),
                asker,
            },
        }
    } else {
        let mut answer = core.range(caller, request).await?;
        Keys::Sorted {
            kvs: std::mem::take(&mut answer.kvs).into_iter(),
            answer,
        }
    };
    let chunks = Chunks {
        core,
        keys,
        left,
        chunk_keys: FIRST_CHUNK_KEYS,
    };
    Ok(stream::unfold(Some(chunks), |chunks| async move {
        let (response, rest) = chunks?.next().await;
        Some((response, rest))
    })
    .boxed())
}

/// Decodes the first of the `kvs` of a response, without copying it.
fn take_listed(records: &mut Bytes) -> Result<KeyValue, Status> {
    let undecodable = |error| Status::internal(format!("a listed record does not decode: {error}"));
    prost::encoding::decode_key(records).map_err(undecodable)?;
    KeyValue::decode_length_delimited(records).map_err(undecodable)
}

impl Keys {
    async fn take(&mut self, max: usize) -> Result<Vec<KeyValue>, Status> {
        match self {
            Keys::Read { cursor, keys_only, .. } => {
                let mut kvs = cursor.next(max).map_err(status::read)?;
                if *keys_only {
                    kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
                }
                Ok(kvs)
            }
            Keys::Pieces {
                reader,
                untaken,
                keys_left,
                ..
            } => {
                let mut kvs = Vec::new();
                while kvs.len() < max && *keys_left > 0 {
                    if untaken.is_empty() {
                        // These would keep their window from being used for the next one.
                        *untaken = Bytes::new();
                        if !kvs.is_empty() && reader.is_at_end_of_window() {
                            break;
                        }
                        *untaken = reader.next().await?.unwrap_or_default();
                    }
                    kvs.push(take_listed(untaken)?);
                    *keys_left -= 1;
                }
                Ok(kvs)
            }
            Keys::Sorted { kvs, .. } => Ok(kvs.by_ref().take(max).collect()),
        }
    }

    fn is_done(&self) -> bool {
        match self {
            Keys::Read { cursor, .. } => cursor.is_done(),
            Keys::Pieces { keys_left, .. } => *keys_left == 0,
            Keys::Sorted { kvs, .. } => kvs.len() == 0,
        }
    }

    /// What the last chunk says of all of them.
    fn told_last(&self, core: &Core) -> Result<pb::RangeResponse, Status> {
        match self {
            Keys::Read { cursor, asker, .. } => {
                core.still_allowed(asker)?;
                Ok(pb::RangeResponse {
                    header: Some(core.header(cursor.revision)),
                    count: cursor.count,
                    more: !cursor.is_done(),
                    kvs: Vec::new(),
                })
            }
            Keys::Pieces { last, asker, .. } => {
                core.still_allowed(asker)?;
                Ok(last.clone())
            }
            Keys::Sorted { answer, .. } => Ok(answer.clone()),
        }
    }
}

impl Chunks {
    /// The next message, and what is left unless it was the last one.
    async fn next(mut self) -> (Result<pb::RangeStreamResponse, Status>, Option<Chunks>) {
        match self.chunk().await {
            Ok((range, last)) => {
                let range_response = Some(range);
                (Ok(pb::RangeStreamResponse { range_response }), (!last).then_some(self))
            }
            Err(status) => (Err(status), None),
        }
    }

    /// The next keys, and whether there are no more.
    async fn chunk(&mut self) -> Result<(pb::RangeResponse, bool), Status> {
        let kvs = self.keys.take(self.chunk_keys.min(self.left)).await?;
        self.left -= kvs.len();
        let mut range = pb::RangeResponse {
            kvs,
            ..Default::default()
        };
        let bytes = range.encoded_len();
        if bytes < self.core.limits.request_bytes / 2 {
            self.chunk_keys = (self.chunk_keys * 2).min(SLICE_KEYS_MAX);
        } else if bytes > self.core.limits.request_bytes.saturating_mul(2) {
            self.chunk_keys = (self.chunk_keys / 2).max(1);
        }
        let last = self.keys.is_done() || self.left == 0;
        if last {
            let told = self.keys.told_last(&self.core)?;
            range = pb::RangeResponse { kvs: range.kvs, ..told };
        }
        Ok((range, last))
    }
}
