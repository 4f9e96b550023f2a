//! What a member does, whatever machine it is of: openraft and all that waits for it.
//!
//! The futures are boxed here: what an async function does is compiled with the crate that awaits it, and what a generic
//! one does with the crate that names its types. openraft is to be compiled once.
use crate::{
    Error, InspectedLog, Member, Options, Start, Transport,
    applier::machine_entry_of,
    barrier::Barrier,
    changes::{Caretaker, Changes},
    context::Context,
    forward::Forwarder,
    log_store::READ_BYTES_MAX,
    machine::{AnyMachine, MachineAdapter, Parts, Progress},
    marker::Marker,
    purge,
    recovery::Recovery,
    repair::Repairs,
    runtime::{self, Instant},
    scribe::Demand,
    snapshot, start,
    state_writer::{self, StateWriter},
    types::{Types, entry_from_wal, entry_id},
    waiters::Waiters,
    watcher::{Published, Watcher, from_fatal, stopped, watch_members},
};
use bytes::Bytes;
use futures::future::BoxFuture;
use keelson_wal::Wal;
use openraft::{Raft, async_runtime::watch::WatchReceiver, type_config::alias::WatchReceiverOf};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use tokio::sync::watch;

/// Longest command, in bytes. Far above what the server admits (1.5 MiB by default).
pub const COMMAND_BYTES_MAX: usize = 16 << 20;
/// Entries that may be committed and not yet applied before proposals are refused, as in etcd
/// (server/etcdserver/v3_server.go, maxGapBetweenApplyAndCommitIndex).
pub const APPLY_GAP_MAX: u64 = 5000;
/// Proposals, and bytes of them, that may be under way at once.
pub const PENDING_PROPOSALS_MAX: usize = 16_384;
pub const PENDING_BYTES_MAX: usize = 64 << 20;

pub(crate) type RaftHandle = Raft<Types, MachineAdapter>;

/// Who leads, as this member sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderState {
    pub term: u64,
    pub leader: Option<u64>,
    /// This member leads, and has applied everything that was acknowledged before its term.
    pub is_leader: bool,
}

pub(crate) struct Inner {
    pub(crate) options: Options,
    pub(crate) raft: Arc<RaftHandle>,
    pub(crate) wal: Wal,
    machine: Arc<dyn AnyMachine>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) context: Arc<Context>,
    pub(crate) barrier: Arc<Barrier>,
    pub(crate) changes: Arc<Changes>,
    pub(crate) recovery: Arc<Recovery>,
    pub(crate) repairs: Arc<Repairs>,
    pub(crate) forwarder: Arc<Forwarder>,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) snapshots: Arc<snapshot::Receiver>,
    data: WatchReceiverOf<Types, openraft::metrics::RaftDataMetrics<Types>>,
    pub(crate) demand: Arc<Demand>,
    stop: StopSignal,
    closed: AtomicBool,
}

impl Inner {
    pub(crate) fn is_open(&self) -> bool {
        !self.closed.load(Ordering::Acquire) && self.context.published.failed.borrow().is_none()
    }

    pub(crate) fn committed_index(&self) -> u64 {
        let told = self
            .data
            .borrow_watched()
            .cluster_committed
            .as_ref()
            .map_or(0, |c| entry_id(c).index);
        told.max(self.progress.applied())
    }

    /// [`crate::Node::voters`].
    pub(crate) fn voters(&self) -> Vec<u64> {
        self.raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .voter_ids()
            .collect()
    }

    /// More is committed than the machine keeps up with.
    pub(crate) fn is_behind(&self) -> bool {
        self.committed_index().saturating_sub(self.progress.applied()) > APPLY_GAP_MAX
    }
}

