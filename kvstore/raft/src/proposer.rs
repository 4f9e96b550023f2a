//! A leader's own proposals on their way to Raft, and their answers on the way back.
//!
//! What one thread proposes in one turn travels together, so another thread is woken once in each direction.

use crate::{
    Error,
    inner::RaftHandle,
    runtime,
    types::{Command, Types, entry_id},
    waiters::Answer,
    watcher::from_fatal,
};
use bytes::Bytes;
use futures::StreamExt;
use openraft::errors::ClientWriteError;
use parking_lot::Mutex;
use std::{
    cell::RefCell,
    sync::{Arc, Weak},
};
use tokio::sync::oneshot;

type Proposal = (Command, oneshot::Sender<Answer>);

struct Batch {
    raft: Arc<RaftHandle>,
    /// Where its task runs. One thread may drive several runtimes, one after the other.
    runtime: Option<tokio::runtime::Id>,
    /// `None` once it has left.
    proposals: Mutex<Option<Vec<Proposal>>>,
}

thread_local! {
    static OPEN: RefCell<Weak<Batch>> = const { RefCell::new(Weak::new()) };
}

/// The receiver fails when the node or the caller's runtime ends.
pub(crate) fn propose(raft: &Arc<RaftHandle>, command: Bytes) -> oneshot::Receiver<Answer> {
    let (sender, answer) = oneshot::channel();
    let (proposal, runtime) = (
        (Command::local(command), sender),
        tokio::runtime::Handle::try_current().ok().map(|handle| handle.id()),
    );
    if let Some(open) = OPEN.with_borrow(Weak::upgrade)
        && Arc::ptr_eq(&open.raft, raft)
        && open.runtime == runtime
        && let Some(proposals) = &mut *open.proposals.lock()
    {
        proposals.push(proposal);
        return answer;
    }
    let batch = Arc::new(Batch {
        raft: raft.clone(),
        runtime,
        proposals: Mutex::new(Some(vec![proposal])),
    });
    OPEN.set(Arc::downgrade(&batch));
    runtime::spawn(send(batch));
    answer
}

async fn send(batch: Arc<Batch>) {
    let (commands, mut senders): (Vec<_>, Vec<_>) = batch.proposals.lock().take().into_iter().flatten().unzip();
    if seeded!(AnswersOutOfOrder) {
        senders.reverse();
    }
    let written = batch.raft.client_write_many(commands).await;
    // The last handle ends the core, which a proposal that is never committed must not prevent.
    drop(batch);
    let mut results = match written {
        Ok(results) => results,
        Err(fatal) => {
            return senders
                .into_iter()
                .for_each(|sender| drop(sender.send(Err(from_fatal(&fatal)))));
        }
    };
    for sender in senders {
        let Some(Ok(result)) = results.next().await else { return };
        drop(
            sender.send(
                result
                    .map(|done| (entry_id(&done.log_id).index, done.response))
                    .map_err(refusal),
            ),
        );
    }
}

fn refusal(error: ClientWriteError<Types>) -> Error {
    match error {
        ClientWriteError::ForwardToLeader(to) => Error::NotLeader { leader: to.leader_id },
        ClientWriteError::LogEntryDiscarded(_) => Error::LeaderChanged,
        other => Error::Fatal(format!("the log refused a command: {other}")),
    }
}
