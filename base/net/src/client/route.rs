//! One connection: TCP, a proxy's tunnel, and TLS. Errors have Go's wording.

use super::proxy::Proxy;
use super::{Body, BoxError, BoxFuture};
use crate::tls::{self, ClientConfig, HANDSHAKE_TIMEOUT};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use keelson_stdx::secret;
use rustix::net::sockopt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, timeout, timeout_at};

/// Idle connections are probed, so that a follower of logs learns that its node is gone.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVE_PROBES: u32 = 4;
const NOT_TLS: &str = "http: server gave HTTP response to HTTPS client";

/// A stream of bytes of any kind.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}
/// A connection.
pub type Stream = Box<dyn Io>;

/// The versions of HTTP that a TLS handshake offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alpn {
    Http1,
    Http2,
    Both,
}

/// All that it takes to open a connection.
#[derive(Clone)]
pub struct Route {
    /// An address or a name, without brackets.
    pub host: String,
    pub port: u16,
    /// The name that the certificate must have, and the settings. `None` is plain TCP.
    pub tls: Option<(String, Arc<ClientConfig>)>,
    /// The address to call from, if it matters.
    pub local: Option<IpAddr>,
    /// For the lookup and the TCP handshake.
    pub connect_timeout: Duration,
    /// Takes the place of TCP.
    pub tunnel: Option<super::Tunnel>,
    /// How the connection leaves the machine, unless there is a tunnel.
    pub egress: super::Egress,
    pub(super) proxy: Option<Proxy>,
}

