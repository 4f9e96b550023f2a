//! Where the answer to a long entry is freed.

use super::{Persisted, Recorder, command, options};
use crate::Node;
use keelson_mvcc::{AppliedState, LogEntry, StateMachine, state_machine::StorageError};
use std::sync::Arc;
use std::thread::{ThreadId, current};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

struct Answer(UnboundedSender<ThreadId>);

impl Drop for Answer {
    fn drop(&mut self) {
        self.0.send(current().id()).unwrap();
    }
}

/// Takes every entry for long, and tells which thread frees the answer to a command.
struct Slow(Arc<Recorder>, UnboundedSender<ThreadId>);

impl StateMachine for Slow {
    type Response = Option<Answer>;

    fn applied_state(&self) -> AppliedState {
        self.0.applied_state()
    }

    fn apply(&self, entries: &[LogEntry]) -> Result<Vec<Self::Response>, StorageError> {
        self.0.apply(entries)?;
        let answer = |entry: &LogEntry| (!entry.command.is_empty()).then(|| Answer(self.1.clone()));
        Ok(entries.iter().map(answer).collect())
    }

    fn apply_briefly(&self, _: &[LogEntry]) -> Result<Vec<Self::Response>, StorageError> {
        Ok(Vec::new())
    }

    fn durable_index(&self) -> Result<u64, StorageError> {
        self.0.durable_index()
    }

    fn flush(&self) -> Result<(), StorageError> {
        self.0.flush()
    }
}

#[tokio::test]
async fn a_long_answer_that_nobody_awaits_is_not_freed_on_rafts_thread() {
    let (dir, (sender, mut freed_on)) = (tempfile::tempdir().unwrap(), unbounded_channel());
    let machine = Arc::new(Slow(Recorder::open(&Persisted::default()), sender));
    let node = Node::start_alone(options(dir.path()), machine).await.unwrap();
    for is_given_up_before_apply in [true, false] {
        let mut proposal = Box::pin(node.propose(command(1)));
        assert!(futures::poll!(&mut proposal).is_pending());
        let proposal = (!is_given_up_before_apply).then_some(proposal);
        let awaited = node.propose(command(2)).await.unwrap();
        drop(proposal);
        assert_ne!(freed_on.recv().await.unwrap(), current().id());
        drop(awaited);
        assert_eq!(freed_on.recv().await.unwrap(), current().id());
    }
}
