//! The recovery of a member whose log has lost its end.
//!
//! Raft keeps a committed entry because its holders refuse to vote for a candidate that lacks it. A member that has
//! lost entries can no longer tell, so it does not campaign or vote by its own log. It follows a leader as usual, and
//! has recovered once it holds everything that a leader had logged at their first contact. The leader's commit index
//! would not be enough: the leader may still count an acknowledgement from before the loss.
//!
//! If a majority is recovering, there would never be a leader. So a recovering member also asks every voter where its
//! log ends. A log that is as recent as all of those, and as the lost end, holds every committed entry. The member
//! votes for a candidate with such a log.

use crate::context::Context;
use crate::inner::RaftHandle;
use crate::start::{durable, open_log};
use crate::types::{Types, Vote, entry_id};
use crate::watcher::stopped;
use crate::{Error, InspectedLog, Members, runtime, wire};
use futures::future::{BoxFuture, join_all};
use keelson_mvcc::AppliedState;
use keelson_wal::{EntryId, LostEnd, Wal};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::watch;

/// The candidates for which a member may vote, in addition to Raft's own rules.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Eligible {
    Nobody,
    WithLogUpTo(EntryId),
    /// The member's log is whole.
    Everybody,
}

/// The progress of a member's recovery.
pub(crate) struct Recovery {
    eligible: Mutex<Eligible>,
    lost_end: Option<LostEnd>,
    wal: Wal,
    context: Arc<Context>,
}

impl Recovery {
    pub(crate) fn new(lost_end: Option<LostEnd>, wal: Wal, context: Arc<Context>) -> Arc<Recovery> {
        let eligible = if lost_end.is_some() {
            Eligible::Nobody
        } else {
            Eligible::Everybody
        };
        Arc::new(Recovery {
            eligible: Mutex::new(eligible),
            lost_end,
            wal,
            context,
        })
    }

    /// Returns whether the log may still lack entries that this member has acknowledged.
    pub(crate) fn is_recovering(&self) -> bool {
        *self.eligible.lock() != Eligible::Everybody
    }

    /// Returns whether the log had lost its end at the start, and is whole again.
    pub(crate) fn has_recovered(&self) -> bool {
        self.lost_end.is_some() && !self.is_recovering()
    }

    /// Returns whether Raft may decide on this request.
    pub(crate) fn may_vote_on(&self, request: &VoteRequest<Types>) -> bool {
        match *self.eligible.lock() {
            Eligible::Nobody => false,
            Eligible::WithLogUpTo(last) => request.last_log_id.as_ref().map(entry_id) >= Some(last),
            Eligible::Everybody => true,
        }
    }

    /// Recovers if that is needed, and then keeps the voters on record for a later recovery.
    pub(crate) async fn run(
        self: Arc<Self>,
        raft: RaftHandle,
        log_directory: PathBuf,
        mut stop: watch::Receiver<bool>,
    ) {
        let work = async {
            if let Some(lost_end) = &self.lost_end {
                self.wait_until_whole(&raft, lost_end).await;
                durable(|done| self.wal.end_recovery(done)).await?;
                *self.eligible.lock() = Eligible::Everybody;
                raft.runtime_config().elect(true);
                tracing::info!("the log is whole again, and this member takes part in elections");
            }
            self.record_members(&raft, &log_directory).await
        };
        tokio::select! {
            biased;
            () = stopped(&mut stop) => {}
            Err(error) = work => self.context.published.fail(error),
        }
    }

    async fn wait_until_whole(&self, raft: &RaftHandle, lost_end: &LostEnd) {
        let term_before_loss = self.wal.state().vote.map_or(0, |vote| vote.term);
        let last_entry =
            |response: &VoteResponse<Types>| response.last_log_id.as_ref().map(entry_id).unwrap_or_default();
        let mut last_of_leader = None;
        let mut last_of_all_voters = None;
        loop {
            let responses = self.query_members(raft, lost_end).await;
            let own_last = self.wal.state().last.unwrap_or_default();
            for (id, response) in &responses {
                let vote = &response.vote;
                if *vote == Vote::new_committed(vote.leader_id.term, *id)
                    && vote.leader_id.term >= term_before_loss
                    && last_entry(response).term == vote.leader_id.term
                {
                    last_of_leader.get_or_insert(last_entry(response));
                }
            }
            if lost_end
                .voters
                .iter()
                .all(|id| *id == self.context.node_id || responses.contains_key(id))
            {
                let last = responses
                    .values()
                    .map(last_entry)
                    .fold(lost_end.last_written, EntryId::max);
                let is_in_no_log = responses.values().map(last_entry).all(|end| end < last) && own_last < last;
                if is_in_no_log && last_of_all_voters != Some(last) {
                    tracing::error!(
                        index = last.index,
                        "no voter has the lost end of this member's log. If the group stays without a leader, put the \
                         files back, or start each recovering member once with --accept-log-loss"
                    );
                }
                last_of_all_voters = Some(last);
                *self.eligible.lock() = Eligible::WithLogUpTo(last);
            }
            if last_of_leader
                .into_iter()
                .chain(last_of_all_voters)
                .any(|last| own_last >= last)
            {
                return;
            }
            runtime::sleep(self.context.timers.heartbeat).await;
        }
    }

