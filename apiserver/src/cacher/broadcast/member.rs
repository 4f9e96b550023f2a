//! One client's way through the log of a broadcast.

use super::Broadcast;
use super::audience::Seat;
use super::log::Link;
use crate::cacher::watch::too_old;
use bytes::Bytes;
use keelson_machinery::batch::{self, FrameKind};
use keelson_machinery::status::ApiError;
use keelson_storage::Revision;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::watch;

/// A batched watch.
pub struct Member {
    broadcast: Arc<Broadcast>,
    seat: Seat,
    /// Whether frames were sent since the member last waited.
    has_sent: bool,
    published: watch::Receiver<bool>,
    /// The client has the objects as they were at this revision. `None` before its list.
    position: Option<Revision>,
    /// Until the end of its list: the revision that the list must reach.
    listing: Option<Revision>,
}

impl Member {
    pub(super) fn new(broadcast: Arc<Broadcast>, seat: Seat, revision: Revision, is_listed: bool) -> Member {
        Member {
            published: broadcast.published.subscribe(),
            broadcast,
            seat,
            has_sent: false,
            position: is_listed.then_some(revision),
            listing: (!is_listed).then_some(revision),
        }
    }

    /// The next whole frames; `None` when the broadcast has ended.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ApiError> {
        while !*self.published.borrow_and_update() {
            let (link, (head, scanned)) = {
                let log = self.broadcast.log.lock();
                (self.position.and_then(|at| log.stretch(at)), log.position())
            };
            let link = match link {
                Some(link) => link,
                None if self.position != Some(head) => tokio::select! {
                    link = Box::pin(self.broadcast.enter(self.position, self.listing)) => link?,
                    _ = self.published.wait_for(|has_ended| *has_ended) => break,
                },
                None if self.listing.take().is_some() => {
                    Link::new(batch::frame(FrameKind::Listed, scanned, &[]).into(), head)
                }
                None => {
                    // Only a member that has caught up pauses, so that it does not fall behind the log.
                    if std::mem::take(&mut self.has_sent)
                        && let Some(pause) = self.seat.own_pause()
                    {
                        Box::pin(tokio::time::sleep(pause)).await;
                    }
                    // It cannot fail: the broadcast holds the sender.
                    let _ = self.published.changed().await;
                    continue;
                }
            };
            self.position = Some(link.to);
            self.has_sent = true;
            self.broadcast
                .cacher
                .counts
                .batch_bytes
                .fetch_add(link.frames.len(), Ordering::Relaxed);
            return Ok(Some(link.frames));
        }
        Ok(None)
    }
}

impl Broadcast {
    /// A link into the log from `position`, once the log has got that far, and as far as `listing`.
    async fn enter(&self, position: Option<Revision>, listing: Option<Revision>) -> Result<Link, ApiError> {
        let needed = position.max(listing).unwrap_or_default();
        self.cacher.fresh(needed).await?;
        // It cannot fail: this holds the sender.
        let _ = self.scanned.subscribe().wait_for(|scanned| *scanned >= needed).await;
        let mut entrances = self.entrances.lock().await;
        let (objects, (head, scanned)) = {
            let log = self.log.lock();
            entrances.trim(&log);
            (log.objects.clone(), log.position())
        };
        if let Some(link) = entrances.0.get(&position) {
            return Ok(link.clone());
        }
        let batch = match position {
            None => {
                self.encoder
                    .list(self.cacher.select(&objects, &self.encoder.selection).await)
                    .await?
            }
            Some(from) => {
                self.cacher.backfill(from).await?;
                let changes = {
                    let history = &self.cacher.state.lock().history;
                    let changes = history.after(from).ok_or_else(|| too_old(from, history.oldest))?;
                    Vec::from_iter(changes.take_while(|change| change.revision <= scanned).cloned())
                };
                self.encoder.changes(changes).await?
            }
        };
        let link = Link::new(batch.finish(scanned), head);
        entrances.0.insert(position, link.clone());
        Ok(link)
    }
}
