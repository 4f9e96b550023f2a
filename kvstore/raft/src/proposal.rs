//! A proposal is a command on its way through the log, as the future that its caller waits for.
//!
//! A thousand waiting proposals do not fit the processor's cache, so each block of memory that one holds costs a miss.
//! That is why the only voter, which needs no timer and no second attempt, waits without a boxed future.

use crate::inner::Inner;
use crate::runtime::{self, Instant};
use crate::types::Reply;
use crate::waiters::Answer;
use crate::{COMMAND_BYTES_MAX, Error, PENDING_BYTES_MAX, PENDING_PROPOSALS_MAX, proposer};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use tokio::sync::oneshot;

/// The future of [`crate::Node::propose`]. It yields the command's index in the log, and the state machine's response.
#[must_use = "a member of a group sends the command only when this is polled"]
pub struct Proposal<Response> {
    state: State,
    response_type: PhantomData<fn() -> Response>,
}

enum State {
    /// The only voter has handed the command to Raft.
    Alone {
        answer: oneshot::Receiver<Answer>,
        permit: Permit,
    },
    Boxed(BoxFuture<'static, Answer>),
}

impl<Response: Send + Sync + 'static> Proposal<Response> {
    pub(crate) fn begin(inner: Arc<Inner>, command: Bytes) -> Self {
        Self::from_state(State::begin(inner, command))
    }

    /// Returns a proposal whose result is known already, for a stand-in of the log.
    pub fn finished(result: Result<(u64, Response), Error>) -> Self {
        let answer = result.map(|(index, response)| (index, Reply::new(response, true)));
        Self::from_state(State::finished(answer))
    }

    fn from_state(state: State) -> Self {
        Proposal {
            state,
            response_type: PhantomData,
        }
    }
}

impl<Response: Send + 'static> Future for Proposal<Response> {
    type Output = Result<(u64, Response), Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let (index, reply) = ready!(self.state.poll(context))?;
        Poll::Ready(match reply.into_answer() {
            Some(response) => Ok((index, response)),
            None => Err(Error::Fatal("the state machine's answer has another type".into())),
        })
    }
}

impl State {
    fn finished(answer: Answer) -> State {
        State::Boxed(Box::pin(std::future::ready(answer)))
    }

    fn begin(inner: Arc<Inner>, command: Bytes) -> State {
        // The permit counts this proposal before the limits are compared.
        let permit = Permit::new(inner, command.len());
        let inner = &permit.inner;
        if let Err(refusal) = permit.check_limits() {
            return State::finished(inner.count_if_failed(Err(refusal)));
        }
        if inner.context.published.reads_are_local.load(Ordering::Acquire) {
            let answer = proposer::propose(&inner.raft, command);
            return State::Alone { answer, permit };
        }
        State::Boxed(Box::pin(async move {
            let permit = permit;
            let answer = permit.inner.propose_in_group(command).await;
            permit.inner.count_if_failed(answer)
        }))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Answer> {
        match self {
            State::Boxed(future) => future.poll_unpin(context),
            State::Alone { answer, permit } => {
                if let Ok(answer) = ready!(answer.poll_unpin(context)) {
                    return Poll::Ready(permit.inner.count_if_failed(answer));
                }
                let inner = permit.inner.clone();
                *self = State::Boxed(Box::pin(async move {
                    let reason = inner.why_ended().await;
                    inner.count_if_failed(Err(reason))
                }));
                self.poll(context)
            }
        }
    }
}

/// A guard that counts one proposal against the limits, until it is answered or given up.
struct Permit {
    inner: Arc<Inner>,
    command_bytes: usize,
}

impl Permit {
    fn new(inner: Arc<Inner>, command_bytes: usize) -> Permit {
        inner.demand.proposals.fetch_add(1, Ordering::Relaxed);
        inner.demand.proposal_bytes.fetch_add(command_bytes, Ordering::Relaxed);
        Permit { inner, command_bytes }
    }

    fn check_limits(&self) -> Result<(), Error> {
        self.inner.check_open()?;
        if self.command_bytes > COMMAND_BYTES_MAX {
            return Err(Error::TooLarge {
                bytes: self.command_bytes,
                limit_bytes: COMMAND_BYTES_MAX,
            });
        }
        let demand = &self.inner.demand;
        if self.inner.is_behind()
            || demand.proposals.load(Ordering::Relaxed) > PENDING_PROPOSALS_MAX
            || demand.proposal_bytes.load(Ordering::Relaxed) > PENDING_BYTES_MAX
        {
            return Err(Error::TooManyPending);
        }
        Ok(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let demand = &self.inner.demand;
        demand.proposals.fetch_sub(1, Ordering::Relaxed);
        demand.proposal_bytes.fetch_sub(self.command_bytes, Ordering::Relaxed);
    }
}

impl Inner {
    fn count_if_failed(&self, answer: Answer) -> Answer {
        if answer.is_err() {
            self.context.counters.proposals_failed.fetch_add(1, Ordering::Relaxed);
        }
        answer
    }

    /// Proposes at whichever member leads, and tries again while the command has certainly not been logged.
    async fn propose_in_group(&self, command: Bytes) -> Answer {
        let published = &self.context.published;
        let deadline = Instant::now() + self.context.timers.request();
        let mut first_leader = None;
        loop {
            let seen = *published.leader.borrow();
            first_leader = first_leader.or(seen.leader);
            let attempt = async {
                match seen.leader {
                    _ if seen.is_leader => self.propose_as_leader(command.clone()).await,
                    Some(leader) if leader != self.options.node_id => self.forward_to_leader(&command).await,
                    // None, or one that has yet to apply its predecessors' entries.
                    leader => Err(Error::NotLeader { leader }),
                }
            };
            match runtime::timeout_at(deadline, attempt).await {
                // It was not logged, so another attempt cannot apply it twice.
                Ok(Err(Error::NotLeader { .. } | Error::Unavailable)) => {}
                Ok(answer) => return answer,
                Err(_) => {
                    let leader = published.leader.borrow().leader;
                    return Err(match leader {
                        Some(_) if leader == first_leader => Error::TimedOut,
                        _ => Error::LeaderLost,
                    });
                }
            }
            self.check_open()?;
            let wait = Box::pin(self.wait_for_news(seen));
            if runtime::timeout_at(deadline, wait).await.is_err() {
                return Err(match published.leader.borrow().leader {
                    None if first_leader.is_some() => Error::LeaderLost,
                    _ => Error::TimedOut,
                });
            }
        }
    }

    async fn propose_as_leader(&self, command: Bytes) -> Answer {
        match proposer::propose(&self.raft, command).await {
            Ok(answer) => answer,
            Err(_) => Err(Box::pin(self.why_ended()).await),
        }
    }

    /// Sends the command to the leader. This member's own apply answers it.
    async fn forward_to_leader(&self, command: &[u8]) -> Answer {
        let mut waiting = self.waiters.enter();
        self.forwarder.push(waiting.origin, command);
        (&mut waiting.answer).await.unwrap_or(Err(Error::Shutdown))
    }

    /// Returns why Raft has dropped a proposal. A core that fails does so a moment before the watcher publishes the reason.
    async fn why_ended(&self) -> Error {
        let mut failed = self.context.published.failed.subscribe();
        if self.is_open() {
            drop(runtime::timeout(self.context.timers.election, failed.wait_for(Option::is_some)).await);
        }
        self.check_open().err().unwrap_or(Error::Shutdown)
    }
}
