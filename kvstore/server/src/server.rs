//! Composes one member: store, log, hub, lessor, trimmer, client port.

use crate::ask::Messenger;
use crate::auth::Authenticator;
use crate::cluster::contacts::Contacts;
use crate::cluster::{self, Cluster};
use crate::core::Core;
use crate::grpc::leader::LeaderLost;
use crate::grpc::{self, Services};
use crate::identity::Identity;
use crate::kv::Kv;
use crate::lease::{self, Forwarder, Lessor};
use crate::listener::{Audience, Bound, ConnectionLimits};
use crate::log::Log;
use crate::membership::Membership;
use crate::metrics::{self, MeteredLog, Metrics};
use crate::options::SNAPSHOT_COUNT_DEFAULT;
use crate::quota::Quota;
use crate::slow::{SlowApplies, WatchedStore};
use crate::threads::Threads;
use crate::watch::Hub;
use crate::{
    AutoCompaction, Error, Options, Peers, Serves, Tuning, auto_compact, bootstrap, cache_filler, corrupt, damage,
    data_directory, http, listener, peer, trim,
};
use futures::FutureExt;
use futures::future::BoxFuture;
use keelson_mvcc::Store;
use keelson_raft::{Member, Node, Start, Timers, runtime};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tokio_util::task::TaskTracker;

/// How long calls under way may keep the store open after the log was closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a stopping leader waits for the next one.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a member waits for its cluster before it serves what needs no leader.
const READY_TIMEOUT: Duration = Duration::from_secs(5);
const CLOSE_LOOK: Duration = Duration::from_millis(2);

/// Why a member can go on no longer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Ended {
    /// It is no member of its cluster any more: its data is of no use, and it is not to be started again.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// The store has failed (damage, a failed fsync) and must be started anew.
    #[error("{0}")]
    Failed(String),
}

/// A running member. Dropping it stops nothing: call [`Server::shutdown`].
pub struct Server {
    pub(crate) core: Arc<Core>,
    client_addr: Option<SocketAddr>,
    stop: CancellationToken,
    tasks: TaskTracker,
    node: Weak<Node<WatchedStore>>,
    peers: Weak<peer::Members>,
}

fn start_error(what: &str, error: impl std::fmt::Display) -> Error {
    Error::Start(format!("{what}: {error}"))
}

fn make_private_dir(path: &Path) -> Result<(), Error> {
    keelson_raft::make_dir(path).map_err(|e| start_error(&format!("create {}", path.display()), e))
}

/// What a member is before it serves.
pub(crate) struct Parts {
    pub identity: Identity,
    pub store: Arc<Store>,
    pub lessor: Arc<Lessor>,
    pub log: Arc<dyn Log>,
    pub messenger: Arc<dyn Messenger>,
    pub metrics: Arc<Metrics>,
    pub compacted: Arc<Notify>,
    pub threads: Threads,
}

