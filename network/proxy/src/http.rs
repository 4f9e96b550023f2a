//! The plain HTTP server behind health checks and metrics.

use crate::{Family, Listen};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// Connections to one port at once. A further one takes the place of one from the address that holds the most.
const CONNECTIONS_MAX: usize = 64;
/// A connection carries one request, and may take this long.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a port that another program holds is tried.
const BIND_RETRY: Duration = Duration::from_secs(2);

pub const JSON: &str = "application/json";
pub const TEXT: &str = "text/plain; charset=utf-8";

pub type Response = hyper::Response<Full<Bytes>>;

/// What one port serves.
pub trait Pages: Send + Sync {
    fn get(&self, path: &str, headers: &hyper::HeaderMap) -> Response;

    /// Whether connections to this address of the node are answered.
    fn answers_on(&self, _ip: IpAddr) -> bool {
        true
    }
}

pub fn response(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// The answer to a health check.
pub fn health(is_healthy: bool, body: &serde_json::Value) -> Response {
    response(
        if is_healthy {
            StatusCode::OK
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        },
        JSON,
        body.to_string(),
    )
}

/// An unspecified address stands for both families, where the machine has both.
pub fn bind(listen: Listen, mut address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip().is_unspecified() && Family::V6.is_supported() {
        address.set_ip(Ipv6Addr::UNSPECIFIED.into());
    }
    let listener = listen(address)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

/// Tries until the port is free.
pub async fn bind_later(listen: Listen, address: SocketAddr) -> TcpListener {
    loop {
        tokio::time::sleep(BIND_RETRY).await;
        if let Ok(listener) = bind(listen, address) {
            return listener;
        }
    }
}

/// Dropping the future closes the port and its connections.
pub async fn serve(listener: TcpListener, pages: Arc<dyn Pages>) -> Infallible {
    let handle = |stream, _| {
        let exchanged = tokio::time::timeout(CONNECTION_TIMEOUT, exchange(stream, pages.clone()));
        async { exchanged.await.map(drop) }
    };
    keelson_net::Connections::new(CONNECTIONS_MAX)
        .serve(&listener, handle)
        .await
}

/// An error is the client's: it went away or sent no HTTP.
async fn exchange(stream: TcpStream, pages: Arc<dyn Pages>) -> hyper::Result<()> {
    if !stream
        .local_addr()
        .is_ok_and(|a| pages.answers_on(a.ip().to_canonical()))
    {
        return Ok(());
    }
    let service = service_fn(move |request: Request<Incoming>| {
        std::future::ready(Ok::<_, Infallible>(pages.get(request.uri().path(), request.headers())))
    });
    hyper::server::conn::http1::Builder::new()
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service)
        .await
}
