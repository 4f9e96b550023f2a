//! One connection of a client, from its handshake to its end.
//!
//! HTTP/2 is most of it. A request that is answered at once is answered where it was read, without a task of its own, and
//! what a connection has to say leaves in one write: one TLS record instead of one for each frame.

use crate::endpoints::{Api, Peer};
use crate::flow_control::PacedRenewal;
use crate::registry::renewal;
use crate::tls::{Caller, Serving, Tls};
use crate::write_spreading::WritesInFlight;
use futures::future::BoxFuture;
use http::{HeaderValue, Request, Response, StatusCode, Version, header};
use http_body_util::BodyExt;
use hyper::rt::Executor;
use hyper_util::rt::TokioIo;
use jiff::Timestamp;
use keelson_client::Body;
use keelson_client::transport::BoxError;
use keelson_net::http::{Metered, PING_INTERVAL, RequestBody};
use keelson_net::http2::ServerLimits;
use keelson_net::time_grid::WholeSecondTimer;
use keelson_net::tls::{CertificateDer, TlsStream, accept, client_chain};
use keelson_net::{Connection, DeferrableSocket, EverySecond, Gather, Gathered, gather, when_woken};
use keelson_pki::Certificate;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Streams of one HTTP/2 connection (upstream: http2-max-streams-per-connection).
const STREAMS_MAX: u32 = 1000;

/// How long a draining server waits for the first request of a connection that it has accepted.
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(1);
/// HTTP/1.1 has no GOAWAY. A client that sends within this time is answered and told to close.
const KEEPALIVE_LINGER: Duration = Duration::from_millis(100);

type Io = Metered<TlsStream<DeferrableSocket>>;

/// Decides when a connection stops taking requests.
struct Drain {
    begun: CancellationToken,
    used: Notify,
}

impl Drain {
    async fn due(&self) {
        self.begun.cancelled().await;
        let _ = tokio::time::timeout(FIRST_REQUEST_WAIT, self.used.notified()).await;
    }

    fn announce(&self, response: &mut Response<Body>) {
        if self.begun.is_cancelled() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
            response
                .headers_mut()
                .insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
    }
}

type Verified = (Arc<Peer>, Arc<Serving>, std::ops::Range<Timestamp>);

/// The certificates that a client showed in its handshake.
struct Certificates {
    tls: Arc<Tls>,
    chain: Vec<CertificateDer<'static>>,
    connection: Arc<Connection>,
    verdict: EverySecond<Arc<Peer>>,
    /// The last verification, and the files and the times for which it holds. It costs more than a node's heartbeat.
    verified: parking_lot::Mutex<Option<Verified>>,
}

impl Certificates {
    /// Who sends this request. A certificate counts only while it is valid and its authority is trusted.
    fn peer(&self, headers: &mut http::HeaderMap) -> Arc<Peer> {
        let peer = |caller| {
            let connection = Some(self.connection.clone());
            Arc::new(Peer { caller, connection })
        };
        let certified = self.verdict.get(|| match self.chain.is_empty() {
            true => peer(Caller::default()),
            false => match (&mut *self.verified.lock(), Timestamp::now()) {
                (Some((peer, files, times)), now) if times.contains(&now) && self.tls.is_serving(files) => peer.clone(),
                (verified, now) => {
                    let serving = self.tls.serving();
                    let times = now..serving.next_change(&self.chain, now);
                    let caller = serving.caller(self.tls.front_proxy.as_ref(), &self.chain);
                    verified.insert((peer(caller), serving, times)).0.clone()
                }
            },
        });
        match certified
            .caller
            .proxy
            .as_ref()
            .and_then(|proxy| proxy.take_user(headers))
        {
            Some(user) => peer(Caller::from_user(user)),
            None => certified,
        }
    }
}

