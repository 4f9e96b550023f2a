//! The writes that a connection has submitted in one turn wait for the log together, in one task.
//!
//! A thousand tasks with a request's whole future each do not fit the processor's cache. Here a waiting write is a small
//! element of one vector. Each write is still answered, cancelled and timed on its own.

use super::Call;
use super::answer::Answer;
use super::message::framed;
use crate::core::Core;
use crate::grpc::deadline;
use crate::log::Proposal;
use crate::status;
use crate::writes::ProposalResult;
use bytes::Bytes;
use futures::FutureExt;
use keelson_mvcc::Reply;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Instant;
use tokio::time::Sleep;
use tonic::Status;

/// A call whose command has been submitted to the log.
pub struct PendingWrite {
    pub(super) call: Call,
    /// The encoded request, which is logged if the call is slow.
    pub(super) request: Bytes,
    pub(super) proposal: Proposal,
    pub(super) deadline: Option<Instant>,
}

/// The reason why a write waits no longer.
enum Outcome {
    Decided(ProposalResult),
    Cancelled,
    DeadlineExceeded,
}

impl PendingWrite {
    fn poll_outcome(&mut self, context: &mut Context<'_>, expired_deadline: Option<Instant>) -> Poll<Outcome> {
        if let Poll::Ready(result) = self.proposal.poll_unpin(context) {
            Poll::Ready(Outcome::Decided(result))
        } else if self.call.respond.poll_reset(context).is_ready() {
            Poll::Ready(Outcome::Cancelled)
        } else if self.deadline.is_some() && self.deadline <= expired_deadline {
            Poll::Ready(Outcome::DeadlineExceeded)
        } else {
            Poll::Pending
        }
    }

    fn respond(self, outcome: Outcome, context: &mut Context<'_>) {
        let PendingWrite { mut call, request, .. } = self;
        let mut responding = Box::pin(async move {
            let answer = match outcome {
                Outcome::Decided(result) => encode_reply(&call.direct.core, result).await,
                Outcome::DeadlineExceeded => Err(deadline::exceeded()),
                // Dropping the call counts it.
                Outcome::Cancelled => return,
            };
            call.finish(request, answer).await;
        });
        // Only a large response has to wait, and it must not hold up the others.
        if responding.as_mut().poll(context).is_pending() {
            tokio::spawn(responding);
        }
    }
}

async fn encode_reply(core: &Core, result: ProposalResult) -> Result<Answer, Status> {
    let message = match core.reply_of(result)? {
        Reply::Put(response) => framed(response).await,
        Reply::DeleteRange(response) => framed(response).await,
        Reply::Txn(response) => framed(response).await,
        _ => Err(status::unexpected_reply()),
    };
    message.map(Answer::Whole)
}

/// The state of [`finish_writes`].
struct WaitingWrites {
    /// A write leaves `None` behind, so that the others need not move.
    writes: Vec<Option<PendingWrite>>,
    /// The timer of the earliest deadline.
    timer: Option<Pin<Box<Sleep>>>,
}

impl WaitingWrites {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut expired_deadline = None;
        loop {
            for slot in &mut self.writes {
                if let Some(write) = slot
                    && let Poll::Ready(outcome) = write.poll_outcome(context, expired_deadline)
                    && let Some(write) = slot.take()
                {
                    write.respond(outcome, context);
                }
            }
            if self.writes.iter().all(Option::is_none) {
                return Poll::Ready(());
            }
            let deadlines = self.writes.iter().flatten().filter_map(|write| write.deadline);
            let Some(earliest_deadline) = deadlines.min() else {
                return Poll::Pending;
            };
            self.timer.take_if(|timer| timer.deadline() != earliest_deadline.into());
            let timer = self
                .timer
                .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(earliest_deadline.into())));
            ready!(timer.as_mut().poll(context));
            expired_deadline = Some(earliest_deadline);
        }
    }
}

/// Responds to each write as soon as it is applied, refused or late, and ends with the last one.
pub async fn finish_writes(writes: Vec<PendingWrite>) {
    let mut waiting = WaitingWrites {
        writes: writes.into_iter().map(Some).collect(),
        timer: None,
    };
    poll_fn(|context| waiting.poll(context)).await;
}
