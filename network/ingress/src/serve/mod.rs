//! The data plane: accepts connections and answers their requests by the current routing table.

mod body;
mod client_auth;
mod download;
pub mod egress;
mod external_auth;
mod filters;
mod forward;
mod front;
pub mod headers;
mod limiter;
mod mirror;
pub mod observe;
pub mod pool;
mod recent;
mod request;
mod response;
mod stream;
mod tls;
mod upstream;
mod variables;

use crate::Options;
use crate::backends::Backends;
use crate::guard::Guard;
use crate::routing::access::is_in;
use crate::routing::{Destination, Table};
use crate::secrets::Secrets;
use arc_swap::ArcSwap;
use front::Client;
use futures::future::Either;
use futures::stream::{FuturesUnordered, StreamExt};
use hyper_util::rt::TokioIo;
use keelson_net::http2::ServerLimits;
use keelson_net::tls::HANDSHAKE_TIMEOUT;
use keelson_net::{Connections, ThreadPool};
use keelson_stdx::fair;
use rustix::net::sockopt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

const CONNECTIONS_MAX: usize = 16_384;
const HEAD_BYTES_MAX: u32 = 64 * 1024;
/// A connection is closed after a whole period without a request. This also bounds the time for a request's head.
const IDLE_PERIOD: Duration = Duration::from_secs(75);
/// That period passes in steps that are shorter than the usual timeouts of a request. A timer that is due before all others
/// costs tokio two system calls, which each request would otherwise pay.
const IDLE_STEPS: u32 = 5;
/// How long a client may leave data unread.
const UNREAD_MS_MAX: u32 = 120_000;
/// How long a new connection may take to send its first request once the port is closing.
const FIRST_REQUEST_GRACE: Duration = Duration::from_millis(500);

/// Opens a listening socket. The caller may return one that it has inherited from an earlier process.
pub type Listen = Arc<dyn Fn(SocketAddr) -> io::Result<std::net::TcpListener> + Send + Sync>;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A plain or encrypted connection. It is boxed, so that hyper is compiled once for both.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// What all connections of a node share.
pub struct Proxy {
    pub table: ArcSwap<Table>,
    pub backends: Backends,
    pub secrets: Arc<Secrets>,
    /// The listeners and connections.
    pub tasks: TaskTracker,
    /// Ends the connections and their threads, as dropping the proxy does.
    pub end: DropGuard,
    /// A request stays on one thread from its client to its backend and back, and never waits behind the control plane.
    threads: ThreadPool,
    pub egress: egress::Egress,
    pub guard: Guard,
    relayed: stream::RelayedHandshakes,
    pub observer: observe::Observer,
    limiter: Arc<limiter::Limiter>,
    decisions: external_auth::Cache,
    mirrors: mirror::Room,
    connections: Connections,
    requests: fair::Pool,
    tls: tls::Acceptor,
}

/// A client's connection. Every request in flight holds a reference to it.
struct Peer {
    proxy: Arc<Proxy>,
    local: SocketAddr,
    /// The other end, or whom its PROXY header names.
    client: Client,
    has_proxy_header: bool,
    presented: Option<Box<client_auth::Presented>>,
    tls: bool,
    used: AtomicBool,
}

impl Proxy {
    /// Returns a proxy without routes or ports. It connects only to addresses that `may_reach` accepts.
    pub fn new(secrets: Arc<Secrets>, options: &Options, may_reach: fn(IpAddr) -> bool) -> Arc<Proxy> {
        Proxy::with_egress(secrets, options, may_reach, egress::Egress::new(options, may_reach))
    }

    /// Returns such a proxy, in which `egress` finds the addresses of URLs and of ExternalName Services.
    pub fn with_egress(
        secrets: Arc<Secrets>,
        options: &Options,
        may_reach: fn(IpAddr) -> bool,
        egress: egress::Egress,
    ) -> Arc<Proxy> {
        let connections = Connections::new(CONNECTIONS_MAX);
        let limit = connections.capacity();
        let (cores, end) = (
            std::thread::available_parallelism().map_or(1, usize::from),
            CancellationToken::new(),
        );
        Arc::new(Proxy {
            table: ArcSwap::default(),
            backends: Backends::default(),
            secrets,
            tasks: TaskTracker::new(),
            threads: ThreadPool::new("ingress", cores, end.clone()),
            end: end.drop_guard(),
            egress,
            guard: Guard::new(options, may_reach),
            relayed: Default::default(),
            observer: observe::Observer::new(options.access_log.clone(), options.metrics.clone()),
            limiter: Arc::default(),
            decisions: Default::default(),
            mirrors: Default::default(),
            connections,
            requests: fair::Pool::new(limit),
            tls: tls::Acceptor {
                policy: options.tls.clone(),
                fallback: Default::default(),
            },
        })
    }

    /// Serves `port` until the guard is dropped. Requests that are running then may finish.
    pub fn open(self: &Arc<Self>, port: u16, listen: &Listen) -> io::Result<DropGuard> {
        let stop = CancellationToken::new();
        let accept = self.clone().accept(bind(port, listen)?, port, stop.clone());
        self.tasks.spawn(stop.clone().run_until_cancelled_owned(accept));
        Ok(stop.drop_guard())
    }

