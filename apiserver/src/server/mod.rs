//! The running server: its socket, its in-memory way in, and what it starts and stops with.

mod compose;
mod dry_run;

pub use dry_run::dry_run;

use crate::bootstrap::masters::MasterLease;
use crate::endpoints::{Api, Peer, StoreTrouble};
use crate::flow_control::fairness;
use crate::options::Options;
use crate::registry::Registry;
use crate::test_group::{TestControls, TestGroup};
use crate::tls::{Caller, Tls};
use crate::{bootstrap, connection, trace};
use async_trait::async_trait;
use compose::compose;
use futures::future::BoxFuture;
use http::{Request, Response};
use keelson_api_common::UserInfo;
use keelson_client::transport::BoxError;
use keelson_client::{Body, Transport};
use keelson_storage::{Storage, compactor};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How long a stop waits for streams, for idle clients, and for each step that needs the store.
const STOP_WAIT: Duration = Duration::from_secs(2);
/// A stop waits this many times as long while requests are in flight.
const DRAIN_WAITS_MAX: usize = 15;
/// Connections at once: a base, and more for each node, whose kubelet, proxy and DaemonSets each have some. A further one
/// takes the place of one of whoever holds the most.
pub(crate) const CONNECTIONS_BASE: usize = 10_000;
const CONNECTIONS_PER_NODE: usize = 8;
const RESIZE_PERIOD: Duration = Duration::from_secs(2);

/// The master lease, and the task that keeps it.
type KeptLease = (Arc<MasterLease>, tokio::task::JoinHandle<Option<()>>);

/// A running API server.
pub struct Server {
    api: Arc<Api>,
    local_addr: SocketAddr,
    stop: CancellationToken,
    tasks: TaskTracker,
    /// What ends when the server drains: the listener and its connections.
    connections: TaskTracker,
    lease: parking_lot::Mutex<Option<KeptLease>>,
}

/// Errors of start-up: a sentence for the user.
pub mod start {
    #[derive(Debug, thiserror::Error)]
    #[error("{message}")]
    pub struct Error {
        pub message: String,
        /// It came of what the store said, or did not say: the next attempt may succeed.
        pub of_store: bool,
    }
    pub type Result<T> = std::result::Result<T, Error>;
}

fn failed(doing: impl std::fmt::Display) -> impl Fn(&dyn std::fmt::Display) -> start::Error {
    move |e| start::Error {
        message: format!("{doing}: {e}"),
        of_store: false,
    }
}

/// As [`failed`], for what reads or writes the store.
fn store_failed(doing: impl std::fmt::Display) -> impl Fn(&dyn std::fmt::Display) -> start::Error {
    move |e| start::Error {
        of_store: true,
        ..failed(&doing)(e)
    }
}

