//! Broadcasts: one encoded stream of changes for all nodes that watch the same (see [`keelson_machinery::batch`]).
//!
//! A task gathers the cache's changes into batches, less often the more members there are. Members have no queues: each
//! has a position in the shared log. A change outside the projection reaches nobody.

mod audience;
mod encode;
mod log;
mod member;

use super::options::{self, Start};
use super::{Cacher, WatchOptions};
pub(super) use audience::Audience;
use encode::Encoder;
use keelson_machinery::codec::Projection;
use keelson_machinery::status::ApiError;
use keelson_storage::Revision;
use log::Log;
pub use member::Member;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

/// Different broadcasts of one kind. Further watches are ordinary ones.
const BROADCASTS_MAX: usize = 256;

/// By what they select and project.
pub(super) type Broadcasts = Mutex<HashMap<String, Arc<Broadcast>>>;

pub(super) struct Broadcast {
    cacher: Arc<Cacher>,
    encoder: Encoder,
    log: Mutex<Log>,
    /// Changes with the log's head. True once the broadcast has ended.
    published: watch::Sender<bool>,
    /// The log's `scanned`, for those who join.
    scanned: watch::Sender<Revision>,
    /// Held while the way in for a member is encoded, which the next one can then use too.
    entrances: tokio::sync::Mutex<log::Entrances>,
}

impl Cacher {
    /// Joins the broadcast of a selection, whose objects are cut down to `fields`. Equal projections must be the same
    /// allocation. `None` if an ordinary watch has to do.
    pub async fn subscribe(
        self: &Arc<Self>,
        o: &WatchOptions,
        fields: &Arc<Projection>,
        tenant: &str,
    ) -> Result<Option<Member>, ApiError> {
        let (start, Some(type_id)) = (options::watch(o)?, self.kind.served_as_stored()) else {
            return Ok(None);
        };
        let (revision, is_listed) = match start {
            Start::After(revision) => (self.loaded().await.map(|()| revision)?, true),
            Start::Initial { read, bookmark: true } => (self.at_least(read).await?.1, false),
            Start::Initial { .. } | Start::Now => return Ok(None),
        };
        let name = format!("{:?}", (&o.namespace, &o.labels, &o.fields, Arc::as_ptr(fields)));
        let mut all = self.broadcasts.lock();
        let seat = self.audience.join(tenant);
        let may_start_broadcast = all.len() < BROADCASTS_MAX && !seat.exceeds_share();
        if !o.include_damaged || !may_start_broadcast && !all.contains_key(&name) {
            return Ok(None);
        }
        let broadcast = all.entry(name).or_insert_with_key(|name| {
            let state = self.state.lock();
            let broadcast = Arc::new(Broadcast {
                cacher: self.clone(),
                encoder: Encoder {
                    kind: self.kind.clone(),
                    type_id,
                    prefix_len: self.prefix.len(),
                    selection: self.selection(o),
                    fields: fields.clone(),
                },
                log: Mutex::new(Log::new(state.objects.clone(), state.revision)),
                published: watch::Sender::new(false),
                scanned: watch::Sender::new(state.revision),
                entrances: Default::default(),
            });
            tokio::spawn(broadcast.clone().run(name.clone()));
            broadcast
        });
        Ok(Some(Member::new(broadcast.clone(), seat, revision, is_listed)))
    }

    pub(super) fn members(&self) -> usize {
        self.broadcasts
            .lock()
            .values()
            .map(|broadcast| broadcast.published.receiver_count())
            .sum()
    }
}

impl Broadcast {
    /// Publishes until the last member has left, or the history has a gap.
    async fn run(self: Arc<Self>, name: String) {
        let (cacher, tick) = (&self.cacher, self.cacher.timing.tick);
        let (mut reached, mut bookmark_due) = (cacher.reached.subscribe(), Instant::now() + tick);
        loop {
            let is_due = Instant::now() >= bookmark_due;
            let Some(has_published) = self.publish(is_due).await else {
                break;
            };
            if has_published || is_due {
                bookmark_due = Instant::now() + tick;
            }
            if has_published && !is_due {
                tokio::time::sleep(cacher.audience.common_pause()).await;
            }
            if let Ok(mut entrances) = self.entrances.try_lock() {
                entrances.trim(&self.log.lock());
            }
            tokio::select! {
                _ = reached.changed() => {}
                () = tokio::time::sleep_until(bookmark_due) => {}
                // Members join under this lock.
                () = self.published.closed() => {
                    let mut all = cacher.broadcasts.lock();
                    if self.published.is_closed() {
                        return drop(all.remove(&name));
                    }
                }
            }
        }
        cacher.broadcasts.lock().remove(&name);
        self.published.send_replace(true);
    }

    /// Adds what has changed to the log, or else a bookmark if that is due. Returns whether it has added anything.
    async fn publish(&self, is_bookmark_due: bool) -> Option<bool> {
        let (head, scanned) = self.log.lock().position();
        let (changes, objects, revision) = {
            let state = self.cacher.state.lock();
            let changes = state
                .history
                .after(scanned)
                .filter(|_| state.revision >= scanned.max(1))?;
            (Vec::from_iter(changes.cloned()), state.objects.clone(), state.revision)
        };
        let batch = self.encoder.changes(changes).await.ok()?;
        let has_news = !batch.is_empty() || is_bookmark_due && revision > head;
        let frames = has_news.then(|| batch.finish(revision));
        self.log.lock().advance(objects, revision, frames);
        self.scanned.send_replace(revision);
        if has_news {
            self.published.send_replace(false);
        }
        Some(has_news)
    }
}
