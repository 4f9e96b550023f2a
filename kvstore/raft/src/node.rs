//! One member: what the server of the datastore talks to.
use crate::{
    Error, InspectedLog, Member, Members, NoTransport, Options, PeerHandler, PeerProgress, Proposal, Start, Stats,
    Transport,
    inner::{Inner, LeaderState},
    machine::{AnyMachine, Erased},
};
use bytes::Bytes;
use keelson_mvcc::StateMachine;
use std::{
    collections::BTreeMap,
    future::Future,
    ops::ControlFlow,
    sync::{Arc, atomic::Ordering},
};
use tokio::sync::watch;

/// A cheap handle; clones share the node. When the last one goes without [`Node::shutdown`], the log still writes what
/// is queued; the machine is not flushed, so the next start replays.
pub struct Node<M: StateMachine> {
    machine: Arc<M>,
    inner: Arc<Inner>,
}

impl<M: StateMachine> Clone for Node<M> {
    fn clone(&self) -> Self {
        Node {
            machine: self.machine.clone(),
            inner: self.inner.clone(),
        }
    }
}

impl<M: StateMachine> Node<M> {
    /// A group of this member alone, which nobody joins.
    pub async fn start_alone(options: Options, machine: Arc<M>) -> Result<Node<M>, Error> {
        let start = Start::alone(&options);
        Self::start(options, start, machine, Arc::new(NoTransport)).await
    }

    /// Opens the log and recovers. A group of one is waited for until this member leads it and has replayed its log;
    /// others may still be electing when it returns. Tasks run on the runtime it is called on.
    pub async fn start(
        options: Options,
        start: Start,
        machine: Arc<M>,
        transport: Arc<dyn Transport>,
    ) -> Result<Node<M>, Error> {
        let erased: Arc<dyn AnyMachine> = Arc::new(Erased(machine.clone()));
        let inner = Inner::start(options, None, start, erased, transport).await?;
        Ok(Node { machine, inner })
    }

    /// Starts as [`Node::start`] does, on a log that the caller has already read with the same options.
    pub async fn start_inspected(
        options: Options,
        log: InspectedLog,
        start: Start,
        machine: Arc<M>,
        transport: Arc<dyn Transport>,
    ) -> Result<Node<M>, Error> {
        let erased: Arc<dyn AnyMachine> = Arc::new(Erased(machine.clone()));
        let inner = Inner::start(options, Some(log), start, erased, transport).await?;
        Ok(Node { machine, inner })
    }

    /// Returns whether the log has lost its end, and the member has not got it back from its group yet.
    pub fn is_recovering(&self) -> bool {
        self.inner.recovery.is_recovering()
    }

    /// Verifies the log's files, as [`keelson_wal::Wal::scrub`] describes. It blocks.
    pub fn scrub_log(&self, pace: &mut dyn FnMut(usize) -> ControlFlow<()>) -> std::io::Result<()> {
        let result = self.inner.wal.scrub(pace);
        self.inner.context.published.log_damaged.notify_one();
        result.map_err(std::io::Error::other)
    }

    /// Describes the damage that is known in the log, until it is repaired.
    pub fn log_damage(&self) -> Option<String> {
        self.inner.wal.damage()
    }

    /// Says why the damaged state has not been repaired, once an attempt has failed. The text may quote a key.
    pub fn repair_obstacle(&self) -> Option<String> {
        self.inner.repairs.obstacle()
    }

    /// Returns the number of repairs that were completed since the start.
    pub fn completed_repairs(&self) -> u64 {
        self.inner.repairs.completed.load(Ordering::Relaxed) + u64::from(self.inner.recovery.has_recovered())
    }

    pub fn machine(&self) -> &Arc<M> {
        &self.machine
    }

    /// Logs the command, waits until it is durable and applied here, and returns its index and the machine's answer. A
    /// follower sends it to the leader. Dropping the future does not take the command back, and after
    /// [`Error::TimedOut`], [`Error::LeaderLost`] and [`Error::LeaderChanged`] it may still be applied; never twice.
    pub fn propose(&self, command: Bytes) -> Proposal<M::Response> {
        Proposal::begin(self.inner.clone(), command)
    }

    /// A barrier: when it returns Ok, the local state machine has applied everything that was acknowledged anywhere in
    /// the group before the call. Returns the applied index at least reached. Nearly free in a group of one.
    pub async fn read_index(&self) -> Result<u64, Error> {
        self.inner.demand.reads.fetch_add(1, Ordering::Relaxed);
        match self.inner.local_index() {
            Some(index) => Ok(index),
            None => self.inner.read_index().await,
        }
    }

    /// The index that [`Node::read_index`] waits for, without that wait.
    pub async fn confirm(&self) -> Result<u64, Error> {
        self.inner.demand.reads.fetch_add(1, Ordering::Relaxed);
        match self.inner.local_index() {
            Some(index) => Ok(index),
            None => self.inner.confirm().await,
        }
    }

    /// Whether this member leads and is the only voter.
    pub fn decides_alone(&self) -> bool {
        self.inner.local_index().is_some()
    }

    /// On the leader: visits the commands up to a committed index that are not applied here. It may read files.
    pub fn unapplied(&self, upto: u64, visit: &mut dyn FnMut(Bytes)) -> std::io::Result<()> {
        self.inner.unapplied(upto, visit)
    }

