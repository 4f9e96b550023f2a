//! Measures how long a member has gone without hearing its leader or, as the leader, its quorum.
//!
//! Only the time in which the member's tasks run counts, as with etcd's ticks. A member that was paused could not have
//! heard anything. So a frozen virtual machine, or an entry that keeps every member busy, causes no election.
//!
//! These times decide only when an election begins. No read and no lease relies on them.

use crate::context::Context;
use crate::inner::RaftHandle;
use crate::runtime::{self, Instant};
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

/// The number of ticks in an election timeout.
pub(crate) const ELECTION_TICKS: u32 = 10;
/// The length of the phases in which a leader without a quorum is muted, and of those between them.
///
/// A follower waits for up to two election timeouts before it campaigns.
const MUTED_PHASE_TICKS: u32 = 2 * ELECTION_TICKS + 2;
/// The most ticks that one wake-up counts, however late it is.
const TICKS_PER_WAKEUP_MAX: u32 = 2;

/// What a member may send, given the silence that it has observed.
pub(crate) struct Silence {
    ticks_without_leader: AtomicU32,
    is_muted: AtomicBool,
}

impl Silence {
    /// Returns the state of a member that has never heard a leader.
    pub(crate) fn new() -> Self {
        Silence {
            ticks_without_leader: AtomicU32::new(ELECTION_TICKS),
            is_muted: AtomicBool::new(false),
        }
    }

    /// Records that a message of a leader has arrived.
    pub(crate) fn note_leader(&self) {
        self.ticks_without_leader.store(0, Ordering::Relaxed);
    }

    /// Returns whether this member has listened in vain for a whole election timeout.
    pub(crate) fn may_campaign(&self) -> bool {
        self.ticks_without_leader.load(Ordering::Relaxed) >= ELECTION_TICKS
    }

    /// Returns whether this leader must hold back its heartbeats.
    ///
    /// A leader that hears no quorum may still be heard, and its followers would then never elect another.
    pub(crate) fn is_muted(&self) -> bool {
        self.is_muted.load(Ordering::Relaxed)
    }

    fn advance(&self, ticks: u32, ticks_without_quorum: u32) {
        let add_ticks = |before: u32| before.saturating_add(ticks);
        self.ticks_without_leader
            .update(Ordering::Relaxed, Ordering::Relaxed, add_ticks);
        let overdue_ticks = ticks_without_quorum.checked_sub(ELECTION_TICKS);
        let is_muted = overdue_ticks.is_some_and(|overdue| (overdue / MUTED_PHASE_TICKS).is_multiple_of(2));
        self.is_muted.store(is_muted, Ordering::Relaxed);
    }
}

/// Counts the ticks of silence while the group has other members.
pub(crate) async fn measure(raft: RaftHandle, context: Arc<Context>) {
    let silence = &context.published.silence;
    let tick = (context.timers.election / ELECTION_TICKS).max(Duration::from_millis(1));
    let mut server_metrics = raft.server_metrics();
    let mut last_wakeup = Instant::now();
    let mut uncounted = Duration::ZERO;
    let mut last_contact = None;
    let mut ticks_without_quorum: u32 = 0;
    loop {
        let node_count = server_metrics.borrow_and_update().membership_config.nodes().count();
        if node_count == 1 {
            silence.advance(0, 0);
            if server_metrics.changed().await.is_err() {
                return;
            }
            continue;
        }
        runtime::sleep(tick).await;

        let now = Instant::now();
        uncounted += (now - last_wakeup).min(tick * TICKS_PER_WAKEUP_MAX);
        last_wakeup = now;
        let mut ticks = 0;
        while uncounted >= tick {
            uncounted -= tick;
            ticks += 1;
        }

        let needs_quorum = {
            let metrics = server_metrics.borrow_watched();
            let has_other_voters = metrics.membership_config.voter_ids().any(|id| id != metrics.id);
            (metrics.state == ServerState::Leader && has_other_voters).then_some(metrics.vote)
        };
        let acknowledged = raft.data_metrics().borrow_watched().last_quorum_acked;
        let contact = needs_quorum.map(|vote| (vote, acknowledged.map(|time| time.into_inner())));
        if contact.is_some() && contact == last_contact {
            ticks_without_quorum = ticks_without_quorum.saturating_add(ticks);
        } else {
            ticks_without_quorum = 0;
        }
        last_contact = contact;
        silence.advance(ticks, ticks_without_quorum);
    }
}
