//! Fetches damaged log entries, and purges the damaged segments once the state holds their entries.

use super::Repairs;
use crate::inner::RaftHandle;
use crate::start::durable;
use crate::watcher::from_fatal;
use crate::{Error, runtime};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use keelson_proto::peer as pb;
use keelson_wal::{Entry, EntryId};
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A damaged entry of which no copy was found.
pub(super) struct MissingEntry {
    pub index: u64,
    /// The responses of the members that could be reached.
    pub responses: BTreeMap<u64, pb::RepairResponse>,
}

impl Repairs {
    /// Fetches the damaged entries in order, up to the first that no member gives.
    pub(super) async fn fetch_entries(&self) -> Result<(), MissingEntry> {
        while let Some(index) = self.wal.first_missing_entry() {
            self.fetch_from(index).await?;
        }
        Ok(())
    }

    async fn fetch_from(&self, index: u64) -> Result<(), MissingEntry> {
        let request = |id| async move {
            (
                id,
                self.request(
                    id,
                    pb::RepairRequest {
                        first_entry: index,
                        ..Default::default()
                    },
                )
                .await,
            )
        };
        let mut pending: FuturesUnordered<_> = self.context.peers().into_iter().map(request).collect();
        let mut responses = BTreeMap::new();
        while let Some((id, response)) = pending.next().await {
            let Some(mut response) = response else { continue };
            for (entry, index) in response.entries.drain(..).zip(index..) {
                if let Ok(tag) = entry.tag.try_into() {
                    self.wal.supply(Entry {
                        id: EntryId {
                            term: entry.term,
                            index,
                        },
                        tag,
                        payload: entry.payload,
                    });
                }
            }
            if self.wal.first_missing_entry() != Some(index) {
                return Ok(());
            }
            responses.insert(id, response);
        }
        Err(MissingEntry { index, responses })
    }

    /// Repairs the log of a running member whenever it is damaged.
    pub(crate) async fn keep_log_whole(self: Arc<Self>, raft: RaftHandle) {
        let found = &self.context.published.log_damaged;
        loop {
            let Some(damage) = self.wal.damage() else {
                found.notified().await;
                continue;
            };
            tracing::error!(damage, "repairing the log");
            while self.wal.damage().is_some() {
                // An entry without a copy is still not needed once the state holds it.
                drop(self.fetch_entries().await);
                // Readers that meet one damaged entry after the other come first.
                let is_quiet = runtime::timeout(self.context.timers.heartbeat * 2, found.notified())
                    .await
                    .is_err();
                // The log may hold the only copy of a damaged record. A failure of Raft ends the member by itself.
                if is_quiet && !self.is_state_damaged() && self.purge_applied_entries(&raft).await.is_err() {
                    return;
                }
            }
            self.report_completed("the log");
        }
    }

    /// Purges the log up to the last flush of the state, and begins the next flush.
    async fn purge_applied_entries(&self, raft: &RaftHandle) -> Result<(), Error> {
        durable(|done| self.wal.leave_damaged_segment(done)).await?;
        let flushed = raft.data_metrics().borrow_watched().snapshot;
        if let Some(flushed) = flushed {
            raft.trigger()
                .purge_log(flushed.index)
                .await
                .map_err(|fatal| from_fatal(&fatal))?;
        }
        raft.trigger().snapshot().await.map_err(|fatal| from_fatal(&fatal))
    }
}
