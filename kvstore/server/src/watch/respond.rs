//! Makes answers of events, in messages of bounded size.

use keelson_mvcc::{Event, RevisionEvents, StorageError, Store};
use keelson_proto::etcdserverpb as pb;
use keelson_proto::mvccpb;
use prost::Message;
use std::sync::Arc;

/// Several revisions share an answer up to this size, bytes; one revision is never split unless the client allows it.
const ANSWER_BYTES_SOFT_MAX: usize = 1 << 20;
/// What an answer takes beside its events, and an event beside itself, at most, bytes.
const ANSWER_OVERHEAD_BYTES: usize = 64;
const EVENT_OVERHEAD_BYTES: usize = 6;

/// How the events of one watcher are told.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Style {
    pub watch_id: i64,
    pub prev_kv: bool,
    /// An answer comes in pieces of less than so many bytes, if the client can put them together.
    pub piece_bytes: Option<usize>,
}

/// Collects events of a watcher into answers.
pub struct Responder {
    store: Arc<Store>,
    style: Style,
    events: Vec<mvccpb::Event>,
    bytes: usize,
    pub responses: Vec<pb::WatchResponse>,
}

impl Responder {
    pub fn new(store: Arc<Store>, style: Style) -> Self {
        Responder {
            store,
            style,
            events: Vec::new(),
            bytes: 0,
            responses: Vec::new(),
        }
    }

    /// Adds events of one revision. An answer that is due gets `header`.
    pub fn add<'e>(
        &mut self,
        events: impl Iterator<Item = &'e Event>,
        header: &pb::ResponseHeader,
    ) -> Result<(), StorageError> {
        if self.style.piece_bytes.is_none() && self.bytes >= ANSWER_BYTES_SOFT_MAX {
            self.finish(header);
        }
        for event in events {
            let mut told = event.to_proto();
            if self.style.prev_kv {
                told.prev_kv = event.previous_kv(&self.store)?;
            }
            let bytes = told.encoded_len() + EVENT_OVERHEAD_BYTES;
            let is_full = |max| ANSWER_OVERHEAD_BYTES + self.bytes + bytes >= max;
            if !self.events.is_empty() && self.style.piece_bytes.is_some_and(is_full) {
                self.answer(header, true);
            }
            self.bytes += bytes;
            self.events.push(told);
        }
        Ok(())
    }

    /// Ends the answer under way, if it has events.
    pub fn finish(&mut self, header: &pb::ResponseHeader) {
        if !self.events.is_empty() {
            self.answer(header, false);
        }
    }

    /// `fragment`: more of the same answer follows.
    fn answer(&mut self, header: &pb::ResponseHeader, fragment: bool) {
        self.bytes = 0;
        self.responses.push(pb::WatchResponse {
            header: Some(*header),
            watch_id: self.style.watch_id,
            events: std::mem::take(&mut self.events),
            fragment,
            ..Default::default()
        });
    }
}

/// The events of a revision that fall into a watcher's range and pass its filters.
pub fn matching<'e>(
    revision: &'e Arc<RevisionEvents>,
    interest: &'e super::watchers::Interest,
) -> impl Iterator<Item = &'e Event> {
    revision
        .events
        .iter()
        .filter(|e| interest.wants(e.delete) && interest.range.contains(&e.kv.key))
}
