//! The running server: its socket, its in-memory way in, and what it starts and stops with.

use crate::admission::Chain;
use crate::aggregation::Aggregation;
use crate::auth::UserInfo;
use crate::auth::authenticate::Authentication;
use crate::auth::modes::{Mode, Modes};
use crate::auth::rbac::Rbac;
use crate::auth::static_tokens::StaticTokens;
use crate::auth::tokens::Tokens;
use crate::bootstrap;
use crate::connection::connection;
use crate::definitions::Definitions;
use crate::endpoints::{self, Api, Peer};
use crate::fairness;
use crate::kinds::allocator::Allocators;
use crate::objects::Objects;
use crate::options::Options;
use crate::registry::Registry;
use crate::reload::Reloader;
use crate::storage::{Storage, compactor, encryption};
use crate::streaming::Streaming;
use crate::tls::Tls;
use async_trait::async_trait;
use futures::future::BoxFuture;
use http::{Request, Response};
use keelson_client::transport::BoxError;
use keelson_client::{Body, Transport};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How long requests under way have to end after a stop.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Connections at once; more wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 10_000;
/// A running API server.
pub struct Server {
    api: Arc<Api>,
    local_addr: SocketAddr,
    stop: CancellationToken,
    tasks: TaskTracker,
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
        Box::pin(Self::open(options, storage))
    }

    async fn open(options: Options, storage: Arc<dyn Storage>) -> start::Result<Server> {
        let stop = CancellationToken::new();
        let guard = stop.clone().drop_guard();
        let listener = TcpListener::bind(options.listen)
            .await
            .map_err(|e| failed(format!("listen on {}", options.listen))(&e))?;
        let local_addr = listener
            .local_addr()
            .map_err(|e| failed("ask for the listener's address")(&e))?;
        let tls = Tls::open(&options).map_err(|e| failed("set up TLS")(&e))?;
        let api = Arc::new(compose(&options, storage.clone(), &stop).await?);
        let tasks = TaskTracker::new();
        let compaction = options.limits.compaction_interval;
        tasks.spawn(compactor::run(storage, compaction, stop.clone()));
        tasks.spawn(serve(listener, Arc::new(tls), api.clone(), tasks.clone(), stop.clone()));
        let (wanted, ()) = tokio::try_join!(
            bootstrap_objects(&options, &api.registry),
            start_fairness(&api, &tasks, &stop)
        )?;
        let objects: Arc<dyn Objects> = Arc::new(api.registry.clone());
        let client_ca = options.client_ca.clone();
        tasks.spawn(bootstrap::keep::run(objects, wanted, client_ca, stop.clone()));
        api.ready.store(true, Ordering::Relaxed);
        guard.disarm();
        Ok(Server {
            api,
            local_addr,
            stop,
            tasks,
        })
    }

    /// An in-memory transport through the full handler chain, under the given identity (as if a client
    /// certificate had said so).
    pub fn transport(&self, user: &str, groups: &[&str]) -> Arc<dyn Transport> {
        let user = UserInfo {
            name: user.to_owned(),
            groups: groups.iter().map(|g| (*g).to_owned()).collect(),
            ..UserInfo::default()
        };
        Arc::new(InMemory {
            api: self.api.clone(),
            peer: Arc::new(Peer(Some(user))),
            stop: self.stop.clone(),
        })
    }

    /// Serves the metrics of another component of this process at `/metrics?component=<name>`.
    pub fn serve_metrics_of(&self, name: &'static str, registry: keelson_metrics::Registry) {
        self.api.metrics.components.lock().insert(name, registry);
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Stops taking requests, closes watches, waits for the rest within a bound.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.close();
        if tokio::time::timeout(DRAIN_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!("some requests did not end in time");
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

async fn compose(options: &Options, storage: Arc<dyn Storage>, stop: &CancellationToken) -> start::Result<Api> {
    let reloader = Reloader {
        metrics: Default::default(),
        stop: stop.clone(),
    };
    let storage = encryption::wrap(storage, &options.encryption, &reloader)
        .map_err(|e| failed("set up encryption at rest")(&e))?;
    let allocators = Allocators::new(options.service_cidr, options.node_port_range);
    let registry = Registry::new(storage, allocators, options.limits.event_ttl, stop.clone());
    let objects: Arc<dyn Objects> = Arc::new(registry.clone());
    let (rbac, services) = tokio::join!(
        Rbac::start(objects.clone(), stop.clone()),
        registry.allocators.run(objects.clone(), stop.clone())
    );
    let rbac = rbac.map_err(|e| store_failed("load RBAC policy")(&e))?;
    services.map_err(|e| store_failed("load Service addresses")(&e))?;
    let (keys, files) = service_account_keys(options)?;
    let tokens = Tokens::new(&keys, &options.service_account_issuer, objects.clone())
        .map_err(|e| failed(format!("use {files}"))(&e))?;
    let tokens = Arc::new(tokens.with_access(&options.access));
    let users = match &options.token_file {
        Some(path) => StaticTokens::read(path).map_err(|e| failed(format!("use {}", path.display()))(&e))?,
        None => StaticTokens::default(),
    };
    let access = &options.access;
    let authorizer =
        Modes::start(access, &registry, rbac.clone(), &reloader).map_err(|e| failed("set up authorization")(&e))?;
    let chain = Chain::standard(objects.clone(), rbac, authorizer.clone(), access);
    let dialer = crate::webhooks::Dialer::new(&registry, options.aggregation.to_endpoints);
    let chain = chain.with_dynamic(&registry, &dialer, access).await;
    registry.set_admission(chain.map_err(|e| store_failed("load admission webhooks and policies")(&e))?);
    let streaming = Streaming::new(&options.kubelet, objects.clone(), stop.clone())
        .map_err(|e| failed("set up the way to kubelets")(&e))?;
    registry.serve(|sources| sources.has_resource_metrics = options.kubelet.serves_resource_metrics);
    let mut authentication = Authentication::new(tokens.clone())
        .with_static_tokens(users)
        .with_anonymous(access.anonymous && !authorizer.has(Mode::AlwaysAllow))
        .with_external(&access.identity, &reloader)
        .map_err(|e| failed("set up authentication")(&e))?;
    if access.bootstrap_tokens {
        authentication = authentication.with_bootstrap_tokens(objects);
    }
    let definitions = Definitions::start(&registry, dialer, stop.clone()).await;
    let definitions = definitions.map_err(|e| store_failed("load the definitions of custom resources")(&e))?;
    let aggregation = Aggregation::start(&registry, &options.aggregation, stop.clone()).await;
    let aggregation = aggregation.map_err(|e| store_failed("load the APIServices")(&e))?;
    Api::new(
        registry,
        definitions,
        aggregation,
        endpoints::Access {
            authenticator: Arc::new(authentication),
            authorizer,
            tokens,
            reloads: reloader.metrics,
        },
        Arc::new(streaming),
        options,
    )
    .map_err(|e| failed("set up audit")(&e))
}

/// All keys in one PEM text, and the names of the files for errors.
fn service_account_keys(options: &Options) -> start::Result<(Vec<u8>, String)> {
    let (mut pem, mut names) = (Vec::new(), Vec::new());
    for path in &options.service_account_keys {
        let text = std::fs::read(path).map_err(|e| failed(format!("read {}", path.display()))(&e))?;
        pem.extend_from_slice(&text);
        pem.push(b'\n');
        names.push(path.display().to_string());
    }
    Ok((pem, names.join(", ")))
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
        advertise: options.advertise,
        service_cidr: options.service_cidr,
        client_ca: read(&options.client_ca)?,
        front_proxy,
    };
    let objects: Arc<dyn Objects> = Arc::new(registry.clone());
    bootstrap::run(objects, &wanted)
        .await
        .map_err(|e| store_failed("write the bootstrap objects")(&e))?;
    Ok(wanted)
}

async fn start_fairness(api: &Api, tasks: &TaskTracker, stop: &CancellationToken) -> start::Result<()> {
    if let Some(fairness) = api.fairness.clone() {
        tasks.spawn(stop.clone().run_until_cancelled_owned(fairness.balance()));
    }
    let controller = fairness::Controller {
        registry: api.registry.clone(),
        fairness: api.fairness.clone(),
    };
    let synced = controller.sync().await;
    synced.map_err(|e| store_failed("write the default FlowSchemas and priority levels")(&e))?;
    tasks.spawn(stop.clone().run_until_cancelled_owned(controller.run()));
    Ok(())
}

async fn serve(listener: TcpListener, tls: Arc<Tls>, api: Arc<Api>, tasks: TaskTracker, stop: CancellationToken) {
    let slots = Arc::new(tokio::sync::Semaphore::new(CONNECTIONS_MAX));
    loop {
        let accepted = tokio::select! {
            a = async {
                let slot = slots.clone().acquire_owned().await;
                (slot, listener.accept().await)
            } => a,
            () = stop.cancelled() => return,
        };
        let (Ok(slot), Ok((stream, _))) = accepted else {
            // Out of descriptors, most likely: others must end first.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let (tls, api, stop) = (tls.clone(), api.clone(), stop.clone());
        tasks.spawn(async move {
            let _slot = slot;
            if let Err(error) = connection(stream, &tls, api, stop).await {
                tracing::debug!(%error, "connection ended");
            }
        });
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
        Ok(self
            .api
            .clone()
            .handle(self.peer.clone(), Ipv4Addr::LOCALHOST.into(), request)
            .await)
    }
}
