//! The receiving half: what other members ask of this one.
use crate::{
    COMMAND_BYTES_MAX, Requests, Responses, TransportError,
    inner::Inner,
    network::weight,
    repair::Repairs,
    runtime,
    types::{Command, LogId, ORIGIN_BYTES, Origin, Vote, entry_id, vote_to_wal},
    wire,
};
use bytes::Bytes;
use futures::{Stream, StreamExt, future::BoxFuture, stream};
use keelson_proto::peer as pb;
use openraft::{
    errors::{ClientWriteError, RaftError},
    raft::AppendEntriesRequest,
};
use std::{
    pin::Pin,
    sync::{Arc, Weak, atomic::Ordering},
    task::{Context as TaskContext, Poll},
};
use tokio::sync::mpsc;

/// Commands that one message of a follower carries at most.
const FORWARD_COMMANDS_MAX: usize = 4096;
/// Refusals that wait for a follower to read them.
const REFUSALS_MAX: usize = 1024;

/// Takes other members' messages. A cheap handle that does not keep the node alive: after its end everything answers
/// [`TransportError::Unreachable`].
#[derive(Clone)]
pub struct PeerHandler {
    inner: Weak<Inner>,
    repairs: Weak<Repairs>,
}

fn ended(what: impl ToString) -> TransportError {
    TransportError::Unreachable(what.to_string())
}

fn from_raft<E: std::error::Error>(error: RaftError<crate::types::Types, E>) -> TransportError {
    ended(error)
}

/// Returns whether the log alone shows that a heartbeat succeeds: the member has granted no later vote, since that goes
/// to the log first, and the entry that the heartbeat names is durable.
fn log_confirms(wal: &keelson_wal::Wal, vote: &Vote, previous: Option<&LogId>) -> bool {
    let is_durable = |id: keelson_wal::EntryId| wal.id_at(id.index) == Some(id) && wal.is_durable(id.index);
    wal.state().vote == Some(vote_to_wal(vote)) && previous.map(entry_id).is_none_or(is_durable)
}

/// Refuses a vote before Raft has started. Recovering members vote only once they know where every voter's log ends,
/// and the state that this member waits for may not exist until they have elected a leader.
fn refusal_from_log(wal: &keelson_wal::Wal) -> pb::VoteResponse {
    let state = wal.state();
    let vote = state
        .vote
        .map_or(Vote::new(0, 0), |vote| Vote::new(vote.term, vote.node));
    wire::voted_to(&openraft::raft::VoteResponse::new(
        vote,
        state.last.map(crate::types::from_entry_id),
        false,
    ))
}

impl PeerHandler {
    pub(crate) fn new(inner: &Arc<Inner>) -> Self {
        PeerHandler {
            inner: Arc::downgrade(inner),
            repairs: Arc::downgrade(&inner.repairs),
        }
    }

    /// Returns a handler that serves only [`Self::repair`], and refuses votes.
    pub(crate) fn before_start(repairs: &Arc<Repairs>) -> Self {
        PeerHandler {
            inner: Weak::new(),
            repairs: Arc::downgrade(repairs),
        }
    }

