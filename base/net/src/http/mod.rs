//! HTTP on an accepted connection, with the limits of Go's server: the size of a head, and the time of silence.

mod activity;
mod metered;
mod request_body;
mod request_line;

pub(crate) use activity::Activity;
pub use activity::{HEAD_TIMEOUT, IDLE_TIMEOUT};
pub use metered::{Metered, TrackedBody};
pub use request_body::{RequestBody, UnreadBody};
pub use request_line::{BodyLength, Escaping};

use crate::Connection;
use crate::client::BoxError;
use crate::http2::ServerLimits;
use hyper::body::{Body, Incoming};
use hyper::header::CONTENT_LENGTH;
use hyper::{Method, Request, Response, StatusCode, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// The largest head of a request: Go's 1 MiB, and the slack that it adds.
pub const HEAD_BYTES_MAX: u32 = (1 << 20) + 4096;
/// Header lines of an HTTP/1 request, and header names of any. A `HeaderMap` panics at 24,576 names, and handlers add some.
pub const HEADERS_MAX: usize = 24_000;
/// How long a closing connection may stay without a request in flight. The client has this long to read the end of its
/// last response.
const CLOSING_IDLE_MAX: Duration = Duration::from_secs(5);
/// An HTTP/2 client that has vanished is noticed by a ping.
pub const PING_INTERVAL: Duration = Duration::from_secs(30);

/// Returns the builder of a server for HTTP/1.1 and HTTP/2, which allows `streams` requests at once on one connection.
pub fn builder(streams: u32) -> Builder<TokioExecutor> {
    let mut builder = ServerLimits::for_requests(streams).auto_builder();
    builder
        .http1()
        .header_read_timeout(None)
        .max_buf_size(HEAD_BYTES_MAX as usize)
        .max_headers(HEADERS_MAX);
    builder.http2().keep_alive_interval(PING_INTERVAL);
    builder
}

impl Connection {
    /// Returns when the client has sent no head in time, or has been idle for too long.
    pub async fn silent(&self) {
        self.activity.silent(IDLE_TIMEOUT).await;
    }

    /// Returns when a connection that was told to close need not be waited for any longer.
    pub async fn abandoned(&self) {
        tokio::time::sleep(CLOSING_IDLE_MAX).await;
        self.activity.silent(CLOSING_IDLE_MAX).await;
    }

    /// Responds to one request by `handle`, and counts it as in flight until its response has ended.
    pub fn respond<H, F, B>(
        &self,
        request: Request<Incoming>,
        handle: &H,
    ) -> impl Future<Output = Result<Response<TrackedBody<B>>, Infallible>> + use<H, F, B>
    where
        H: Fn(Request<RequestBody>) -> F,
        F: Future<Output = Response<B>>,
        B: Body,
    {
        // hyper leaves the body out by itself only in HTTP/1. In HTTP/2 a client resets the stream when it gets one.
        let omits_body = request.method() == Method::HEAD && request.version() == Version::HTTP_2;
        let _request = self.activity.begin(request.version() < Version::HTTP_2);
        let (request, unread_body) = UnreadBody::track(request);
        let handled = (request.headers().keys_len() <= HEADERS_MAX).then(|| handle(request));
        async move {
            let response = match handled {
                Some(handled) => {
                    let response = handled.await;
                    if omits_body {
                        without_body(response)
                    } else {
                        response.map(Some)
                    }
                }
                None => {
                    let mut refusal = Response::new(None);
                    *refusal.status_mut() = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
                    refusal
                }
            };
            let response = unread_body.discard_before(response).await;
            Ok(response.map(|body| TrackedBody { body, _request }))
        }
    }
}

/// Returns the response to HEAD: it states the length of the body, if that is known, and has none.
fn without_body<B: Body>(mut response: Response<B>) -> Response<Option<B>> {
    if let Some(length) = response.body().size_hint().exact().filter(|length| *length > 0) {
        response.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
    }
    response.map(|_| None)
}

/// Serves requests until the client leaves or stays silent, or until `stop`. Requests in flight may then finish.
pub async fn serve<S, H, F, B>(
    builder: &Builder<TokioExecutor>,
    stream: S,
    connection: Arc<Connection>,
    handle: H,
    stop: impl Future<Output = ()>,
) -> Result<(), BoxError>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    H: Fn(Request<RequestBody>) -> F + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data: Send, Error: Into<BoxError>> + Send + Unpin + 'static,
{
    let (stream, body_length) = Escaping::new(Metered::new(stream, connection.clone()));
    let shared = connection.clone();
    let service = hyper::service::service_fn(move |request| {
        body_length.note(&request);
        shared.respond(request, &handle)
    });
    let mut served = pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
    tokio::select! {
        biased;
        ended = served.as_mut() => return ended,
        () = connection.silent() => {}
        () = stop => {}
    }
    served.as_mut().graceful_shutdown();
    tokio::select! {
        ended = served => ended,
        () = connection.abandoned() => Ok(()),
    }
}

#[cfg(test)]
mod tests;