/// Serves until the client leaves or stays silent, or until the server drains and the requests in flight are answered.
pub(crate) async fn serve(
    stream: TcpStream,
    connection: Arc<Connection>,
    tls: Arc<Tls>,
    api: Arc<Api>,
) -> Result<(), BoxError> {
    stream.set_nodelay(true)?;
    let stream = DeferrableSocket::new(stream, api.flow_control.read_rounds());
    // Each stage is boxed. As one future they would take 47 KB for as long as the connection lasts.
    let served = {
        let (stream, leaf) = Box::pin(accept_and_admit(stream, &tls, &api)).await?;
        serve_requests(stream, leaf, connection, tls, api)
    };
    served.await
}

/// Completes the handshake, and waits until the connection may be read. It returns the client's own certificate too.
async fn accept_and_admit(
    stream: DeferrableSocket,
    tls: &Tls,
    api: &Api,
) -> Result<(TlsStream<DeferrableSocket>, Option<Certificate>), BoxError> {
    // Boxed, so that a waiting connection does not keep the memory of its handshake.
    let stream = Box::pin(accept(stream, |_| Ok(tls.serving().config.clone()))).await?;
    let leaf = client_chain(&stream)
        .first()
        .and_then(|der| Certificate::from_der(der).ok());
    // The probes of workers use HTTP/1.1. If they waited, they would time out and connect again and again.
    if let Some(node) = leaf.as_ref().and_then(claimed_node).filter(|_| is_http2(&stream)) {
        let admitted = api.flow_control.admit_connection(node);
        api.registry.draining.run_until_cancelled(admitted).await;
    }
    Ok((stream, leaf))
}

fn is_http2(stream: &TlsStream<DeferrableSocket>) -> bool {
    stream.get_ref().1.alpn_protocol() == Some(b"h2")
}

/// Returns the node that a certificate names. It is unverified, and only decides when a connection is read, and how
/// responses are written.
fn claimed_node(certificate: &Certificate) -> Option<&str> {
    certificate.subject.common_name().strip_prefix("system:node:")
}

fn serve_requests(
    stream: TlsStream<DeferrableSocket>,
    leaf: Option<Certificate>,
    connection: Arc<Connection>,
    tls: Arc<Tls>,
    api: Arc<Api>,
) -> BoxFuture<'static, Result<(), BoxError>> {
    let address = connection.remote().ip();
    let chain = client_chain(&stream);
    let is_node = leaf.as_ref().and_then(claimed_node).is_some();
    if let Some(left) = leaf
        .map(|leaf| leaf.not_after.duration_since(Timestamp::now()).as_secs_f64())
        .filter(|left| *left > 0.0)
    {
        api.metrics.certificate_seconds.observe(left);
    }
    let certificates = Certificates {
        tls,
        chain,
        connection: connection.clone(),
        verdict: EverySecond::default(),
        verified: Default::default(),
    };
    let drain = Arc::new(Drain {
        begun: api.registry.draining.child_token(),
        used: Notify::new(),
    });
    let is_http2 = is_http2(&stream);
    // An HTTP/1.1 connection may become a stream that two tasks share, and a connection of a proxy has many users.
    let read_switch = (is_node && is_http2).then(|| stream.get_ref().0.switch());
    let shared = drain.clone();
    let writes = WritesInFlight::new(tokio::runtime::Handle::current().metrics().num_workers());
    let handle = move |mut request: Request<RequestBody>| {
        shared.used.notify_one();
        let http1 = (request.version() < Version::HTTP_2).then(|| shared.clone());
        let peer = certificates.peer(request.headers_mut());
        let write = writes.begin(request.method());
        let is_of_lease = request.uri().path().starts_with(renewal::PATH_PREFIX);
        if let Some(read_switch) = read_switch.as_ref().filter(|_| !is_of_lease) {
            read_switch.read_promptly();
        }
        let read_switch = read_switch.as_ref().filter(|_| is_of_lease).cloned();
        let request = request.map(|b| b.map_err(|e| -> BoxError { Box::new(e) }).boxed());
        let answer = api.clone().handle(peer, address, request);
        async move {
            if let Some(write) = &write {
                write.leave_busy_connection().await;
            }
            let mut response = answer.await;
            if let Some(read_switch) = read_switch {
                match response.extensions().get() {
                    Some(PacedRenewal) => read_switch.defer(),
                    None => read_switch.read_promptly(),
                }
            }
            if is_node {
                // Keeps them out of the table of HTTP/2.
                response
                    .headers_mut()
                    .values_mut()
                    .for_each(|value| value.set_sensitive(true));
            }
            if let Some(drain) = http1 {
                drain.announce(&mut response);
            }
            response
        }
    };
    if is_http2 {
        let io = gather(Metered::new(stream, connection.clone()));
        Box::pin(serve_http2(io, connection, handle, drain, is_node))
    } else {
        Box::pin(serve_any(stream, connection, handle, drain))
    }
}