    /// The members, as far as this one has applied.
    pub fn members(&self) -> Arc<Members> {
        self.inner.progress.members.borrow().clone()
    }
    /// Returns when this member has applied `index`. Whether it ever will is the caller's to bound.
    pub async fn wait_applied(&self, index: u64) {
        self.inner.progress.wait_applied(index).await;
    }
    /// The same, whenever it changes.
    pub fn watch_members(&self) -> watch::Receiver<Arc<Members>> {
        self.inner.progress.members.subscribe()
    }
    /// This member neither votes nor was added to vote.
    pub fn is_learner(&self) -> bool {
        let members = self.inner.progress.members.borrow();
        members
            .members
            .get(&self.inner.options.node_id)
            .is_some_and(crate::MemberView::is_learner)
    }

    /// Adds a learner, or a voter: see [`Member::wants_vote`], which is set here. On the leader.
    pub async fn add_member(&self, id: u64, member: Member, as_learner: bool) -> Result<(), Error> {
        self.inner.add_member(id, member, as_learner).await
    }
    /// On the leader, which hands over when it is the one.
    pub async fn remove_member(&self, id: u64) -> Result<(), Error> {
        self.inner.remove_member(id).await
    }
    /// Replaces name and URLs. On the leader.
    pub async fn update_member(&self, id: u64, member: Member) -> Result<(), Error> {
        self.inner.update_member(id, member).await
    }
    /// Gives a learner its vote. On the leader; whether it has caught up is the caller's to judge ([`Node::progress`]).
    pub async fn promote_member(&self, id: u64) -> Result<(), Error> {
        self.inner.promote_member(id).await
    }
    /// Makes exactly these members voters and all others learners, in one joint change. On the leader, which must be
    /// among them.
    pub async fn set_voters(&self, voters: &[u64]) -> Result<(), Error> {
        self.inner.set_voters(voters).await
    }
    /// Hands leadership over, and returns when `to` leads or an election timeout has passed. On the leader.
    pub async fn transfer_leader(&self, to: u64) -> Result<(), Error> {
        self.inner.transfer_leader(to).await
    }
    /// How far every member is, this one included. On the leader.
    pub fn progress(&self) -> Result<BTreeMap<u64, PeerProgress>, Error> {
        self.inner.changes.progress()
    }
    /// The receiving half, for whoever listens on the peer port.
    pub fn peer_handler(&self) -> PeerHandler {
        PeerHandler::new(&self.inner)
    }
    /// Counts since the start, for metrics.
    pub fn stats(&self) -> Stats {
        let pending = self.inner.demand.proposals.load(Ordering::Relaxed);
        self.inner.context.counters.read(pending)
    }

    pub fn node_id(&self) -> u64 {
        self.inner.options.node_id
    }
    pub fn cluster_id(&self) -> u64 {
        self.inner.options.cluster_id
    }
    pub fn leader(&self) -> Option<u64> {
        self.inner.context.published.leader.borrow().leader
    }
    pub fn term(&self) -> u64 {
        self.inner.context.published.leader.borrow().term
    }
    pub fn is_leader(&self) -> bool {
        self.inner.context.published.leader.borrow().is_leader
    }
    pub fn applied_index(&self) -> u64 {
        self.inner.progress.applied()
    }
    /// At least the applied index: openraft tells of commits a moment later than the machine applies them.
    pub fn committed_index(&self) -> u64 {
        self.inner.committed_index()
    }
    /// Voters, this member among them.
    pub fn voters(&self) -> Vec<u64> {
        self.inner.voters()
    }
    /// Size and work of the log, for metrics.
    pub fn log_stats(&self) -> keelson_wal::Stats {
        self.inner.wal.stats()
    }
    /// Returns the newest entry of the log, which may not be durable yet.
    pub fn last_log_entry(&self) -> Option<keelson_wal::EntryId> {
        self.inner.wal.state().last
    }
    /// The oldest index still in the log, if any entry is.
    pub fn first_log_index(&self) -> Option<u64> {
        self.inner.wal.state().first
    }

    /// Takes the way of a group of several: reads ask the core.
    #[cfg(test)]
    pub(crate) fn forget_that_reads_are_local(&self) {
        self.inner
            .context
            .published
            .reads_are_local
            .store(false, Ordering::Release);
    }

    /// Changes of leadership; the current value is there at once.
    pub fn watch_leader(&self) -> watch::Receiver<LeaderState> {
        self.inner.context.published.leader.subscribe()
    }

    /// Resolves when storage failed; the process should then exit. Never resolves on a clean shutdown.
    pub fn failed(&self) -> impl Future<Output = Error> + Send + 'static {
        let mut failed = self.inner.context.published.failed.subscribe();
        async move {
            let found = match failed.wait_for(|e| e.is_some()).await {
                Ok(e) => e.clone(),
                Err(_) => None,
            };
            match found {
                Some(e) => e,
                None => std::future::pending().await,
            }
        }
    }

    /// Makes everything applied durable and lets the log go below it: a flush, off the apply path.
    pub async fn flush(&self) -> Result<(), Error> {
        self.inner.flush().await
    }

    /// As leader of several hands over first. Flushes the state machine, closes the log. Later calls return
    /// [`Error::Shutdown`].
    pub async fn shutdown(&self) -> Result<(), Error> {
        self.inner.shutdown().await
    }
}
