//! Takes the leadership from a member whose disk has stalled, or that cannot apply entries.
//!
//! Such a leader still sends heartbeats, so no follower would replace it. It hands over only to a voter that keeps up,
//! so a group whose disks are all slow keeps its leader. It cannot win the leadership back during the stall, because a
//! candidate first syncs its own vote.

use crate::inner::RaftHandle;
use crate::repair::Repairs;
use crate::runtime;
use keelson_proto::peer as pb;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A leader hands over when a write has been pending for this many election timeouts.
const STALL_ELECTIONS: u32 = 5;

/// Watches the disk while this member leads other voters.
pub(crate) async fn hand_over_when_stalled(raft: RaftHandle, repairs: Arc<Repairs>) {
    let election = repairs.context.timers.election;
    let mut server = raft.server_metrics();
    loop {
        let followers: Vec<u64> = {
            let metrics = server.borrow_and_update();
            metrics
                .membership_config
                .voter_ids()
                .filter(|id| metrics.state == ServerState::Leader && *id != metrics.id)
                .collect()
        };
        if followers.is_empty() {
            if server.changed().await.is_err() {
                return;
            }
            continue;
        }
        let last_index = raft.metrics().borrow_watched().last_log_index;
        runtime::sleep(election / 2).await;
        let is_held = repairs.context.published.is_apply_held.load(Ordering::Acquire);
        if !is_held && repairs.disk_latency().pending < election * STALL_ELECTIONS {
            continue;
        }
        for id in followers {
            let matched = raft
                .metrics()
                .borrow_watched()
                .replication
                .as_ref()
                .and_then(|all| *all.get(&id)?);
            if matched.map(|entry| entry.index) >= last_index
                && repairs
                    .request(id, pb::RepairRequest::default())
                    .await
                    .is_some_and(|response| response.can_lead)
            {
                tracing::warn!(to = %format!("{id:x}"), "this member cannot write, and hands the leadership over");
                if raft.trigger().transfer_leader(id).await.is_err() {
                    return;
                }
                break;
            }
        }
    }
}
