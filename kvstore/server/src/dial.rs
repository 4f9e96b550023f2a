//! Calling others: a byte stream to a URL, plain or with TLS, and on it a gRPC channel or one HTTP request.

use bytes::Bytes;
use http::Uri;
use http_body_util::{BodyExt, Empty, Limited};
use keelson_grpc::Dialer;
pub use keelson_net::client::Io;
use keelson_net::client::{Alpn, BoxError, Route, Stream, http1};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint};

/// Largest body that is read of an answer, bytes.
const BODY_BYTES_MAX: usize = 1 << 20;

pub type Tls = Option<Arc<rustls::ClientConfig>>;

/// How one calls others.
#[derive(Clone, Default)]
pub struct Caller {
    pub tls: Tls,
    /// The address to call from, if it matters.
    pub local: Option<IpAddr>,
    pub connect_timeout: Duration,
}

/// `http`, `https`, `unix` and `unixs` URLs.
async fn connect(url: &str, tls: &Tls, local: Option<IpAddr>, alpn: Alpn) -> std::io::Result<Stream> {
    let (route, socket) = match url.split_once("://") {
        Some(("unix", path)) => ("http://localhost", Some(path)),
        Some(("unixs", path)) => ("https://localhost", Some(path)),
        _ => (url, None),
    };
    let mut route = Route::for_url(route, tls.clone())?;
    route.local = local;
    let (stream, _) = match socket {
        Some(path) => route.secure(Box::new(UnixStream::connect(path).await?), alpn).await?,
        None => route.connect(alpn).await?,
    };
    Ok(stream)
}

/// A gRPC channel that connects when it is used, and again when the connection is lost.
pub fn channel(url: &str, tls: &Tls, connect_timeout: Duration) -> Result<Channel, String> {
    let caller = Caller {
        tls: tls.clone(),
        local: None,
        connect_timeout,
    };
    channel_with(url, &caller, |endpoint| endpoint)
}

/// The same, with settings of its own.
pub fn channel_with(url: &str, caller: &Caller, tune: impl FnOnce(Endpoint) -> Endpoint) -> Result<Channel, String> {
    // The connector knows where to go; this names the authority only.
    let endpoint = Endpoint::from_static("http://member.invalid").connect_timeout(caller.connect_timeout);
    let endpoint = tune(endpoint);
    let endpoint = match url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")) {
        Some(authority) => {
            let origin: Uri = format!("http://{authority}")
                .parse()
                .map_err(|e| format!("{url}: {e}"))?;
            endpoint.origin(origin)
        }
        None => endpoint,
    };
    let (url, tls, local) = (url.to_owned(), caller.tls.clone(), caller.local);
    let dialer = Dialer::new(move || {
        let (url, tls) = (url.clone(), tls.clone());
        async move { connect(&url, &tls, local, Alpn::Http2).await }
    });
    Ok(dialer.lazy(&endpoint))
}

/// The answer to a plain GET.
pub struct Answer {
    pub status: http::StatusCode,
    pub headers: http::HeaderMap,
    pub body: Bytes,
}

/// One HTTP/1.1 request on a connection of its own.
pub async fn get(url: &str, path: &str, tls: &Tls, timeout: Duration) -> Result<Answer, String> {
    let exchange = async {
        let mut sender = http1(connect(url, tls, None, Alpn::Http1).await?).await?;
        let request =
            http::Request::get(path).header(http::header::HOST, url.split_once("://").map_or(url, |(_, rest)| rest));
        let (parts, body) = sender
            .send_request(request.body(Empty::new().map_err(Into::into).boxed())?)
            .await?
            .into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await?.to_bytes();
        Ok::<_, BoxError>(Answer {
            status: parts.status,
            headers: parts.headers,
            body,
        })
    };
    let outcome = tokio::time::timeout(timeout, exchange)
        .await
        .map_err(|_| format!("no answer within {timeout:?}"))?;
    outcome.map_err(|error| error.to_string())
}
