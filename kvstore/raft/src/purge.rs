//! Bounds the log: flushes the state when enough is applied, and then purges what no follower should need.
//!
//! openraft's own policy counts only entries, and would undo a larger purge that is still pending. So it is turned off.

use crate::Options;
use crate::inner::RaftHandle;
use crate::machine::Progress;
use crate::types::entry_id;
use keelson_wal::Wal;
use openraft::async_runtime::watch::WatchReceiver;
use std::sync::Arc;

/// Asks for a snapshot, which is a flush, whenever enough was applied since the last one.
pub(crate) async fn flush_when_wanted(raft: RaftHandle, progress: Arc<Progress>) {
    loop {
        progress.flush_wanted.notified().await;
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

/// Purges the log after each flush. For absent followers, it keeps as much as both limits of the options allow.
pub(crate) async fn purge_after_flushes(raft: RaftHandle, progress: Arc<Progress>, wal: Wal, options: Options) {
    let mut flushes = progress.flushed.subscribe();
    flushes.mark_changed();
    let mut metrics = raft.data_metrics();
    while flushes.changed().await.is_ok() {
        let flushed = *flushes.borrow_and_update();
        // openraft purges nothing beyond the last flush that it has learned of.
        while metrics
            .borrow_and_update()
            .snapshot
            .as_ref()
            .map_or(0, |last| entry_id(last).index)
            < flushed
        {
            if metrics.changed().await.is_err() {
                return;
            }
        }
        let is_alone = progress.members.borrow().members.keys().eq([&options.node_id]);
        let by_count = flushed.saturating_sub(if is_alone { 0 } else { options.catchup_entries });
        let by_size = wal.last_entry_beyond(options.catchup_bytes).unwrap_or(0);
        // openraft counts from 0.
        if let Some(index) = by_count.max(by_size).checked_sub(1)
            && raft.trigger().purge_log(index).await.is_err()
        {
            return;
        }
    }
}
