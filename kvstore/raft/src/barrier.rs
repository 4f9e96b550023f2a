//! Linearizable reads when several members vote: one confirmation of leadership serves everyone who waits for it, on the
//! leader and on a follower that asks it.
use crate::{
    Error, TransportError,
    context::Context,
    inner::RaftHandle,
    runtime,
    types::{Types, Vote, entry_id},
    watcher::from_fatal,
    wire,
};
use keelson_proto::peer as pb;
use keelson_wal::Wal;
use openraft::{
    RaftState, ReadPolicy, ServerState,
    async_runtime::watch::WatchReceiver,
    errors::{LinearizableReadError, RaftError},
};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::{Arc, atomic::Ordering};
use tokio::sync::oneshot;

/// Reads that may wait at once.
const WAITERS_MAX: usize = 65_536;

type Waiter = oneshot::Sender<Result<u64, Error>>;

#[derive(Default)]
struct Waiting {
    next: Vec<Waiter>,
    running: bool,
}

pub(crate) struct Barrier {
    context: Arc<Context>,
    raft: RaftHandle,
    wal: Wal,
    waiting: Mutex<Waiting>,
    /// Rounds run on Raft's thread: that of the first reader may be busy for long. A simulation has none.
    home: Option<tokio::runtime::Handle>,
}

impl Barrier {
    pub(crate) fn new(context: Arc<Context>, raft: RaftHandle, wal: Wal) -> Arc<Self> {
        Arc::new(Barrier {
            context,
            raft,
            wal,
            waiting: Mutex::default(),
            home: tokio::runtime::Handle::try_current().ok(),
        })
    }

    /// The index that has to be applied before the read. It may not be yet.
    ///
    /// It returns within the time limit of a request, because a read waits for two rounds at most.
    pub(crate) async fn index(self: &Arc<Self>) -> Result<u64, Error> {
        let (tx, rx) = oneshot::channel();
        let start = {
            let mut waiting = self.waiting.lock();
            if waiting.next.len() >= WAITERS_MAX {
                return Err(Error::TooManyPending);
            }
            waiting.next.push(tx);
            !std::mem::replace(&mut waiting.running, true)
        };
        if start {
            let _home = self.home.as_ref().map(tokio::runtime::Handle::enter);
            runtime::spawn(self.clone().rounds());
        }
        rx.await.unwrap_or(Err(Error::Shutdown))
    }

    /// Returns the index for the reads of a follower, which has named its latest vote.
    pub(crate) async fn index_for_follower(self: &Arc<Self>, follower: u64, vote: Option<Vote>) -> Result<u64, Error> {
        if let Some(vote) = vote {
            let leader = self.context.node_id;
            let confirmed = self
                .raft
                .with_raft_state(move |state| index_confirmed_by_pair(state, [leader, follower], &vote));
            if let Some(index) = confirmed.await.map_err(|fatal| from_fatal(&fatal))? {
                return Ok(index);
            }
        }
        self.index().await
    }

    /// A read joins the round that starts after it came, never the one that is under way: that one's index may be older.
    async fn rounds(self: Arc<Self>) {
        loop {
            let round = {
                let mut waiting = self.waiting.lock();
                if waiting.next.is_empty() {
                    waiting.running = false;
                    return;
                }
                std::mem::take(&mut waiting.next)
            };
            let result = runtime::timeout(self.context.timers.request() / 2, self.ask()).await;
            let result = result.unwrap_or(Err(Error::Unavailable));

            if result.is_err() {
                let failed = &self.context.counters.read_indexes_failed;
                failed.fetch_add(round.len() as u64, Ordering::Relaxed);
            }
            for waiter in round {
                // A waiter that left needs no answer.
                drop(waiter.send(result.clone()));
            }
        }
    }

    async fn ask(&self) -> Result<u64, Error> {
        if seeded!(ReadWithoutQuorum)
            && let Some(committed) = self.committed_as_leader()
        {
            return Ok(committed);
        }
        let leader = self.context.published.leader.borrow().leader;
        match leader {
            None => Err(Error::Unavailable),
            Some(id) if id == self.context.node_id => confirm(&self.raft).await,
            Some(id) => self.ask_leader(id).await,
        }
    }

    /// What a leader knows to be committed; `None` on a follower. Whether it leads still, nobody was asked.
    fn committed_as_leader(&self) -> Option<u64> {
        let leads = self.raft.server_metrics().borrow_watched().state == ServerState::Leader;
        let committed = self.raft.data_metrics().borrow_watched().cluster_committed;
        committed.filter(|_| leads).map(|id| entry_id(&id).index)
    }

    async fn ask_leader(&self, leader: u64) -> Result<u64, Error> {
        let context = &self.context;
        let request = pb::ReadIndexRequest {
            head: Some(context.head(leader)),
            // A vote reaches the log before it is granted, so the log's is the latest.
            ballot: self.wal.state().vote.map(wire::logged_ballot_to),
        };
        let asked = context.transport.read_index(leader, request);
        let answer = match runtime::timeout(context.timers.election, asked).await {
            Ok(answer) => answer,
            Err(_) => Err(TransportError::TimedOut),
        };
        match answer {
            Ok(answer) if answer.index > 0 => Ok(answer.index),
            Ok(_) => Err(Error::NotLeader { leader: Some(leader) }),
            Err(e) => {
                context.note_failure(leader, &e);
                Err(Error::NotLeader { leader: Some(leader) })
            }
        }
    }
}

/// Returns the commit index, if the leader and one follower are a quorum and both still hold the leader's vote.
///
/// Each has looked at its vote after the reads began. A later leader needs the vote of one of them, so there was none
/// by then. That is all that a round of heartbeats would show.
fn index_confirmed_by_pair(state: &RaftState<Types>, pair: [u64; 2], follower_vote: &Vote) -> Option<u64> {
    let vote = state.vote_ref();
    if state.server_state != ServerState::Leader || follower_vote != vote {
        return None;
    }
    let is_majority = |voters: &BTreeSet<u64>| 2 * voters.iter().filter(|id| pair.contains(id)).count() > voters.len();
    let voter_sets = state.membership_state.effective().get_joint_config();
    if !voter_sets.iter().all(is_majority) {
        return None;
    }
    // Until an entry of its own term is committed, a leader does not know how far its predecessors got. openraft then
    // reports no commit at all, but does not promise that.
    let committed = entry_id(state.cluster_committed()?);
    (committed.term == vote.leader_id.term).then_some(committed.index)
}

/// Confirms leadership with a quorum, and names what was committed by then.
pub(crate) async fn confirm(raft: &RaftHandle) -> Result<u64, Error> {
    match raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
        Ok(read) => Ok(entry_id(read.read_log_id().log_id()).index),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(f))) => Err(Error::not_leader(f.leader_id)),
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => Err(Error::Unavailable),
        Err(RaftError::Fatal(f)) => Err(from_fatal(&f)),
    }
}