    /// Asks the voters and the leader for their vote and their last entry. A pre-vote returns both and changes nothing,
    /// and every released version responds to one.
    async fn query_members(&self, raft: &RaftHandle, lost_end: &LostEnd) -> BTreeMap<u64, VoteResponse<Types>> {
        let context = &self.context;
        // The transport knows only the applied members, and this member may have applied nothing.
        let members = Members::of(&raft.server_metrics().borrow_watched().membership_config);
        for (id, urls) in members.urls() {
            context.set_member(id, &urls);
        }
        let leader = context.published.leader.borrow().leader;
        let mut ids: BTreeSet<u64> = lost_end.voters.iter().copied().chain(leader).collect();
        ids.remove(&context.node_id);
        let queries = ids.into_iter().map(|id| async move {
            let request = wire::vote_to(&VoteRequest::new(Vote::new(0, context.node_id), None), context.head(id));
            let response = runtime::timeout(context.timers.election, context.transport.pre_vote(id, request))
                .await
                .ok()?;
            let response = response
                .and_then(wire::voted_from)
                .inspect_err(|error| context.note_failure(id, error));
            Some((id, response.ok()?))
        });
        join_all(queries).await.into_iter().flatten().collect()
    }

    async fn record_members(&self, raft: &RaftHandle, log_directory: &Path) -> Result<(), Error> {
        let mut metrics = raft.server_metrics();
        let mut recorded = Members::default();
        loop {
            let members = Members::of(&metrics.borrow_and_update().membership_config);
            if members != recorded {
                durable(|done| self.wal.save_voters(members.voters().collect(), done)).await?;
                recorded = members.clone();
                let directory = log_directory.to_owned();
                if let Ok(Err(error)) =
                    runtime::spawn_blocking(move || crate::member_file::update(&directory, &members)).await
                {
                    tracing::warn!(%error, "record the members' addresses beside the log");
                }
            }
            if metrics.changed().await.is_err() {
                return Ok(());
            }
        }
    }
}

/// Makes what is left of a log fit the state.
///
/// The state may be ahead of the log. The lost end may also have held a truncation, so that replaced entries are back,
/// or a purge whose segments are gone.
pub(crate) async fn align_with_state(wal: &Wal, applied: &AppliedState) -> Result<(), Error> {
    let applied = EntryId {
        term: applied.term,
        index: applied.index,
    };
    if applied.index == 0 || wal.state().purged == Some(applied) {
        return Ok(());
    }

    let fits = match wal.id_at(applied.index) {
        Some(id) => id == applied,
        None => wal
            .id_at(applied.index + 1)
            .is_some_and(|next| next.term == applied.term),
    };
    if !fits {
        durable(|done| wal.truncate_after(None, done)).await?;
    }
    durable(|done| wal.purge(applied, done)).await
}

/// Drops a damaged entry that no member can replace, and all later ones. The log has then lost its end.
pub(crate) async fn give_up_from(wal: &Wal, index: u64) -> Result<(), Error> {
    durable(|done| wal.begin_recovery(done)).await?;
    durable(|done| wal.truncate_after(wal.id_at(index - 1), done)).await
}

/// Declares a log whole that has lost entries. The member then starts and votes with the entries before those.
pub fn accept_loss(log: InspectedLog, applied: AppliedState) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(async move {
        log.check_state(&applied)?;
        let wal = open_log(log).await?;
        align_with_state(&wal, &applied).await?;
        if let Some(index) = wal.first_missing_entry() {
            give_up_from(&wal, index).await?;
        }
        durable(|done| wal.end_recovery(done)).await
    })
}
