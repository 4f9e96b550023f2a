//! One connection of a client, from its handshake to its end.
//!
//! HTTP/2 is most of it. A request that is answered at once is answered where it was read, without a task of its own, and
//! what a connection has to say leaves in one write: one TLS record instead of one for each frame.

use crate::endpoints::{Api, Peer};
use crate::tls::Tls;
use http::{HeaderValue, Request, Response, StatusCode, Version, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use keelson_client::Body;
use keelson_client::transport::BoxError;
use keelson_net::{Gathered, gather};
use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

/// How long a client may take to say who it is.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Streams of one HTTP/2 connection (upstream: http2-max-streams-per-connection).
const STREAMS_MAX: u32 = 1000;
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 1 << 20;

/// How long a draining server waits for the first request of a connection that it has accepted.
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(1);
/// HTTP/1.1 has no GOAWAY. A client that sends within this time is answered and told to close.
const KEEPALIVE_LINGER: Duration = Duration::from_millis(100);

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

/// Serves until the client leaves, or until the server drains and the requests in flight are answered.
pub(crate) async fn connection(stream: TcpStream, tls: &Tls, api: Arc<Api>) -> Result<(), BoxError> {
    stream.set_nodelay(true)?;
    let address = stream.peer_addr()?.ip().to_canonical();
    let serving = tls.serving();
    let acceptor = tokio_rustls::TlsAcceptor::from(serving.config.clone());
    let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await??;
    let chain = stream.get_ref().1.peer_certificates();
    if let Some(left) = chain.and_then(|c| crate::auth::x509::seconds_left(c.first()?)) {
        api.metrics.certificate_seconds.observe(left);
    }
    let caller = serving.caller(tls.front_proxy.as_ref(), chain);
    let (peer, proxy) = (Arc::new(Peer(caller.user)), caller.proxy);
    let drain = Arc::new(Drain {
        begun: api.registry.draining.child_token(),
        used: Notify::new(),
    });
    let shared = drain.clone();
    let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
        shared.used.notify_one();
        let http1 = (request.version() < Version::HTTP_2).then(|| shared.clone());
        let named = proxy.as_ref().and_then(|p| p.take_user(request.headers_mut()));
        let peer = named.map_or_else(|| peer.clone(), |user| Arc::new(Peer(Some(user))));
        let request = request.map(|b| b.map_err(|e| -> BoxError { Box::new(e) }).boxed());
        let answer = api.clone().handle(peer, address, request);
        async move {
            let mut response = answer.await;
            if let Some(drain) = http1 {
                drain.announce(&mut response);
            }
            Ok::<_, Infallible>(response)
        }
    });
    match stream.get_ref().1.alpn_protocol() {
        Some(b"h2") => serve_http2(stream, service, &drain).await,
        _ => serve_any(stream, service, &drain).await,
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
    gathered: &Gathered<TlsStream<TcpStream>>,
) -> Result<(), BoxError>
where
    F: Future<Output = hyper::Result<()>>,
{
    poll_fn(|cx| {
        let outcome = connection.as_mut().poll(cx);
        match (outcome, gathered.poll_push(cx)) {
            (Poll::Ready(outcome), _) => Poll::Ready(outcome.map_err(Into::into)),
            (Poll::Pending, Poll::Ready(Err(e))) => Poll::Ready(Err(e.into())),
            (Poll::Pending, _) => Poll::Pending,
        }
    })
    .await
}

async fn serve_http2<S, F>(stream: TlsStream<TcpStream>, service: S, drain: &Drain) -> Result<(), BoxError>
where
    S: hyper::service::Service<Request<Incoming>, Response = Response<Body>, Error = Infallible, Future = F>,
    F: Future<Output = Result<Response<Body>, Infallible>> + Send + 'static,
{
    let (io, gathered) = gather(stream);
    let mut builder = http2::Builder::new(HereOrTask);
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .keep_alive_interval(KEEPALIVE_INTERVAL);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(io), service));
    tokio::select! {
        ended = pushed(&mut connection, &gathered) => return ended,
        () = drain.due() => connection.as_mut().graceful_shutdown(),
    }
    pushed(&mut connection, &gathered).await
}

/// HTTP/1.1, which may leave HTTP, and HTTP/2 of those who do not announce it.
async fn serve_any<S, F>(stream: TlsStream<TcpStream>, service: S, drain: &Drain) -> Result<(), BoxError>
where
    S: hyper::service::Service<Request<Incoming>, Response = Response<Body>, Error = Infallible, Future = F>,
    F: Future<Output = Result<Response<Body>, Infallible>> + Send + 'static,
{
    let mut builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .keep_alive_interval(KEEPALIVE_INTERVAL);
    let lingered = async {
        drain.due().await;
        tokio::time::sleep(KEEPALIVE_LINGER).await;
    };
    let mut connection = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
    tokio::select! {
        ended = connection.as_mut() => return ended,
        () = lingered => connection.as_mut().graceful_shutdown(),
    }
    connection.await
}