impl Server {
    /// Opens or creates the data folder, recovers, and serves. Returns when ready for requests, or, when the cluster has
    /// no leader for long, ready for those that need none.
    ///
    /// The future is boxed here, and not by the caller: the whole server is compiled with this crate, and not again with
    /// each program and test that starts one.
    #[inline(never)]
    pub fn start(options: Options) -> BoxFuture<'static, Result<Server, Error>> {
        Self::start_with_threads(options, 0)
    }

    /// As [`Server::start`], with so many threads that serve clients.
    ///
    /// With 1, everything brief runs on the caller's runtime. With more, Raft and apply have a thread each as well. 0 takes
    /// the number from `KEELSON_DATASTORE_THREADS`; without that it is one for each core. On two cores it is 1, and a
    /// second thread takes half of the connections while the caller's single-threaded runtime is overloaded.
    pub fn start_with_threads(options: Options, serving: usize) -> BoxFuture<'static, Result<Server, Error>> {
        let tuning = Tuning {
            serving_threads: serving,
            ..Tuning::default()
        };
        Self::start_with_tuning(options, tuning)
    }

    /// As [`Server::start`], with the given threads and value cache.
    #[inline(never)]
    pub fn start_with_tuning(options: Options, tuning: Tuning) -> BoxFuture<'static, Result<Server, Error>> {
        Box::pin(async move {
            let threads = Threads::new(tuning.serving_threads)?;
            let unless_started = threads.end.clone().drop_guard();
            Self::open(options, tuning, threads)
                .await
                .inspect(|_| drop(unless_started.disarm()))
        })
    }

    async fn open(options: Options, tuning: Tuning, threads: Threads) -> Result<Server, Error> {
        make_private_dir(&options.data_dir)?;
        let (mut identity, is_new) = bootstrap::identity(&options).await?;
        // Taken first, so that a port in use is told before anything is opened.
        let listeners = Bound::open_all(&options.clients).await?;
        let mut peer_ports = peer::open(&options.peers).await?;
        if is_new {
            // Only now: a start that fails on a port in use may be tried again with other flags.
            identity.store(&options.data_dir)?;
        }
        let metrics = Arc::new(Metrics::new(options.extensive_metrics).map_err(Error::Start)?);
        metrics
            .stalls
            .start_logging()
            .map_err(|error| start_error("watch the disk", error))?;
        let mut raft = raft_options(&options, &identity);
        raft.disk = Some(metrics.log_disk(options.unsafe_no_fsync));
        raft.applies_apart = threads.is_split();
        let opening = runtime::spawn_blocking(move || (data_directory::open(&options, &mut raft), options, raft));
        let (opened, options, mut raft) = opening.await.map_err(|e| start_error("open the data directory", e))?;
        let (log, store) = opened?;
        if let Some(bytes) = tuning.value_cache_bytes {
            store.set_value_cache_bytes(bytes);
        }
        let weak_store = Arc::downgrade(&store);
        raft.was_removed = Some(Arc::new(move |id| {
            weak_store.upgrade().is_some_and(|store| store.was_removed(id))
        }));
        metrics.time_commits(&store);
        if options.reclaim_threshold_bytes > 0
            && let Err(error) = reclaim(&store, options.reclaim_threshold_bytes).await
        {
            // The member reports damage once it runs, and serves what it can read.
            if store.damage().is_none() {
                return Err(error);
            }
            tracing::error!(%error, "the defragmentation has met damage");
        }
        // Before the log is replayed: a lease granted or revoked there has to be seen.
        let lessor = Lessor::start(
            &store,
            options.raft.election,
            options.lease_checkpoint_interval,
            metrics.clone(),
        );
        let start = if options.force_new_cluster {
            Start::ForceNew
        } else {
            identity.start(&raft.member)
        };
        let members = peer::Members::new(
            identity.cluster_id,
            identity.member_id,
            &options.peers,
            options.raft.election,
        );
        let compacted = Arc::new(Notify::new());
        let machine = Arc::new(WatchedStore {
            store: store.clone(),
            compacted: compacted.clone(),
            slow: slow_applies(&options, &metrics),
        });
        let (repair_sender, mut repair_begun) = tokio::sync::mpsc::channel(1);
        raft.on_repair_at_start = Some(Arc::new(move |handler| drop(repair_sender.try_send(handler))));
        let starting = Node::start_inspected(raft, log, start, machine, members.clone());
        let mut starting = AbortOnDropHandle::new(threads.raft.spawn(starting.boxed()));
        let started = tokio::select! {
            started = &mut starting => started,
            Some(handler) = repair_begun.recv() => {
                let started = peer::serve_repairs(peer_ports, &options.peers, handler, &members, starting).await;
                peer_ports = peer::open(&options.peers).await?;
                started
            }
        };
        let node = started
            .map_err(|e| start_error("start the log", e))?
            .map_err(|e| start_error("start the log", e))?;
        identity.record_run(&options.data_dir);
        let handler = node.peer_handler();
        let node = Arc::new(node);
        let weak_node = Arc::downgrade(&node);
        let parts = Parts {
            identity: identity.clone(),
            store,
            lessor,
            log: node,
            messenger: members.clone(),
            metrics,
            compacted,
            threads,
        };
        let mut server = Self::assemble(&options, parts)?;
        (server.node, server.peers) = (weak_node, Arc::downgrade(&members));
        // Before anything waits for the others: they wait for this one.
        let Server { core, tasks, stop, .. } = &server;
        peer::serve(peer_ports, &options.peers, core, handler, &members, tasks, stop);
        let scrubbing = damage::scrub_regularly(core.clone(), identity, options.data_dir.clone(), stop.clone()).boxed();
        // One that never had any data has none to compare.
        let check = options.checks.initial && !is_new;
        if let Err(error) = server.serve(options, listeners, check).await {
            // It holds the store, which the shutdown waits for.
            drop(scrubbing);
            server.shutdown().await;
            return Err(error);
        }
        server.tasks.spawn(scrubbing);
        let filling = cache_filler::run(server.core.clone(), server.stop.clone());
        server.tasks.spawn(filling.boxed());
        Ok(server)
    }

    /// Puts a member together and starts what it does of its own accord. It serves nobody yet.
    pub(crate) fn assemble(options: &Options, parts: Parts) -> Result<Server, Error> {
        let Parts {
            identity,
            store,
            lessor,
            log,
            messenger,
            metrics,
            compacted,
            threads,
        } = parts;
        let log: Arc<dyn Log> = Arc::new(MeteredLog {
            log,
            metrics: metrics.clone(),
        });
        let auth = Authenticator::start(&options.auth, &store)?;
        let bell = Arc::new(Notify::new());
        let (forwarder, renewals) = Forwarder::new();
        let cluster = Cluster {
            member_id: identity.member_id,
            store: store.clone(),
            log: log.clone(),
            messenger,
            contacts: Contacts::default(),
            timers: timers(options),
            strict: options.strict_reconfig_check,
            learners_max: options.max_learners,
            changing: tokio::sync::Mutex::new(()),
        };
        let slow = slow_applies(options, &metrics);
        let core = Arc::new(Core {
            auth,
            name: options.name.clone(),
            hub: Hub::new(store.clone(), &bell),
            quota: Quota::new(store.clone(), options.limits.quota_bytes),
            trimmed: watch::Sender::new(store.trimmed()),
            store,
            log,
            lessor,
            metrics,
            certificates_are_users: options.auth.client_cert_identity,
            cluster,
            forwarder,
            lease_checkpoint: options.lease_checkpoint,
            slow,
            limits: options.limits.clone(),
            cluster_id: identity.cluster_id,
            member_id: identity.member_id,
            client_urls: OnceLock::new(),
            progress_interval: options.progress_interval,
            snapshots: crate::archive::room(),
            snapshot_list: crate::archive::SnapshotList::of(&options.data_dir),
            compacted,
            failure: watch::Sender::new(None),
            scrubs: damage::ScrubMetrics::default(),
            threads,
        });
        let (stop, tasks) = (CancellationToken::new(), TaskTracker::new());
        // Boxed, all of them: the runtime's own code for a task is compiled for each type of future.
        tasks.spawn(core.hub.clone().run(bell, stop.clone()).boxed());
        tasks.spawn(lease::run(core.clone(), stop.clone()).boxed());
        tasks.spawn(lease::forward(Arc::downgrade(&core), renewals, stop.clone()).boxed());
        tasks.spawn(trim::run(core.clone(), stop.clone()).boxed());
        tasks.spawn(watch_log(core.clone(), stop.clone()).boxed());
        let counting = metrics::count_leaders(core.log.clone(), core.metrics.clone(), stop.clone());
        tasks.spawn(counting.boxed());
        tasks.spawn(cluster::watch(core.clone(), stop.clone()).boxed());
        Ok(Server {
            core,
            client_addr: None,
            stop,
            tasks,
            node: Weak::new(),
            peers: Weak::new(),
        })
    }

    /// Checks, publishes, and opens the client ports.
    async fn serve(&mut self, options: Options, listeners: Vec<Bound>, check: bool) -> Result<(), Error> {
        let core = &self.core;
        if check && let Err(error) = core.check_at_start().await {
            tracing::error!(error, "checkInitialHashKV failed");
            return Err(Error::Start(error));
        }
        let urls = if options.advertise_client_urls.is_empty() {
            listeners.iter().map(Bound::url).collect()
        } else {
            options.advertise_client_urls.clone()
        };
        let _ = core.client_urls.set(urls.clone());
        self.join_in(urls).await;
        self.look_after(&options);
        let lost = Arc::new(LeaderLost::default());
        let losing = grpc::leader::run(
            self.core.clone(),
            lost.clone(),
            options.raft.election,
            self.stop.clone(),
        );
        self.tasks.spawn(losing.boxed());
        let services = Services {
            core: self.core.clone(),
            stop: self.stop.clone(),
            warning_unary: options.warning_unary,
        };
        let around = grpc::Surroundings {
            limits: &options.limits,
            warning_unary: options.warning_unary,
            lost,
        };
        let direct = grpc::Direct::new(&services, &around)?;
        let grpc = grpc::router(services, &around);
        let routers =
            http::routers(grpc, direct, &self.core, &options.http, &options.limits).with_bulk(&self.core.threads.bulk);
        let limits = ConnectionLimits::new(&options.limits);
        tracing::info!("ready to serve client requests");
        for bound in listeners {
            self.client_addr = self.client_addr.or_else(|| bound.tcp_addr());
            announce(&bound);
            let service = routers.on(bound.wanted.serves);
            self.tasks.spawn(listener::run(
                bound,
                service,
                limits,
                Audience::Clients,
                self.core.threads.clients.clone(),
                self.stop.clone(),
            ));
        }
        Ok(())
    }

    /// Tells the cluster of this member. A cluster without a leader is not waited for forever.
    async fn join_in(&self, urls: Vec<String>) {
        let core = self.core.clone();
        let told = async move {
            cluster::publish::publish(&core, &urls).await;
            cluster::publish::wait_for_vote(&core).await;
            cluster::version::set_if_needed(&core).await;
        };
        let stop = self.stop.clone();
        let telling = self.tasks.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = told => {}
            }
        });
        let mut failure = self.core.failure.subscribe();
        tokio::select! {
            told = tokio::time::timeout(READY_TIMEOUT, telling) => if told.is_err() {
                tracing::warn!("timed out waiting for the ready notification");
            },
            // One that has been removed meanwhile has nobody to tell.
            _ = failure.wait_for(Option::is_some) => {}
        }
    }

    /// What the leader does from time to time.
    fn look_after(&self, options: &Options) {
        let (core, stop) = (&self.core, &self.stop);
        self.tasks
            .spawn(cluster::version::keep(core.clone(), stop.clone()).boxed());
        if options.auto_compaction != AutoCompaction::Off {
            let compaction = auto_compact::run(core.clone(), options.auto_compaction, stop.clone());
            self.tasks.spawn(compaction.boxed());
        }
        let checks = &options.checks;
        if !checks.periodic.is_zero() {
            self.tasks
                .spawn(corrupt::run_periodic(core.clone(), checks.periodic, stop.clone()));
        }
        if let Some(interval) = checks.compact_hash.filter(|i| !i.is_zero()) {
            self.tasks
                .spawn(corrupt::run_at_compactions(core.clone(), interval, stop.clone()));
        }
    }

    #[cfg(test)]
    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.core
    }

    pub fn kv(&self) -> Kv {
        Kv {
            core: Arc::downgrade(&self.core),
            stop: self.stop.clone(),
        }
    }

    /// The members of this member's cluster, and changes of them, without a socket.
    pub fn membership(&self) -> Membership {
        Membership {
            core: Arc::downgrade(&self.core),
            node: self.node.clone(),
            peers: self.peers.clone(),
        }
    }

    /// Opens the listeners of `peers` while the member runs, so that one which started alone can be joined. Others are
    /// called with the `client_tls` of its start.
    pub fn listen_for_peers<'a>(&'a self, peers: &'a Peers) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let ports = peer::open(peers).await?;
            let (Some(node), Some(members)) = (self.node.upgrade(), self.peers.upgrade()) else {
                return Err(Error::Start("the member has stopped".into()));
            };
            peer::serve(
                ports,
                peers,
                &self.core,
                node.peer_handler(),
                &members,
                &self.tasks,
                &self.stop,
            );
            Ok(())
        })
    }

    pub fn client_addr(&self) -> Option<SocketAddr> {
        self.client_addr
    }

    /// The same as [`Server::ended`], in words.
    pub async fn failed(&self) -> String {
        self.ended().await.to_string()
    }

    /// Resolves when this member can go on no longer.
    pub async fn ended(&self) -> Ended {
        let mut failure = self.core.failure.subscribe();
        // The guard must not live across the wait below, or the future could not move between threads.
        let ended = failure.wait_for(Option::is_some).await.map(|ended| ended.clone());
        match ended {
            Ok(Some(ended)) => ended,
            // The sender lives in `core`, which lives in `self`.
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// Hands leadership over, ends streams and connections, then the log, and returns when the files are closed: the
    /// folder can be opened again.
    #[inline(never)]
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(self.close())
    }

    async fn close(self) {
        if tokio::time::timeout(HAND_OVER_TIMEOUT, self.core.cluster.hand_over())
            .await
            .is_err()
        {
            tracing::warn!("leadership transfer took too long");
        }
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
        if let Err(error) = self.core.log.shutdown().await {
            tracing::warn!(%error, "close the log");
        }
        self.core.threads.end.cancel();
        // The last owner closes the files, and that must not be another thread.
        let store = self.core.store.clone();
        drop(self);
        let closed = tokio::time::timeout(CLOSE_TIMEOUT, async {
            while Arc::strong_count(&store) > 1 {
                tokio::time::sleep(CLOSE_LOOK).await;
            }
        });
        if closed.await.is_err() {
            tracing::warn!("a call under way keeps the store open");
        }
    }
}