/// `host:port`, with brackets where they are needed.
pub fn authority(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// Whether a connection failed because the server does not speak TLS.
pub fn is_not_tls(error: &io::Error) -> bool {
    error.to_string() == NOT_TLS
}

impl Route {
    /// Straight to `host`, with TLS if there are settings for it.
    pub fn new(host: &str, port: u16, tls: Option<Arc<ClientConfig>>) -> Route {
        Route {
            host: host.to_owned(),
            port,
            tls: tls.map(|config| (host.to_owned(), config)),
            local: None,
            connect_timeout: Duration::from_secs(30),
            tunnel: None,
            egress: super::Egress::default(),
            proxy: None,
        }
    }

    /// To the host and port of a URL. `tls` is used if its scheme is `https`.
    pub fn for_url(url: &str, tls: Option<Arc<ClientConfig>>) -> io::Result<Route> {
        let invalid = |why: BoxError| {
            let message = secret::hide(&format!("{url}: {why}"), secret::url_credentials(url));
            io::Error::new(ErrorKind::InvalidInput, message)
        };
        let uri = url
            .parse()
            .map_err(|error: http::uri::InvalidUri| invalid(error.into()))?;
        let origin = super::Origin::new(&uri, None).map_err(invalid)?;
        if origin.is_tls && tls.is_none() {
            return Err(invalid("no certificates are configured for TLS".into()));
        }
        Ok(Route::new(&origin.host, origin.port, tls.filter(|_| origin.is_tls)))
    }

    /// Opens the connection. Also returns whether TLS has agreed on HTTP/2.
    pub fn connect(&self, alpn: Alpn) -> BoxFuture<'_, io::Result<(Stream, bool)>> {
        Box::pin(async move {
            if let Some(tunnel) = &self.tunnel {
                return self
                    .secure(timeout(self.connect_timeout, tunnel.open()).await??, alpn)
                    .await;
            }
            match &self.proxy {
                Some(proxy) => self.secure(proxy.open(self).await?, alpn).await,
                None => self.secure(self.dial().await?, alpn).await,
            }
        })
    }

    /// Opens a connection for HTTP/1.1.
    pub async fn connect_http1(&self) -> io::Result<SendRequest<Body>> {
        http1(self.connect(Alpn::Http1).await?.0).await
    }

    /// Adds this route's TLS, if it has any, to an open stream.
    pub fn secure(&self, stream: Stream, alpn: Alpn) -> BoxFuture<'_, io::Result<(Stream, bool)>> {
        Box::pin(async move {
            let Some((name, config)) = &self.tls else {
                return Ok((stream, false));
            };
            let mut config = ClientConfig::clone(config);
            let offers = [(alpn != Alpn::Http1, "h2"), (alpn != Alpn::Http2, "http/1.1")];
            config.alpn_protocols = offers
                .iter()
                .filter(|(is, _)| *is)
                .map(|(_, name)| Vec::from(*name))
                .collect();
            let name = name
                .clone()
                .try_into()
                .map_err(|_| io::Error::other(format!("tls: invalid server name {name:?}")))?;
            match timeout(
                HANDSHAKE_TIMEOUT,
                tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream),
            )
            .await
            {
                Ok(Ok(stream)) => {
                    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
                    Ok((Box::new(stream), is_http2))
                }
                Ok(Err(error)) => Err(match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                    Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
                        io::Error::other(NOT_TLS)
                    }
                    _ => io::Error::new(error.kind(), tls::describe(&error)),
                }),
                Err(_) => Err(io::Error::new(ErrorKind::TimedOut, "net/http: TLS handshake timeout")),
            }
        })
    }

    /// Returns this route with another egress.
    #[must_use]
    pub fn with_egress(self, egress: &super::Egress) -> Route {
        Route {
            egress: egress.clone(),
            ..self
        }
    }

    /// Opens the connection through the egress, without TLS.
    pub(super) async fn dial(&self) -> io::Result<Stream> {
        let Some(open) = &self.egress.0 else {
            return Ok(Box::new(self.tcp().await?));
        };
        let address = authority(&self.host, self.port);
        timeout(self.connect_timeout, open(address.clone()))
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(|error| {
                io::Error::new(
                    error.kind(),
                    format!("dial {address} through the egress proxy: {error}"),
                )
            })
    }

    /// The TCP connection alone.
    pub async fn tcp(&self) -> io::Result<TcpStream> {
        self.try_addresses().await.map_err(|error| {
            let why = match error.kind() {
                ErrorKind::TimedOut => "i/o timeout".to_owned(),
                _ if error.raw_os_error().is_some() => format!("connect: {}", keelson_stdx::io_text(&error)),
                _ => error.to_string(),
            };
            io::Error::new(
                error.kind(),
                format!("dial tcp {}: {why}", authority(&self.host, self.port)),
            )
        })
    }

    async fn try_addresses(&self) -> io::Result<TcpStream> {
        let deadline = Instant::now() + self.connect_timeout;
        let found = timeout_at(deadline, tokio::net::lookup_host((&*self.host, self.port))).await??;
        let addresses = Vec::from_iter(found.filter(|to| self.local.is_none_or(|from| from.is_ipv4() == to.is_ipv4())));
        let mut failure = io::Error::other("no suitable address found");
        for (left, address) in (1..=addresses.len() as u32).rev().zip(addresses) {
            // An address that drops packets must leave time for the others.
            match timeout(
                deadline.duration_since(Instant::now()) / left,
                self.try_address(address),
            )
            .await
            {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => failure = error,
                Err(elapsed) => failure = elapsed.into(),
            }
        }
        Err(failure)
    }

    async fn try_address(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let socket = if address.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        if let Some(local) = self.local {
            socket.bind(SocketAddr::new(local, 0))?;
        }
        let stream = socket.connect(address).await?;
        // The kernel may choose the called port as the source of a call on loopback. The socket then connects to itself,
        // and keeps the port's owner from coming back.
        if stream.local_addr()? == address {
            stream.set_zero_linger()?;
            return Err(rustix::io::Errno::CONNREFUSED.into());
        }
        stream.set_nodelay(true)?;
        sockopt::set_socket_keepalive(&stream, true)?;
        sockopt::set_tcp_keepidle(&stream, KEEPALIVE_IDLE)?;
        sockopt::set_tcp_keepintvl(&stream, KEEPALIVE_INTERVAL)?;
        sockopt::set_tcp_keepcnt(&stream, KEEPALIVE_PROBES)?;
        Ok(stream)
    }
}

/// Speaks HTTP/1.1 on a stream. The connection lasts as long as the sender, a response's body, or an upgrade.
pub fn http1(stream: Stream) -> BoxFuture<'static, io::Result<SendRequest<Body>>> {
    Box::pin(async move {
        let (sender, connection) = Builder::new()
            .handshake(TokioIo::new(stream))
            .await
            .map_err(io::Error::other)?;
        tokio::spawn(async move {
            if let Err(error) = connection.with_upgrades().await {
                tracing::debug!(%error, "an HTTP/1.1 connection ended");
            }
        });
        Ok(sender)
    })
}