impl Server {
    /// Starts serving; returns when `/readyz` would say ok (bootstrap objects written).
    ///
    /// The future is boxed here, so that the server is compiled with this crate and not with each that starts one.
    #[inline(never)]
    pub fn start(options: Options, storage: Arc<dyn Storage>) -> BoxFuture<'static, start::Result<Server>> {
        Box::pin(Self::open(options, storage, None, None))
    }

    /// As [`Server::start`], on `listener` instead of `options.listen`. While the caller keeps a clone of it, clients
    /// that connect between two servers wait and are not refused.
    #[inline(never)]
    pub fn start_on(
        options: Options,
        storage: Arc<dyn Storage>,
        listener: std::net::TcpListener,
    ) -> BoxFuture<'static, start::Result<Server>> {
        Box::pin(Self::open(options, storage, Some(listener), None))
    }

    /// Starts the server of a test cluster, which also serves [`test_group`](crate::test_group).
    #[inline(never)]
    pub fn start_for_tests(
        options: Options,
        storage: Arc<dyn Storage>,
        listener: std::net::TcpListener,
        controls: TestControls,
    ) -> BoxFuture<'static, start::Result<Server>> {
        Box::pin(Self::open(options, storage, Some(listener), Some(controls)))
    }

    async fn open(
        options: Options,
        storage: Arc<dyn Storage>,
        listener: Option<std::net::TcpListener>,
        test_controls: Option<TestControls>,
    ) -> start::Result<Server> {
        let stop = CancellationToken::new();
        let guard = stop.clone().drop_guard();
        let listener = match listener {
            Some(given) => given.set_nonblocking(true).and_then(|()| TcpListener::from_std(given)),
            None => TcpListener::bind(options.listen).await,
        };
        let listener = listener.map_err(|e| failed(format!("listen on {}", options.listen))(&e))?;
        let local_addr = listener
            .local_addr()
            .map_err(|e| failed("ask for the listener's address")(&e))?;
        let tls = Tls::open(&options).map_err(|e| failed("set up TLS")(&e))?;
        let api = Arc::new(compose(&options, storage.clone(), &stop).await?);
        if let Some(controls) = test_controls.clone() {
            let started = TestGroup::start(&api, &options, controls).await;
            started.map_err(|error| store_failed("serve test.keelson.io")(&error))?;
        }
        let tasks = TaskTracker::new();
        crate::insight::start(&api, &options, &storage, &tasks, &stop)
            .await
            .map_err(|e| failed("set up the receivers of problems")(&e))?;
        if let Some(mut tracing) = options.tracing.clone() {
            tracing.egress = options.egress.select(crate::EgressNetwork::ControlPlane);
            let instance = [("service.instance.id", options.advertise.to_string())];
            tracing
                .install(trace::SERVICE, &instance)
                .map_err(|e| failed("set up tracing")(&e))?;
            tasks.spawn(
                stop.clone()
                    .run_until_cancelled_owned(trace::causes::follow(api.registry.storage.clone())),
            );
        }
        let compaction = options.limits.compaction_interval;
        tasks.spawn(
            stop.clone()
                .run_until_cancelled_owned(compactor::run(storage.clone(), compaction, stop.clone())),
        );
        let lease = MasterLease::new(&options, api.registry.clone(), storage).map(Arc::new);
        let (wanted, (), ()) = tokio::try_join!(
            bootstrap_objects(&options, &api.registry),
            start_fairness(&api, &tasks, &stop),
            acquire(lease.as_deref())
        )?;
        if options.features.has(keelson_upstream::Gate::APIServerIdentity) {
            let identity = bootstrap::identity::IdentityLease::acquire(api.registry.clone()).await;
            tasks.spawn(stop.clone().run_until_cancelled_owned(identity.run()));
        }
        let objects = api.registry.objects();
        let client_ca = options.client_ca.clone();
        tasks.spawn(bootstrap::keep::run(objects, wanted, client_ca, stop.clone()));
        let lease = lease.map(|lease| {
            (
                lease.clone(),
                tasks.spawn(stop.clone().run_until_cancelled_owned(lease.run())),
            )
        });
        // Clients have waited in the listener's queue until now, so none is refused by a server that is not ready.
        let connections = TaskTracker::new();
        let serving = serve(listener, Arc::new(tls), api.clone(), connections.clone(), stop.clone());
        let draining = api.registry.draining.clone();
        connections.spawn(async move {
            if let Some(controls) = test_controls {
                draining.run_until_cancelled(controls.ready.cancelled()).await;
            }
            serving.await;
        });
        guard.disarm();
        Ok(Server {
            api,
            local_addr,
            stop,
            tasks,
            connections,
            lease: lease.into(),
        })
    }

    /// An in-memory transport through the full handler chain, under the given identity (as if a client
    /// certificate had said so).
    pub fn transport(&self, user: &str, groups: &[&str]) -> Arc<dyn Transport> {
        transport(&self.api, user, groups)
    }

    /// Serves the metrics of another component of this process at `/metrics?component=<name>`.
    pub fn serve_metrics_of(&self, name: &'static str, registry: keelson_metrics::Registry) {
        self.api.metrics.components.lock().insert(name, registry);
    }

    /// Says what the health checks are to report of the datastore, until the next call.
    pub fn set_store_trouble(&self, trouble: Option<StoreTrouble>) {
        *self.api.health.trouble.lock() = trouble;
    }

    /// Reports the size of the datastore and its quota in the metrics.
    pub fn set_store_size(&self, bytes: u64, quota_bytes: u64) {
        *self.api.health.store_bytes.lock() = Some((bytes, quota_bytes));
        for (name, help, value) in [
            ("apiserver_storage_size_bytes", "Size of the datastore.", bytes),
            (
                "keelson_apiserver_storage_quota_bytes",
                "Size at which it takes no new data.",
                quota_bytes,
            ),
        ] {
            let gauges = self.api.metrics.registry.gauges(name, help, &["storage_cluster_id"]);
            gauges.with(&["etcd-0"]).set(value.try_into().unwrap_or(i64::MAX));
        }
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Removes this server from the endpoints of Service `kubernetes`, then [drains](Server::drain) it.
    pub async fn shutdown(&self) {
        let lease = self.lease.lock().take();
        if let Some((lease, task)) = lease {
            task.abort();
            let _ = task.await;
            let released = tokio::time::timeout(STOP_WAIT, lease.release()).await;
            if !matches!(released, Ok(Ok(()))) {
                tracing::info!(?released, "the master lease is left to expire");
            }
        }
        self.drain().await;
    }

    /// Stops accepting, ends watches, and lets the requests in flight finish within a bound. The master lease stays for
    /// a successor at the same address.
    pub async fn drain(&self) {
        self.api.registry.draining.cancel();
        self.connections.close();
        for _ in 0..DRAIN_WAITS_MAX {
            let was_busy = self.api.flow_control.is_busy();
            let is_drained = tokio::time::timeout(STOP_WAIT, self.connections.wait()).await.is_ok();
            if is_drained || !(was_busy || self.api.flow_control.is_busy()) {
                break;
            }
        }
        self.stop.cancel();
        self.tasks.close();
        let ended = async { tokio::join!(self.connections.wait(), self.tasks.wait()) };
        if tokio::time::timeout(STOP_WAIT, ended).await.is_err() {
            tracing::warn!("some tasks did not end in time");
        }
        if let Some(audit) = &self.api.audit {
            audit.close().await;
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

async fn bootstrap_objects(options: &Options, registry: &Arc<Registry>) -> start::Result<bootstrap::Options> {
    let read = |path: &std::path::Path| {
        std::fs::read_to_string(path).map_err(|e| failed(format!("read {}", path.display()))(&e))
    };
    let front_proxy = match &options.access.front_proxy {
        Some(proxy) => Some((proxy.clone(), read(&proxy.ca)?)),
        None => None,
    };
    let wanted = bootstrap::Options {
        version: options.features.version(),
        advertise: options.advertise,
        service_cidrs: options.service_cidrs.clone(),
        client_ca: options.client_ca.as_deref().map(read).transpose()?.unwrap_or_default(),
        front_proxy,
    };
    let objects = registry.objects();
    bootstrap::run(objects.clone(), &wanted)
        .await
        .map_err(|e| store_failed("write the bootstrap objects")(&e))?;
    // A full store takes no write, but the server must start so that users can make room. The next start tries again.
    if let Some(group) = &options.access.administrators
        && let Err(error) = bootstrap::administrators::grant(&objects, group).await
    {
        tracing::warn!(%error, group, "grant the administrators their rights");
    }
    if !options.insight.parts.is_empty()
        && let Err(error) = bootstrap::insight::grant(&objects).await
    {
        tracing::warn!(%error, "let users call insight.keelson.io");
    }
    Ok(wanted)
}

async fn acquire(lease: Option<&MasterLease>) -> start::Result<()> {
    let Some(lease) = lease else { return Ok(()) };
    match lease.sync().await {
        Err(error) if error.reason == "Invalid" => return Err(failed("advertise this server")(&error)),
        // A full store takes no lease, but the server must start so that users can make room.
        Err(error) => tracing::warn!(%error, "acquire the master lease"),
        Ok(_) => {}
    }
    Ok(())
}

async fn start_fairness(api: &Api, tasks: &TaskTracker, stop: &CancellationToken) -> start::Result<()> {
    if let Some(fairness) = api.flow_control.fairness.clone() {
        tasks.spawn(stop.clone().run_until_cancelled_owned(fairness.balance()));
    }
    let controller = fairness::Controller {
        registry: api.registry.clone(),
        fairness: api.flow_control.fairness.clone(),
    };
    let synced = controller.sync().await;
    synced.map_err(|e| store_failed("write the default FlowSchemas and priority levels")(&e))?;
    tasks.spawn(stop.clone().run_until_cancelled_owned(controller.run()));
    Ok(())
}

async fn serve(listener: TcpListener, tls: Arc<Tls>, api: Arc<Api>, tasks: TaskTracker, stop: CancellationToken) {
    let connections = &api.connections;
    let nodes = keelson_kinds::find("", "v1", "nodes").and_then(|kind| api.registry.cacher(kind).ok());
    let base = connections.capacity();
    let resize = async {
        loop {
            tokio::time::sleep(RESIZE_PERIOD).await;
            if let Some(nodes) = nodes.as_ref().and_then(|cache| cache.count()) {
                connections.set_capacity(base + CONNECTIONS_PER_NODE * nodes);
            }
        }
    };
    let draining = &api.registry.draining;
    let handle = |stream, connection| {
        let stop = stop.child_token();
        let tls = tls.clone();
        let api = api.clone();
        async move {
            tokio::select! {
                biased;
                () = keelson_net::when_woken(stop.cancelled()) => Ok(()),
                outcome = connection::serve(stream, connection, tls, api) => outcome,
            }
        }
    };
    tokio::select! {
        biased;
        () = draining.cancelled() => {}
        _ = connections.serve_in(&listener, &tasks, handle) => {}
        () = resize => {}
    }
}

/// Requests of this process: no socket, the same chain.
struct InMemory {
    api: Arc<Api>,
    peer: Arc<Peer>,
    stop: CancellationToken,
}

#[async_trait]
impl Transport for InMemory {
    async fn send(&self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        if self.stop.is_cancelled() {
            return Err("the API server is stopping".into());
        }
        let api = self.api.clone();
        Ok(api.handle(self.peer.clone(), Ipv4Addr::LOCALHOST.into(), request).await)
    }
}

/// See [`Server::transport`].
pub(crate) fn transport(api: &Arc<Api>, user: &str, groups: &[&str]) -> Arc<dyn Transport> {
    let user = UserInfo {
        name: user.to_owned(),
        groups: groups.iter().map(|g| (*g).to_owned()).collect(),
        ..UserInfo::default()
    };
    Arc::new(InMemory {
        api: api.clone(),
        peer: Arc::new(Peer {
            caller: Caller::from_user(user),
            connection: None,
        }),
        stop: api.registry.draining.clone(),
    })
}