/// Answers at once what can be. Anything else gets a task, which registers a waker of its own.
#[derive(Clone)]
struct HereOrTask;

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for HereOrTask {
    fn execute(&self, answering: F) {
        let mut answering = Box::pin(answering);
        let mut context = Context::from_waker(Waker::noop());
        if answering.as_mut().poll(&mut context).is_pending() {
            tokio::spawn(answering);
        }
    }
}

/// Polls a connection; whatever it has to say then goes out.
async fn pushed<F>(
    connection: &mut std::pin::Pin<&mut F>,
    gathered: &Gathered<Io>,
    is_node: bool,
) -> Result<(), BoxError>
where
    F: Future<Output = hyper::Result<()>>,
{
    let mut has_waited = false;
    poll_fn(|cx| {
        // One change wakes several watches of a node. The first wakes this task, which would run before the others.
        has_waited = is_node && !has_waited;
        if has_waited {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let outcome = connection.as_mut().poll(cx);
        match (outcome, gathered.poll_push(cx)) {
            (Poll::Ready(outcome), _) => Poll::Ready(outcome.map_err(Into::into)),
            (Poll::Pending, Poll::Ready(Err(e))) => Poll::Ready(Err(e.into())),
            (Poll::Pending, _) => Poll::Pending,
        }
    })
    .await
}

async fn serve_http2<F: Future<Output = Response<Body>> + Send + 'static>(
    (io, gathered): (Gather<Io>, Gathered<Io>),
    connection: Arc<Connection>,
    handle: impl Fn(Request<RequestBody>) -> F + 'static,
    drain: Arc<Drain>,
    is_node: bool,
) -> Result<(), BoxError> {
    let mut builder = ServerLimits::for_requests(STREAMS_MAX).builder(HereOrTask);
    builder.timer(WholeSecondTimer).keep_alive_interval(PING_INTERVAL);
    if is_node {
        // The tables of header compression would take 15 KB for each node, and save it little.
        builder.header_table_size(0).auto_date_header(false);
    }
    let shared = connection.clone();
    let service = hyper::service::service_fn(move |request| shared.respond(request, &handle));
    let mut served = pin!(builder.serve_connection(TokioIo::new(io), service));
    let shutdown_is_due = when_woken(async {
        tokio::select! {
            () = connection.silent() => {}
            () = drain.due() => {}
        }
    });
    tokio::select! {
        ended = pushed(&mut served, &gathered, is_node) => return ended,
        () = shutdown_is_due => {}
    }
    served.as_mut().graceful_shutdown();
    tokio::select! {
        ended = pushed(&mut served, &gathered, is_node) => ended,
        () = connection.abandoned() => Ok(()),
    }
}

/// HTTP/1.1, which may leave HTTP, and HTTP/2 of those who do not announce it.
async fn serve_any<F: Future<Output = Response<Body>> + Send + 'static>(
    stream: TlsStream<DeferrableSocket>,
    connection: Arc<Connection>,
    handle: impl Fn(Request<RequestBody>) -> F + 'static,
    drain: Arc<Drain>,
) -> Result<(), BoxError> {
    let builder = keelson_net::http::builder(STREAMS_MAX);
    let lingered = async {
        drain.due().await;
        tokio::time::sleep(KEEPALIVE_LINGER).await;
    };
    keelson_net::http::serve(&builder, stream, connection, handle, lingered).await
}
