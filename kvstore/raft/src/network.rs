//! openraft's network over [`Transport`](crate::Transport).
use crate::{
    TransportError,
    context::Context,
    machine::SnapshotData,
    runtime::{self, Instant},
    silence::ELECTION_TICKS,
    snapshot,
    stats::PeerCounters,
    tie::tied,
    types::{Member, Types, Vote},
    wire,
};
use futures::{Stream, StreamExt, future::BoxFuture, stream, stream::BoxStream, stream::FuturesUnordered};
use keelson_proto::peer as pb;
use openraft::{
    OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::SnapshotOf,
};
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    future::Future,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// A replication stream whose oldest message has had no answer for this long (or for three elections, if that is
/// longer) is given up and opened again. A disk may be slow; a connection may be dead and not know it.
const STALL_MAX: Duration = Duration::from_secs(5);
/// What a peer did that ended its answers before it had given all.
const UNANSWERED: &str = "the peer ended its answers early";
/// What a message weighs beside its entries' payloads, roughly, in bytes: for the counters.
const MESSAGE_OVERHEAD_BYTES: u64 = 64;
const ENTRY_OVERHEAD_BYTES: u64 = 16;

pub(crate) fn weight(request: &pb::AppendRequest) -> u64 {
    let entries = request.entries.iter();
    MESSAGE_OVERHEAD_BYTES
        + entries
            .map(|e| e.payload.len() as u64 + ENTRY_OVERHEAD_BYTES)
            .sum::<u64>()
}

pub(crate) struct Network(pub Arc<Context>);

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, member: &Member) -> Client {
        self.0.set_member(target, &member.peer_urls);
        Client::new(&self.0, target, false)
    }

    /// Heartbeats have a way of their own, so that they never wait behind entries.
    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> Client {
        self.0.set_member(target, &member.peer_urls);
        Client::new(&self.0, target, true)
    }
}

pub(crate) struct Client {
    context: Arc<Context>,
    counters: Arc<PeerCounters>,
    to: u64,
    beats: bool,
}

impl Client {
    fn new(context: &Arc<Context>, to: u64, beats: bool) -> Self {
        Client {
            context: context.clone(),
            counters: context.counters.peer(to),
            to,
            beats,
        }
    }

    fn rpc_error(&self, error: TransportError, action: RPCTypes) -> RPCError<Types> {
        self.context.note_failure(self.to, &error);
        match error {
            TransportError::TimedOut => RPCError::Timeout(Timeout {
                action,
                id: self.context.node_id,
                target: self.to,
                timeout: self.context.timers.election,
            }),
            // Trying again at once would get the same answer.
            e => RPCError::Unreachable(Unreachable::new(&e)),
        }
    }

    async fn beat(&self, request: AppendEntriesRequest<Types>) -> Result<StreamAppendResult<Types>, RPCError<Types>> {
        let head = self.context.head(self.to);
        let request = wire::append_to(request, Some(head)).map_err(|e| RPCError::Network(NetworkError::new(&e)))?;
        let response = self.within_election_timeout(self.repeat_heartbeat(request)).await;
        let result = response.and_then(wire::appended_from);
        if result.is_err() {
            self.counters.heartbeat_failures.fetch_add(1, Ordering::Relaxed);
        }
        result.map_err(|e| self.rpc_error(e, RPCTypes::AppendEntries))
    }

    /// Sends a heartbeat at every interval until one of the copies has a response.
    ///
    /// openraft sends no further heartbeat meanwhile. Any copy confirms the leadership for the reads that wait, because
    /// each is sent after them.
    async fn repeat_heartbeat(&self, request: pb::AppendRequest) -> Result<pb::AppendResponse, TransportError> {
        let published = &self.context.published;
        let timers = &self.context.timers;
        let interval = timers.heartbeat.max(timers.election / ELECTION_TICKS);
        let mut copies = FuturesUnordered::new();
        loop {
            if !published.silence.is_muted() {
                copies.push(self.send_heartbeat(request.clone()));
            }
            tokio::select! {
                biased;
                Some(response) = copies.next() => return response,
                () = runtime::sleep(interval) => {}
            }
            if published.is_ending() {
                return Err(TransportError::TimedOut);
            }
        }
    }

    async fn send_heartbeat(&self, request: pb::AppendRequest) -> Result<pb::AppendResponse, TransportError> {
        self.counters.sent_bytes.fetch_add(weight(&request), Ordering::Relaxed);
        let sent = Instant::now();
        let response = self.context.transport.beat(self.to, request).await?;
        self.counters.note_round_trip(sent.elapsed());
        Ok(response)
    }

    /// Waits for a response for one election timeout.
    ///
    /// openraft would discard the response to a heartbeat after one heartbeat interval. A distant or busy group would then
    /// never have a quorum.
    async fn within_election_timeout<T>(
        &self,
        call: impl Future<Output = Result<T, TransportError>>,
    ) -> Result<T, TransportError> {
        let response = runtime::overriding_timeout(self.context.timers.election, call).await;
        response.unwrap_or(Err(TransportError::TimedOut))
    }