impl Inner {
    fn spawn_tasks(&self) {
        let (raft, context, progress) = (
            RaftHandle::clone(&self.raft),
            self.context.clone(),
            self.progress.clone(),
        );
        let stop = || self.stop.sender.subscribe();
        let watcher = Watcher {
            raft: raft.clone(),
            context: context.clone(),
            progress: progress.clone(),
        };
        runtime::spawn(watcher.run(stop()));
        runtime::spawn(watch_members(context.clone(), &progress, stop()));
        runtime::spawn(
            self.recovery
                .clone()
                .run(raft.clone(), self.options.dir.clone(), stop()),
        );
        self.stop.spawn(crate::silence::measure(raft.clone(), context.clone()));
        self.stop.spawn(self.repairs.clone().keep_log_whole(raft.clone()));
        self.stop
            .spawn(crate::stall::hand_over_when_stalled(raft.clone(), self.repairs.clone()));
        self.stop
            .spawn(purge::flush_when_wanted(raft.clone(), progress.clone()));
        self.stop.spawn(purge::purge_after_flushes(
            raft,
            progress,
            self.wal.clone(),
            self.options.clone(),
        ));
        runtime::spawn(Caretaker(self.changes.clone()).run(stop()));
        runtime::spawn(self.forwarder.clone().run(stop()));
        let (waiters, mut failed, mut stop) = (self.waiters.clone(), self.context.published.failed.subscribe(), stop());
        runtime::spawn(async move {
            let error = tokio::select! {
                biased;
                why = failed.wait_for(|e| e.is_some()) => why.ok().and_then(|e| e.clone()),
                () = stopped(&mut stop) => None,
            };
            waiters.fail_all(&error.unwrap_or(Error::Shutdown));
        });
    }
}

/// The signal that ends a node's tasks. Dropping it sends it, also when a start is cancelled.
struct StopSignal {
    sender: watch::Sender<bool>,
    published: Arc<Published>,
}

impl StopSignal {
    fn send(&self) {
        self.published.is_stopping.store(true, Ordering::Release);
        self.sender.send_replace(true);
    }

    /// Runs a task until the signal is sent.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut stop = self.sender.subscribe();
        runtime::spawn(async move {
            tokio::select! {
                biased;
                () = stopped(&mut stop) => {}
                () = task => {}
            }
        });
    }
}

impl Drop for StopSignal {
    fn drop(&mut self) {
        self.send();
    }
}