fn slow_applies(options: &Options, metrics: &Arc<Metrics>) -> SlowApplies {
    SlowApplies {
        limit: options.warning_apply,
        metrics: metrics.clone(),
    }
}

fn timers(options: &Options) -> Timers {
    Timers {
        heartbeat: options.raft.heartbeat,
        election: options.raft.election,
        pre_vote: options.raft.pre_vote,
    }
}

/// Whoever asks for less than etcd's default gets it exactly. That default itself would flush small files: how long a
/// replay takes is bounded by bytes already. More is asked for by those who want few flushes.
fn flush_entries(snapshot_count: u64, own: u64) -> u64 {
    if snapshot_count < SNAPSHOT_COUNT_DEFAULT {
        snapshot_count
    } else {
        own.max(snapshot_count)
    }
}

fn raft_options(options: &Options, identity: &Identity) -> keelson_raft::Options {
    let mut raft = data_directory::log_options(identity, &options.data_dir, options.wal_dir.as_deref());
    raft.timers = timers(options);
    raft.catchup_entries = options.catchup_entries;
    raft.flush_entries = flush_entries(options.snapshot_count, raft.flush_entries);
    raft.member = Member {
        name: options.name.clone(),
        peer_urls: options.peers.advertise_urls.clone(),
        ..Member::default()
    };
    raft
}

