//! One connection to a backend, HTTP/1.1, for one request.

use super::tls::{Tls, Trust};
use http::uri::{Authority, Scheme};
use http::{HeaderMap, Request, Response, Uri};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use keelson_client::Body;
use keelson_stdx::error_chain;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tower::ServiceExt;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const TLS_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a backend may take to answer a request to upgrade. Plain requests may take as long as their client waits.
pub(super) const UPGRADE_TIMEOUT: Duration = Duration::from_secs(60);
/// Idle connections are probed, so that a follower of logs learns that its node is gone.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVE_RETRIES_MAX: u32 = 4;
/// Largest head of an answer, in bytes.
const HEAD_BYTES_MAX: usize = 256 << 10;

/// Where a request goes to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Backend {
    /// An address or a name, without brackets.
    pub host: String,
    pub port: u16,
    /// `None` is plain HTTP.
    pub trust: Option<Trust>,
}

/// Why there is no answer; what is already known to the reader (what was asked, of whom) is not in it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("dial tcp {0}: {1}")]
    Dial(String, String),
    #[error("dial tcp {0}: i/o timeout")]
    DialTimeout(String),
    #[error("tls: {0}")]
    Tls(String),
    #[error("net/http: TLS handshake timeout")]
    TlsTimeout,
    #[error("{0}")]
    Http(String),
}

impl Backend {
    pub fn authority(&self) -> String {
        authority(&self.host, self.port)
    }

    pub fn scheme(&self) -> &'static str {
        if self.trust.is_some() { "https" } else { "http" }
    }

    pub fn route(&self, tls: &Tls) -> Route {
        Route {
            host: self.host.clone(),
            port: self.port,
            tls: self.trust.map(|trust| (self.host.clone(), tls.config(trust))),
            headers: HeaderMap::new(),
        }
    }

    /// [`Route::send`] of its route.
    pub async fn send(&self, tls: &Tls, request: Request<Body>) -> Result<Response<Incoming>, Error> {
        self.route(tls).send(request).await
    }
}

fn authority(host: &str, port: u16) -> String {
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

/// A place with all that a connection to it takes.
pub(crate) struct Route {
    /// An address or a name, without brackets.
    pub host: String,
    pub port: u16,
    /// The name that the certificate must be for, and what else is asked and shown. `None` is plain HTTP.
    pub tls: Option<(String, Arc<ClientConfig>)>,
    /// Put on each request in the place of what the client sent under these names.
    pub headers: HeaderMap,
}

impl Route {
    pub fn authority(&self) -> String {
        authority(&self.host, self.port)
    }

    async fn tcp(&self) -> Result<TcpStream, Error> {
        let authority = self.authority();
        let failed = |e: &dyn std::fmt::Display| Error::Dial(authority.clone(), e.to_string());
        let mut connector = HttpConnector::new();
        connector.enforce_http(false);
        connector.set_nodelay(true);
        connector.set_keepalive(Some(KEEPALIVE_IDLE));
        connector.set_keepalive_interval(Some(KEEPALIVE_INTERVAL));
        connector.set_keepalive_retries(Some(KEEPALIVE_RETRIES_MAX));
        let uri = Uri::builder()
            .scheme(Scheme::HTTP)
            .authority(Authority::try_from(authority.as_str()).map_err(|e| failed(&e))?)
            .path_and_query("/")
            .build()
            .map_err(|e| failed(&e))?;
        match tokio::time::timeout(CONNECT_TIMEOUT, connector.oneshot(uri)).await {
            Ok(Ok(io)) => Ok(io.into_inner()),
            Ok(Err(e)) => Err(failed(&plain(&e))),
            Err(_) => Err(Error::DialTimeout(authority)),
        }
    }

    /// Opens a connection, which lasts until the sender is dropped.
    pub async fn connect(&self) -> Result<http1::SendRequest<Body>, Error> {
        let tcp = self.tcp().await?;
        let Some((name, config)) = &self.tls else {
            return handshake(tcp).await;
        };
        let name = ServerName::try_from(name.clone()).map_err(|e| Error::Tls(e.to_string()))?;
        let connector = tokio_rustls::TlsConnector::from(config.clone());
        match tokio::time::timeout(TLS_TIMEOUT, connector.connect(name, tcp)).await {
            Ok(Ok(stream)) => handshake(stream).await,
            Ok(Err(e)) => Err(Error::Tls(e.to_string())),
            Err(_) => Err(Error::TlsTimeout),
        }
    }

    /// Sends a request whose URI is a path and query. The connection lasts as long as the answer's body, or as
    /// what it is upgraded to.
    pub async fn send(&self, mut request: Request<Body>) -> Result<Response<Incoming>, Error> {
        let mut sender = self.connect().await?;
        request.headers_mut().extend(self.headers.clone());
        sender
            .send_request(request)
            .await
            .map_err(|e| Error::Http(error_chain(&e)))
    }
}

async fn handshake<T>(io: T) -> Result<http1::SendRequest<Body>, Error>
where
    T: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send + 'static,
{
    let (sender, connection) = http1::Builder::new()
        .max_buf_size(HEAD_BYTES_MAX)
        .handshake(TokioIo::new(io))
        .await
        .map_err(|e| Error::Http(error_chain(&e)))?;
    tokio::spawn(async move {
        if let Err(e) = connection.with_upgrades().await {
            tracing::debug!(error = %e, "a connection to a backend ended");
        }
    });
    Ok(sender)
}

/// Why a connection was not made, in the words that clients look for (Go's).
fn plain(e: &(dyn std::error::Error + 'static)) -> String {
    let mut cause = Some(e);
    while let Some(c) = cause {
        match c.downcast_ref::<std::io::Error>().map(std::io::Error::kind) {
            Some(std::io::ErrorKind::ConnectionRefused) => return "connect: connection refused".into(),
            Some(std::io::ErrorKind::HostUnreachable) => return "connect: no route to host".into(),
            Some(std::io::ErrorKind::NetworkUnreachable) => return "connect: network is unreachable".into(),
            _ => cause = c.source(),
        }
    }
    error_chain(e)
}