impl Inner {
    /// [`crate::Node::start`].
    pub(crate) fn start(
        options: Options,
        log: Option<InspectedLog>,
        start: Start,
        machine: Arc<dyn AnyMachine>,
        transport: Arc<dyn Transport>,
    ) -> BoxFuture<'static, Result<Arc<Inner>, Error>> {
        Box::pin(Self::open(options, log, start, machine, transport))
    }

    async fn open(
        options: Options,
        log: Option<InspectedLog>,
        start: Start,
        machine: Arc<dyn AnyMachine>,
        transport: Arc<dyn Transport>,
    ) -> Result<Arc<Inner>, Error> {
        let progress = Arc::new(Progress::default());
        let log = match log {
            Some(log) => log,
            None => start::inspect_log(options.clone(), machine.applied_state()).await?,
        };
        let published = Published::new();
        let stop = StopSignal {
            sender: watch::Sender::new(false),
            published: published.clone(),
        };
        let context = Context::new(&options, transport, published.clone());
        let (repairs, findings) = Repairs::open(
            log,
            &options,
            &start,
            context.clone(),
            machine.clone(),
            progress.clone(),
        )
        .await?;
        // The start itself may apply an entry that needs a damaged record.
        stop.spawn(repairs.clone().keep_records_whole());
        let lost_end = repairs.before_raft_starts(findings).await?;
        let is_recovering = lost_end.is_some();
        let wal = repairs.wal.clone();
        let applied = machine.applied_state();
        let start = match start {
            // A member that began alone has not kept its first entry anywhere else.
            Start::Form(founders) if is_recovering && founders.len() == 1 => Start::Join,
            start => start,
        };
        let marker = Arc::new(Marker::of(&options.dir));
        let formed = start::seed(&wal, &options, start, &applied).await?;
        start::raise_term(&wal, &options, &applied).await?;

        let waiters = Arc::new(Waiters::new(options.node_id));
        let state_writer = machine
            .store()
            .map(|store| StateWriter::new(store, wal.clone(), published.clone(), options.applies_apart));
        if let Some(state_writer) = &state_writer {
            stop.spawn(state_writer.clone().run());
        }
        let parts = Parts {
            node_id: options.node_id,
            wal: wal.clone(),
            machine: machine.clone(),
            progress: progress.clone(),
            waiters: waiters.clone(),
            marker,
            flush_log_bytes: options.flush_log_bytes,
            flush_entries: options.flush_entries,
            published: published.clone(),
            applies_apart: options.applies_apart,
            state_writer,
        };
        let demand = Arc::<Demand>::default();
        let raft = start::build(&options, &wal, context.clone(), parts, demand.clone(), is_recovering)
            .await
            .map_err(|error| published.failed.borrow().clone().unwrap_or(error))?;

        let inner = Arc::new(Inner {
            barrier: Barrier::new(context.clone(), raft.clone(), wal.clone()),
            changes: Changes::new(raft.clone(), context.clone()),
            recovery: Recovery::new(lost_end, wal.clone(), context.clone()),
            forwarder: Forwarder::new(context.clone(), waiters.clone()),
            snapshots: snapshot::Receiver::new(context.clone(), machine.clone(), raft.clone()),
            data: raft.data_metrics(),
            repairs,
            demand,
            closed: AtomicBool::new(false),
            machine,
            options,
            raft: Arc::new(raft),
            wal,
            progress,
            context,
            waiters,
            stop,
        });
        inner.spawn_tasks();
        if !is_recovering && let Err(e) = start::lead(&inner.raft, &inner.options, formed, &published).await {
            // Whatever could not be started lets go of its folder before the caller hears of it.
            drop(inner.close_core().await);
            return Err(e);
        }
        Ok(inner)
    }

    pub(crate) fn check_open(&self) -> Result<(), Error> {
        if let Some(e) = self.context.published.failed.borrow().as_ref() {
            return Err(e.clone());
        }
        if self.closed.load(Ordering::Acquire) {
            return Err(Error::Shutdown);
        }
        Ok(())
    }

    /// Until the leader is another, or for a heartbeat: it may be the same, and ready now.
    pub(crate) async fn wait_for_news(&self, seen: LeaderState) {
        let mut leader = self.context.published.leader.subscribe();
        let changed = leader.wait_for(|s| *s != seen);
        // Either is a reason to look again.
        drop(runtime::timeout(self.context.timers.heartbeat, changed).await);
    }

    /// The index to read at, where this member need not ask for it: the only voter answers a write after it has applied
    /// it, so what it holds is what was acknowledged.
    pub(crate) fn local_index(&self) -> Option<u64> {
        let local = self.context.published.reads_are_local.load(Ordering::Acquire);
        local.then(|| self.progress.applied())
    }

    /// [`crate::Node::read_index`], of a member that has to ask.
    pub(crate) fn read_index(&self) -> BoxFuture<'_, Result<u64, Error>> {
        Box::pin(self.read(true))
    }

    /// [`crate::Node::confirm`], of a member that has to ask.
    pub(crate) fn confirm(&self) -> BoxFuture<'_, Result<u64, Error>> {
        Box::pin(self.read(false))
    }

    /// [`crate::Node::unapplied`].
    pub(crate) fn unapplied(&self, upto: u64, visit: &mut dyn FnMut(Bytes)) -> std::io::Result<()> {
        let mut from = self.progress.applied() + 1;
        while from <= upto {
            let part = self
                .wal
                .read(from, upto + 1, READ_BYTES_MAX)
                .map_err(std::io::Error::other)?;
            from = part.last().map_or(upto, |last| last.id.index) + 1;
            for entry in part {
                visit(machine_entry_of(entry_from_wal(entry)?)?.command);
            }
        }
        Ok(())
    }

    async fn read(&self, waits_for_apply: bool) -> Result<u64, Error> {
        self.check_open()?;
        let deadline = Instant::now() + self.context.timers.request();
        let seen = *self.context.published.leader.borrow();
        // The barrier limits its own time, so most reads need no timer.
        let outcome = self.barrier.index().await;
        let applied = self.progress.applied();
        match outcome {
            Ok(index) if index <= applied || !waits_for_apply => Ok(index.max(applied)),
            _ => Box::pin(self.finish_read(outcome, seen, deadline, waits_for_apply)).await,
        }
    }

    /// Continues a read whose first round has failed, or has named an index that is not applied yet.
    async fn finish_read(
        &self,
        first_outcome: Result<u64, Error>,
        mut seen: LeaderState,
        deadline: Instant,
        waits_for_apply: bool,
    ) -> Result<u64, Error> {
        let published = &self.context.published;
        let mut failed = published.failed.subscribe();
        let mut first_outcome = Some(first_outcome);
        loop {
            let attempt = async {
                let index = match first_outcome.take() {
                    Some(outcome) => outcome?,
                    None => self.barrier.index().await?,
                };
                if !waits_for_apply {
                    return Ok(index);
                }
                tokio::select! {
                    biased;
                    () = self.progress.wait_applied(index) => Ok(index),
                    _ = failed.wait_for(|f| f.is_some()) => Err(Error::Shutdown),
                }
            };
            match runtime::timeout_at(deadline, attempt).await {
                Ok(Ok(index)) => return Ok(index.max(self.progress.applied())),
                // Nothing was done: asking again is harmless.
                Ok(Err(Error::NotLeader { .. } | Error::Unavailable | Error::LeaderChanged)) => {}
                Ok(Err(e)) => {
                    self.check_open()?;
                    return Err(e);
                }
                Err(_) => return Err(Error::TimedOut),
            }
            self.check_open()?;
            if runtime::timeout_at(deadline, self.wait_for_news(seen)).await.is_err() {
                return Err(Error::TimedOut);
            }
            seen = *published.leader.borrow();
        }
    }

    /// [`crate::Node::add_member`].
    pub(crate) fn add_member(&self, id: u64, member: Member, as_learner: bool) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.check_open()?;
            self.changes.add(id, member, as_learner).await
        })
    }
    /// [`crate::Node::remove_member`].
    pub(crate) fn remove_member(&self, id: u64) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.check_open()?;
            self.changes.remove(id).await
        })
    }
    /// [`crate::Node::update_member`].
    pub(crate) fn update_member(&self, id: u64, member: Member) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.check_open()?;
            self.changes.update(id, member).await
        })
    }
    /// [`crate::Node::promote_member`].
    pub(crate) fn promote_member(&self, id: u64) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.check_open()?;
            self.changes.promote(id).await
        })
    }
    /// [`crate::Node::set_voters`].
    pub(crate) fn set_voters(&self, voters: &[u64]) -> BoxFuture<'_, Result<(), Error>> {
        let voters = voters.iter().copied().collect();
        Box::pin(async move {
            self.check_open()?;
            self.changes.set_voters(voters).await
        })
    }
    /// [`crate::Node::transfer_leader`].
    pub(crate) fn transfer_leader(&self, to: u64) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.check_open()?;
            self.changes.transfer(to).await
        })
    }
    /// [`crate::Node::flush`].
    pub(crate) fn flush(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.check_open()?;
            self.raft.trigger().snapshot().await.map_err(|f| from_fatal(&f))
        })
    }
    /// [`crate::Node::shutdown`].
    pub(crate) fn shutdown(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(self.end())
    }

    async fn end(&self) -> Result<(), Error> {
        self.check_open()?;
        self.changes.hand_over().await;
        if self.closed.swap(true, Ordering::AcqRel) {
            return Err(Error::Shutdown);
        }
        self.close_core().await?;
        let machine = self.machine.clone();
        let wal = self.wal.clone();
        let flushing = runtime::spawn_blocking(move || {
            if let Some(store) = machine.store() {
                state_writer::write_after_close(&store, &wal)?;
            }
            machine.flush()
        });
        match flushing.await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(e)) => Err(Error::Fatal(e.to_string())),
            Err(e) => Err(Error::Fatal(format!("flush at the end: {e}"))),
        }
    }

    async fn close_core(&self) -> Result<(), Error> {
        self.closed.store(true, Ordering::Release);
        self.context.published.reads_are_local.store(false, Ordering::Release);
        self.stop.send();
        let ended = self
            .raft
            .shutdown()
            .await
            .map_err(|e| Error::Fatal(format!("end the raft core: {e}")));
        let wal = self.wal.clone();
        let closed = runtime::spawn_blocking(move || wal.close()).await;
        ended?;
        closed.map_err(|e| Error::Fatal(format!("close the log: {e}")))
    }
}