    /// Serves the metrics until the guard is dropped.
    pub fn open_metrics(&self, listen: &Listen) -> io::Result<DropGuard> {
        let stop = CancellationToken::new();
        let serve = observe::serve_metrics(self.observer.registry.clone(), bind(observe::METRICS_PORT, listen)?);
        self.tasks.spawn(stop.clone().run_until_cancelled_owned(serve));
        Ok(stop.drop_guard())
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, port: u16, stop: CancellationToken) {
        let handle = |stream, connection: Arc<keelson_net::Connection>| {
            let served = self
                .clone()
                .connection(stream, connection.remote(), port, stop.child_token());
            let served = AbortOnDropHandle::new(self.threads.spawn(Box::pin(served)));
            async { served.await? }
        };
        self.connections.serve_in(&listener, &self.tasks, handle).await;
    }

    async fn connection(
        self: Arc<Self>,
        stream: TcpStream,
        remote: SocketAddr,
        port: u16,
        stop: CancellationToken,
    ) -> Result<(), BoxError> {
        // This thread waits for the socket from now on.
        let mut stream = TcpStream::from_std(stream.into_std()?)?;
        let local = SocketAddr::new(stream.local_addr()?.ip().to_canonical(), port);
        let traits = self
            .table
            .load()
            .site(local)
            .map(|site| (site.tls, site.proxy_protocol, !site.streams.is_empty()));
        let (tls, has_proxy_header, has_streams) = traits.ok_or("no listener has this address")?;
        let mut client = Client::new(remote.ip(), tls, port);
        if has_proxy_header {
            let stated = timeout(HANDSHAKE_TIMEOUT, front::read_proxy_header(&mut stream)).await??;
            if let Some((ip, port)) = stated.filter(|_| is_in(&self.table.load().config.trusted, client.ip)) {
                // A load balancer that ends TLS says so only by the port.
                client = Client::new(ip, tls || port == 443, port);
            }
        }
        let mut peer = Peer {
            proxy: self,
            local,
            client,
            has_proxy_header,
            presented: None,
            tls,
            used: AtomicBool::new(false),
        };
        let mut stream: Box<dyn Stream> = if has_streams {
            let (hello, stream) = timeout(HANDSHAKE_TIMEOUT, Box::pin(stream::read_hello(stream))).await??;
            let destination = peer
                .proxy
                .table
                .load()
                .site(local)
                .map(|site| site.destination(&hello.server_name));
            match destination {
                Some(Destination::Http) => stream,
                Some(Destination::Stream { rule, terminates }) => {
                    return Box::pin(stream::relay(peer, &hello, stream, rule, terminates)).await;
                }
                Some(Destination::None) | None => return Err("no route has this server name".into()),
            }
        } else {
            Box::new(stream)
        };
        if tls {
            (stream, peer.presented) = Box::pin(tls::accept(&peer, stream, true)).await?;
        }
        serve(stream, peer, stop).await
    }
}

fn bind(port: u16, listen: &Listen) -> io::Result<TcpListener> {
    let listener = match listen((Ipv6Addr::UNSPECIFIED, port).into()) {
        Ok(listener) => listener,
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
        // The machine has no IPv6.
        Err(_) => listen((Ipv4Addr::UNSPECIFIED, port).into())?,
    };
    listener.set_nonblocking(true)?;
    // Accepted sockets inherit these options.
    sockopt::set_tcp_nodelay(&listener, true)?;
    sockopt::set_tcp_user_timeout(&listener, UNREAD_MS_MAX)?;
    TcpListener::from_std(listener)
}

async fn serve(stream: Box<dyn Stream>, peer: Peer, stop: CancellationToken) -> Result<(), BoxError> {
    let peer = Arc::new(peer);
    let (stream, body_length) = keelson_net::http::Escaping::new(stream);
    let service = hyper::service::service_fn(|request| {
        body_length.note(&request);
        peer.used.store(true, Ordering::Relaxed);
        let (request, unread_body) = keelson_net::http::UnreadBody::track(request);
        let response = request::answer(peer.clone(), request);
        async move { Ok::<_, std::convert::Infallible>(unread_body.discard_before(response.await?).await) }
    });
    let mut builder = ServerLimits::INGRESS.auto_builder();
    builder.http1().max_buf_size(HEAD_BYTES_MAX as usize);
    let mut connection = std::pin::pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
    let idle = || async {
        loop {
            for _ in 0..IDLE_STEPS {
                sleep(IDLE_PERIOD / IDLE_STEPS).await;
            }
            let busy = Arc::strong_count(&peer) > 1;
            if !peer.used.swap(busy, Ordering::Relaxed) && !busy {
                return;
            }
        }
    };
    let closing = async {
        stop.cancelled().await;
        if !peer.used.load(Ordering::Relaxed) {
            sleep(FIRST_REQUEST_GRACE).await;
        }
    };
    // The set polls only what was woken. Beside the connection, these two would be polled several times a request.
    let mut reasons = FuturesUnordered::from_iter([Either::Left(closing), Either::Right(idle())]);
    tokio::select! {
        biased;
        ended = &mut connection => return ended,
        _ = reasons.next() => {}
    }
    connection.as_mut().graceful_shutdown();
    tokio::select! {
        ended = connection => ended,
        () = idle() => Ok(()),
    }
}
