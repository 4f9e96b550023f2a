//! Watchers that are behind read on from the store, in turns.

use super::hub::Joined;
use super::queue::Item;
use super::respond::{Responder, Style, matching};
use super::stream::{Ended, Responses, WatchStream};
use super::watchers::{Interest, Sync};
use crate::core::Core;
use crate::status;
use crate::threads::aside;
use keelson_mvcc::{Caught, Error as Refusal, ReadError};
use keelson_proto::etcdserverpb as pb;

/// Revisions that one answer in pieces tells of: etcd's `watchBatchMaxRevs`.
const PIECED_REVISIONS_MAX: usize = 1000;

/// A watcher whose turn it is.
struct Behind {
    id: i64,
    interest: Interest,
    style: Style,
    /// It has seen everything below.
    from: i64,
}

/// One answer in the making. A single revision may have millions of events, so its slices are read aside.
struct Reading {
    behind: Behind,
    responder: Responder,
    /// Pieces of one answer stand together on the stream, and are as of one moment.
    header: Option<pb::ResponseHeader>,
    revisions: usize,
}

impl Reading {
    /// Returns whether the answer is whole.
    fn slice(&mut self, core: &Core) -> Result<bool, ReadError> {
        let behind = &mut self.behind;
        let Caught {
            revisions,
            next,
            current,
        } = core.store.catch_up(&behind.interest.range, behind.from)?;
        let header = self.header.get_or_insert_with(|| core.header(current));
        for revision in revisions
            .iter()
            .take_while(|revision| revision.revision <= header.revision)
        {
            self.responder.add(matching(revision, &behind.interest), header)?;
        }
        self.revisions += revisions.len();
        behind.from = next.min(header.revision + 1).max(behind.from);
        Ok(behind.style.piece_bytes.is_none()
            || behind.from > header.revision
            || self.revisions >= PIECED_REVISIONS_MAX)
    }
}

/// Gives each response after which older events are still to come the revision of its own last event.
///
/// Some clients, such as etcd3 for Node.js, resume a broken watch after the revision in the last header. etcd sends a
/// backlog of up to 1,000 revisions in one response. Ours are smaller, so with the store's revision in each of them
/// such a client would skip the rest of the backlog.
fn lower_headers_of_partial_responses(responses: &mut [pb::WatchResponse], has_caught_up: bool) {
    let partial_count = responses.len().saturating_sub(usize::from(has_caught_up));
    for response in &mut responses[..partial_count] {
        let last_pair = response.events.last().and_then(|event| event.kv.as_ref());
        if let (Some(header), Some(last_pair)) = (&mut response.header, last_pair) {
            header.revision = last_pair.mod_revision;
        }
    }
}

impl<R: Responses> WatchStream<R> {
    fn next_behind(&self) -> Option<Behind> {
        let queue = self.shared.queue.lock();
        let id = queue.watchers.next_lagging(self.last_lagging)?;
        let watcher = queue.watchers.get(id)?;
        let Sync::Lagging { from } = watcher.sync() else {
            return None;
        };
        Some(Behind {
            id,
            interest: watcher.interest.clone(),
            style: watcher.style(id, self.core.limits.message_bytes()),
            from,
        })
    }

    /// One answer for one watcher that is behind; false when none is.
    pub(super) async fn catch_up_once(&mut self) -> Result<bool, Ended> {
        let Some(behind) = self.next_behind() else {
            return Ok(false);
        };
        self.last_lagging = behind.id;
        let responder = Responder::new(self.hub.store.clone(), behind.style);
        let mut reading = Box::new(Reading {
            behind,
            responder,
            header: None,
            revisions: 0,
        });
        loop {
            let core = self.core.clone();
            let (read, back) = aside(move || (reading.slice(&core), reading))
                .await
                .map_err(Ended::Failed)?;
            reading = back;
            let (is_whole, is_compacted) = match read {
                Ok(is_whole) => (is_whole, false),
                Err(ReadError::Refused(Refusal::Compacted)) => (true, true),
                Err(error) => return Err(Ended::Failed(status::read(error))),
            };
            let (Behind { id, from, .. }, header) = (&reading.behind, reading.header.unwrap_or_default());
            if is_whole {
                reading.responder.finish(&header);
            }
            let mut responses = std::mem::take(&mut reading.responder.responses);
            // Fragments end where etcd's responses do, so they keep etcd's header.
            if reading.behind.style.piece_bytes.is_none() {
                lower_headers_of_partial_responses(&mut responses, *from > header.revision);
            }
            {
                let watchers = &mut self.shared.queue.lock().watchers;
                if let Some(watcher) = watchers.get_mut(*id) {
                    watcher.quiet &= responses.is_empty();
                }
                watchers.set_sync(*id, Sync::Lagging { from: *from });
            }
            self.send_events(responses, &[]).await?;
            if is_compacted {
                self.cancel_compacted(*id);
            } else if *from > header.revision && self.hub.rejoin(self.id, *id, *from) == Joined::Synced {
                tracing::trace!(stream = self.id, watcher = id, from, "caught up");
            }
            if is_whole {
                return Ok(true);
            }
        }
    }

    fn cancel_compacted(&self, watch_id: i64) {
        // etcd's header has no revision here.
        let header = Some(self.core.header(0));
        let compact_revision = self.hub.store.compacted();
        let response = pb::WatchResponse {
            header,
            watch_id,
            canceled: true,
            compact_revision,
            ..Default::default()
        };
        self.hub
            .remove(self.id, watch_id, |_| Item::Control(Box::new(response)));
    }
}