    /// Returns copies of what is damaged on the caller, and this member's condition.
    pub fn repair(&self, request: pb::RepairRequest) -> BoxFuture<'_, Result<pb::RepairResponse, TransportError>> {
        Box::pin(async move {
            let repairs = self.repairs.upgrade().ok_or_else(|| ended("the member has ended"))?;
            let is_running_whole = self.inner().is_ok_and(|inner| !inner.recovery.is_recovering());
            repairs.serve(request, is_running_whole).await
        })
    }

    fn inner(&self) -> Result<Arc<Inner>, TransportError> {
        let inner = self.inner.upgrade().ok_or_else(|| ended("the member has ended"))?;
        match inner.is_open() {
            true => Ok(inner),
            false => Err(ended("the member is ending")),
        }
    }

    /// Checks the sender of a message that is not the log's own, and names it.
    pub fn check(&self, head: Option<pb::Head>) -> Result<u64, TransportError> {
        self.enter(head).map(|(_, from)| from)
    }

    /// Checks the sender of a message to this member.
    fn enter(&self, head: Option<pb::Head>) -> Result<(Arc<Inner>, u64), TransportError> {
        let inner = self.inner()?;
        let from = inner.context.check_head(head)?;
        Ok((inner, from))
    }

    /// Answers in the order of the requests, and ends after the first that did not match or was malformed.
    pub fn append(
        &self,
        mut requests: Requests<pb::AppendRequest>,
    ) -> BoxFuture<'_, Result<Responses<pb::AppendResponse>, TransportError>> {
        Box::pin(async move {
            let Some(first) = requests.next().await else {
                return Ok(stream::empty().boxed());
            };
            let (inner, from) = self.enter(first.head)?;
            let weak = self.inner.clone();
            let counters = inner.context.counters.peer(from);
            let first = stream::once(std::future::ready(first));
            // A malformed message ends what openraft reads, and the reason follows its last answer.
            let refused: Arc<parking_lot::Mutex<Option<TransportError>>> = Arc::default();
            let reason = refused.clone();
            let checked = first.chain(requests).scan((), move |(), request| {
                let bytes = weight(&request);
                counters.received_bytes.fetch_add(bytes, Ordering::Relaxed);
                let checked = wire::append_from(request).map_err(|e| *reason.lock() = Some(e)).ok();
                if checked.is_some()
                    && let Some(inner) = weak.upgrade()
                {
                    inner.context.published.note_heard();
                }
                std::future::ready(checked)
            });
            let answers = inner
                .raft
                .stream_append(Box::pin(checked) as Pin<Box<dyn Stream<Item = AppendEntriesRequest<_>> + Send>>);
            let answers = answers.map(|answer| match answer {
                Ok(result) => Ok(wire::appended_to(result)),
                Err(fatal) => Err(ended(fatal)),
            });
            let end = stream::poll_fn(move |_: &mut TaskContext<'_>| Poll::Ready(refused.lock().take().map(Err)));
            Ok(answers.chain(end).boxed())
        })
    }

    pub fn beat(&self, request: pb::AppendRequest) -> BoxFuture<'_, Result<pb::AppendResponse, TransportError>> {
        Box::pin(async move {
            let (inner, from) = self.enter(request.head)?;
            let counters = inner.context.counters.peer(from);
            counters.received_bytes.fetch_add(weight(&request), Ordering::Relaxed);
            let request = wire::append_from(request)?;
            inner.context.published.note_heard();
            let vote = request.vote;
            let previous = request.prev_log_id;
            let is_empty = request.entries.is_empty();
            let once = stream::once(std::future::ready(request));
            let answers = inner.raft.stream_append(once);
            futures::pin_mut!(answers);
            // openraft responds only after every earlier write is durable, so slow disks would cost the leader its quorum.
            let response = match runtime::timeout(inner.context.timers.heartbeat / 3, answers.next()).await {
                Ok(response) => response,
                Err(_) if is_empty && log_confirms(&inner.wal, &vote, previous.as_ref()) => Some(Ok(Ok(previous))),
                Err(_) => answers.next().await,
            };
            match response {
                Some(Ok(result)) => Ok(wire::appended_to(result)),
                Some(Err(fatal)) => Err(ended(fatal)),
                None => Err(ended("no answer")),
            }
        })
    }

    pub fn vote(&self, request: pb::VoteRequest) -> BoxFuture<'_, Result<pb::VoteResponse, TransportError>> {
        Box::pin(self.respond_to_candidate(request, false))
    }

    pub fn pre_vote(&self, request: pb::VoteRequest) -> BoxFuture<'_, Result<pb::VoteResponse, TransportError>> {
        Box::pin(self.respond_to_candidate(request, true))
    }

    async fn respond_to_candidate(
        &self,
        request: pb::VoteRequest,
        is_pre_vote: bool,
    ) -> Result<pb::VoteResponse, TransportError> {
        if self.inner.strong_count() == 0
            && let Some(repairs) = self.repairs.upgrade()
        {
            repairs.context.check_head(request.head)?;
            return Ok(refusal_from_log(&repairs.wal));
        }
        let (inner, _) = self.enter(request.head)?;
        let request = wire::vote_from(request)?;
        let may_vote = inner.recovery.may_vote_on(&request);
        // A refusal needs this member's vote and last entry, which a pre-vote returns without changing anything.
        let response = if is_pre_vote || !may_vote {
            inner.raft.pre_vote(request).await
        } else {
            inner.raft.vote(request).await
        };
        let mut response = response.map_err(from_raft)?;
        response.vote_granted &= may_vote;
        Ok(wire::voted_to(&response))
    }

    pub fn snapshot(
        &self,
        request: pb::SnapshotRequest,
    ) -> BoxFuture<'_, Result<pb::SnapshotResponse, TransportError>> {
        Box::pin(async move {
            let (inner, from) = self.enter(request.head)?;
            inner.context.published.note_heard();
            let receiver = inner.snapshots.clone();
            // A task of its own: a caller that hangs up must not stop it inside a piece.
            let received = runtime::spawn(async move { receiver.receive(from, request).await });
            received.await.unwrap_or_else(|e| Err(ended(e)))
        })
    }

    pub fn transfer_leader(
        &self,
        request: pb::TransferLeaderRequest,
    ) -> BoxFuture<'_, Result<pb::TransferLeaderResponse, TransportError>> {
        Box::pin(async move {
            let (inner, _) = self.enter(request.head)?;
            let request = wire::transfer_from(request)?;
            if inner.recovery.is_recovering() {
                let refused = "the member is recovering the end of its log".to_owned();
                return Ok(pb::TransferLeaderResponse { refused });
            }
            let refused = match inner.raft.handle_transfer_leader(request).await {
                Ok(Ok(())) => String::new(),
                Ok(Err(e)) => e.to_string(),
                Err(fatal) => return Err(ended(fatal)),
            };
            Ok(pb::TransferLeaderResponse { refused })
        })
    }

    pub fn read_index(
        &self,
        request: pb::ReadIndexRequest,
    ) -> BoxFuture<'_, Result<pb::ReadIndexResponse, TransportError>> {
        Box::pin(async move {
            let (inner, from) = self.enter(request.head)?;
            let leads = inner.context.published.leader.borrow().leader == Some(inner.context.node_id);
            if !leads {
                return Ok(pb::ReadIndexResponse { index: 0 });
            }
            // Older versions send no ballot. Without a valid one, a round of heartbeats confirms the read.
            let vote = wire::ballot_from(request.ballot).ok();
            let index = inner.barrier.index_for_follower(from, vote).await.unwrap_or(0);
            Ok(pb::ReadIndexResponse { index })
        })
    }

    /// Logs what a follower's users proposed. Only refusals are answered.
    pub fn forward(
        &self,
        mut requests: Requests<pb::ForwardRequest>,
    ) -> BoxFuture<'_, Result<Responses<pb::ForwardResponse>, TransportError>> {
        Box::pin(async move {
            let Some(first) = requests.next().await else {
                return Ok(stream::empty().boxed());
            };
            let (_, from) = self.enter(first.head)?;
            let (tx, rx) = mpsc::channel(REFUSALS_MAX);
            let this = self.clone();
            runtime::spawn(async move {
                let mut next = Some(first);
                while let Some(message) = next {
                    if this.log(from, message, &tx).await.is_err() {
                        return;
                    }
                    next = tokio::select! {
                        biased;
                        // Nobody reads the refusals any more: what comes would be logged for a stream that is gone.
                        () = tx.closed() => None,
                        next = requests.next() => next,
                    };
                }
            });
            Ok(stream::unfold(rx, |mut rx| async move { rx.recv().await.map(|r| (Ok(r), rx)) }).boxed())
        })
    }

    async fn log(
        &self,
        from: u64,
        message: pb::ForwardRequest,
        refusals: &mpsc::Sender<pb::ForwardResponse>,
    ) -> Result<(), ()> {
        use pb::forward_response::Reason;
        let inner = self.inner().map_err(drop)?;
        if message.commands.len() > FORWARD_COMMANDS_MAX {
            return Err(());
        }
        let bytes: usize = message.commands.iter().map(Bytes::len).sum();
        let counters = inner.context.counters.peer(from);
        counters.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let mut sequences = Vec::with_capacity(message.commands.len());
        let mut commands = Vec::with_capacity(message.commands.len());
        let mut refused = Vec::new();
        let leads = inner.context.published.leader.borrow().is_leader;
        let behind = inner.is_behind();
        for framed in message.commands {
            // Whoever sends what it may not name, or nothing at all, is not spoken with any longer.
            let (origin, command) = Origin::split(framed.clone()).ok_or(())?;
            if origin.node != from {
                return Err(());
            }
            let reason = match (leads, behind) {
                (false, _) => Reason::NotLeader,
                (_, true) => Reason::TooMany,
                _ if command.len() > COMMAND_BYTES_MAX => Reason::TooLarge,
                _ => {
                    sequences.push(origin.sequence);
                    commands.push(Command {
                        bytes: framed,
                        forwarded: true,
                    });
                    continue;
                }
            };
            refused.push((origin.sequence, reason));
        }
        debug_assert!(commands.iter().all(|c| c.bytes.len() >= ORIGIN_BYTES));
        for (sequence, reason) in refused {
            refuse(refusals, sequence, reason).await?;
        }
        if commands.is_empty() {
            return Ok(());
        }
        let mut results = inner.raft.client_write_many(commands).await.map_err(drop)?;
        drop(inner);
        let refusals = refusals.clone();
        // The next message does not wait for this one's commands.
        runtime::spawn(async move {
            for sequence in sequences {
                let reason = match results.next().await {
                    Some(Ok(Ok(_))) => continue,
                    Some(Ok(Err(ClientWriteError::ForwardToLeader(_)))) => Reason::NotLeader,
                    Some(Ok(Err(_))) => Reason::Lost,
                    Some(Err(_)) | None => return,
                };
                if refuse(&refusals, sequence, reason).await.is_err() {
                    return;
                }
            }
        });
        Ok(())
    }
}

async fn refuse(
    refusals: &mpsc::Sender<pb::ForwardResponse>,
    sequence: u64,
    reason: pb::forward_response::Reason,
) -> Result<(), ()> {
    let refusal = pb::ForwardResponse {
        sequence,
        reason: reason as i32,
    };
    refusals.send(refusal).await.map_err(drop)
}