    /// Sends requests as they come, and hands answers on as they come.
    async fn replicate(
        &self,
        input: BoxStream<'static, AppendEntriesRequest<Types>>,
    ) -> Result<BoxStream<'_, Result<StreamAppendResult<Types>, RPCError<Types>>>, RPCError<Types>> {
        let under_way: Arc<Mutex<VecDeque<Instant>>> = Arc::default();
        let mut head = Some(self.context.head(self.to));
        let (input, tie) = tied(input);
        let requests = input
            .map({
                let (under_way, counters) = (under_way.clone(), self.counters.clone());
                move |request| {
                    let request = wire::append_to(request, head.take());
                    if let Ok(r) = &request {
                        counters.sent_bytes.fetch_add(weight(r), Ordering::Relaxed);
                    }
                    under_way.lock().push_back(Instant::now());
                    request
                }
            })
            // What cannot be written ends the stream; the far side's silence then ends the session.
            .take_while(|request| {
                let fits = request.is_ok();
                if let Err(error) = request {
                    tracing::error!(%error, "write an entry for a peer");
                }
                std::future::ready(fits)
            })
            .filter_map(|request| std::future::ready(request.ok()))
            .boxed();
        let responses = match self.context.transport.append(self.to, requests).await {
            Ok(responses) => responses,
            Err(e) => {
                // openraft waits between two tries before it gives the first request, which nobody has asked for here: a
                // peer that refuses connections would be dialled hundreds of times a second.
                runtime::sleep(self.context.timers.heartbeat / 2).await;
                return Err(self.rpc_error(e, RPCTypes::AppendEntries));
            }
        };
        let stall = STALL_MAX.max(self.context.timers.election * 3);
        let state = Some((responses, under_way, tie));
        let answers = stream::unfold(state, move |state| async move {
            let (mut responses, under_way, tie) = state?;
            let next = loop {
                match runtime::timeout(stall, responses.next()).await {
                    // This call is complete, and openraft would charge the error to the next one and ignore its
                    // responses. If every call ended like this, the follower would never get further.
                    Ok(Some(Err(_))) if tie.has_ended() && under_way.lock().is_empty() => return None,
                    Ok(Some(next)) => break next,
                    Ok(None) if under_way.lock().is_empty() => return None,
                    // openraft would take an end for a success.
                    Ok(None) => break Err(TransportError::Unreachable(UNANSWERED.to_owned())),
                    Err(_) if under_way.lock().front().is_some_and(|sent| sent.elapsed() >= stall) => {
                        break Err(TransportError::TimedOut);
                    }
                    Err(_) => {}
                }
            };
            let sent = under_way.lock().pop_front();
            if let (Some(sent), Ok(_)) = (sent, &next) {
                self.counters.note_round_trip(sent.elapsed());
            }
            let answer = next.and_then(wire::appended_from);
            let go_on = matches!(answer, Ok(Ok(_))).then_some((responses, under_way, tie));
            Some((answer.map_err(|e| self.rpc_error(e, RPCTypes::AppendEntries)), go_on))
        });
        Ok(answers.boxed())
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        Ok(match self.beat(rpc).await? {
            Ok(_) => AppendEntriesResponse::Success,
            Err(StreamAppendError::Conflict(_)) => AppendEntriesResponse::Conflict,
            Err(StreamAppendError::HigherVote(v)) => AppendEntriesResponse::HigherVote(v),
        })
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let this: &'s Client = self;
        if !this.beats {
            return Box::pin(async move { this.replicate(input.boxed()).await });
        }
        let answers = stream::unfold(input, move |mut input| async move {
            let request = input.next().await?;
            Some((this.beat(request).await, input))
        });
        Box::pin(async move { Ok(answers.boxed()) })
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let request = wire::vote_to(&rpc, self.context.head(self.to));
        let call = self.context.transport.vote(self.to, request);
        let response = self.within_election_timeout(call).await;
        response
            .and_then(wire::voted_from)
            .map_err(|e| self.rpc_error(e, RPCTypes::Vote))
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        if !self.context.published.silence.may_campaign() {
            let withheld =
                TransportError::Refused("this member was paused, and listens for its leader first".to_owned());
            return Err(RPCError::Network(NetworkError::new(&withheld)));
        }
        let request = wire::vote_to(&rpc, self.context.head(self.to));
        let call = self.context.transport.pre_vote(self.to, request);
        let response = self.within_election_timeout(call).await;
        response
            .and_then(wire::voted_from)
            .map_err(|e| self.rpc_error(e, RPCTypes::Vote))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sending = snapshot::send(&self.context, self.to, &vote, snapshot);
        futures::pin_mut!(cancel);
        let result = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            result = sending => result,
        };
        match result {
            Ok(vote) => {
                self.context.counters.snapshots_sent.fetch_add(1, Ordering::Relaxed);
                Ok(SnapshotResponse::new(vote))
            }
            Err(e) => {
                self.context.note_failure(self.to, &e);
                tracing::warn!(peer = %format!("{:x}", self.to), error = %e, "send a snapshot");
                Err(StreamingError::Unreachable(Unreachable::new(&e)))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let request = wire::transfer_to(&req, self.context.head(self.to));
        let response = self.context.transport.transfer_leader(self.to, request).await;
        let response = response.map_err(|e| self.rpc_error(e, RPCTypes::TransferLeader))?;
        if response.refused.is_empty() {
            return Ok(Ok(()));
        }
        let refused = TransportError::Refused(response.refused);
        Err(RPCError::Unreachable(Unreachable::new(&refused)))
    }

    /// From half a heartbeat on, doubling up to half an election: a peer that comes back is found before its followers
    /// lose patience.
    fn backoff(&self) -> Option<Backoff> {
        let pauses = keelson_stdx::Backoff::new(self.context.timers.heartbeat / 2, self.context.timers.election / 2);
        Some(Backoff::new((0..u32::MAX).map(move |earlier| pauses.delay(earlier))))
    }
}