/// Gives back the space of what was deleted, if that is worth it. Told in etcd's words, which tools look for.
async fn reclaim(store: &Arc<Store>, threshold_bytes: u64) -> Result<(), Error> {
    let failed = |e| start_error("reclaim space", e);
    let size = store.physical_bytes().map_err(failed)?;
    let in_use = store.live_bytes().map_err(failed)?.min(size);
    if size - in_use < threshold_bytes {
        tracing::info!(
            "current-db-size-bytes" = size,
            "current-db-size-in-use-bytes" = in_use,
            "bootstrap-defrag-threshold-bytes" = threshold_bytes,
            "Skipping defragmentation"
        );
        return Ok(());
    }
    let work = store.clone();
    let done = runtime::spawn_blocking(move || work.reclaim()).await;
    done.map_err(|e| start_error("reclaim space", e))?.map_err(failed)?;
    tracing::info!(
        "previous-db-size-bytes" = size,
        "current-db-size-bytes" = store.physical_bytes().map_err(failed)?,
        "finished defragmenting directory"
    );
    Ok(())
}

/// In etcd's words, which tools look for.
fn announce(bound: &Bound) {
    let address = bound.place();
    let traffic = match bound.wanted.serves {
        Serves::All => "grpc+http",
        Serves::Grpc => "grpc",
        Serves::Http => "http",
        Serves::Metrics => {
            tracing::info!(address = bound.url(), "serving metrics");
            return;
        }
    };
    if bound.wanted.tls.is_some() {
        tracing::info!(traffic, address, "serving client traffic securely");
    }
    if bound.wanted.tls.is_none() || bound.also_plain {
        tracing::info!(
            traffic,
            address,
            "serving client traffic insecurely; this is strongly discouraged!"
        );
    }
}

async fn watch_log(core: Arc<Core>, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        error = core.log.failed() => match error {
            keelson_raft::Error::Removed => core.removed(),
            error => core.fail(error.to_string()),
        },
    }
}
