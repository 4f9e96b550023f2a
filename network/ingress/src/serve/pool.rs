//! The connections to one endpoint.

use super::body::Upload;
use super::{BoxError, HEAD_BYTES_MAX, Stream, tls};
use crate::backends::Endpoint;
use crate::guard::Permit;
use crate::limits::RESPONSE_HEADERS_MAX;
use crate::routing::rule::{BackendTls, Protocol};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::TokioIo;
use keelson_net::http2::{ReadAhead, client_builder};
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::ThreadId;
use std::time::Duration;
use tokio::time::Instant;

const IDLE_CONNECTIONS_MAX: usize = 256;
/// How long an unused connection is kept.
pub const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// A request that cannot be repeated gets only a connection that was used within this time. Common servers close idle
/// connections after two seconds or more, and a request that crosses the close is lost.
pub const RECENTLY: Duration = Duration::from_secs(1);
/// Servers commonly allow 100 streams or more on a connection.
const STREAMS_MAX: usize = 100;

/// How a connection is made.
#[derive(Clone, Copy)]
pub(super) struct Link<'a> {
    pub protocol: Protocol,
    pub tls: Option<&'a BackendTls>,
    /// The name of an external backend.
    pub name: Option<&'a str>,
}

/// What requests must agree on to share a connection: one that is unverified, or has shown another route's
/// certificate, is not as good as any. One of another thread would wake that thread for each request. The
/// connections for a cluster IP may lead to different pods.
type Key = (Protocol, Option<u64>, ThreadId, SocketAddr);

impl Link<'_> {
    fn key(self, permit: &Permit) -> Key {
        (
            self.protocol,
            self.tls.map(|tls| tls.id),
            std::thread::current().id(),
            permit.address(),
        )
    }
}

/// The connections that can take a request, the most recently used last.
#[derive(Default)]
pub struct Pool(Mutex<Vec<Pooled>>);

struct Pooled {
    sender: Sender,
    key: Key,
    used: Instant,
}

enum Sender {
    Http1(http1::SendRequest<Upload>),
    /// Each stream holds a reference.
    Http2(Arc<http2::SendRequest<Upload>>),
}

impl Pool {
    /// Closes the connections that have been idle too long. Running HTTP/2 streams go on.
    pub fn close_idle(&self) {
        self.0.lock().retain(|pooled| pooled.used.elapsed() < IDLE_TIME_MAX);
    }

    fn put(&self, sender: Sender, key: Key) {
        let mut pool = self.0.lock();
        if pool.len() >= IDLE_CONNECTIONS_MAX {
            pool.remove(0);
        }
        pool.push(Pooled {
            sender,
            key,
            used: Instant::now(),
        });
    }
}

/// The use of a connection for one exchange.
pub(super) struct Lease {
    sender: Sender,
    key: Key,
    pub endpoint: Arc<Endpoint>,
}

impl Lease {
    /// A pooled connection. One of HTTP/1.1 has been idle for less than `idle_max`.
    pub fn reuse(endpoint: &Arc<Endpoint>, permit: &Permit, link: Link, idle_max: Duration) -> Option<Lease> {
        let key = link.key(permit);
        let mut pool = endpoint.pool.0.lock();
        let now = Instant::now();
        let at = pool.iter().rposition(|pooled| {
            pooled.key == key
                && match &pooled.sender {
                    Sender::Http1(sender) => sender.is_ready() && now - pooled.used < idle_max,
                    Sender::Http2(sender) => sender.is_ready() && Arc::strong_count(sender) <= STREAMS_MAX,
                }
        })?;
        pool[at].used = now;
        let sender = match &pool[at].sender {
            Sender::Http1(_) => pool.remove(at).sender,
            Sender::Http2(shared) => Sender::Http2(shared.clone()),
        };
        Some(Lease {
            sender,
            key,
            endpoint: endpoint.clone(),
        })
    }

    /// A new connection. Its later errors reach the requests that use it.
    pub async fn connect(endpoint: Arc<Endpoint>, permit: Permit, link: Link<'_>) -> Result<Lease, BoxError> {
        let (protocol, key) = (link.protocol, link.key(&permit));
        let stream = permit.connect().await?;
        stream.set_nodelay(true)?;
        let stream: Box<dyn Stream> = if protocol.tls {
            tls::connect(stream, link).await?
        } else {
            Box::new(stream)
        };
        let sender = if protocol.http2 {
            let mut builder = client_builder(ReadAhead::Relayed);
            let (sender, connection) = builder
                .max_header_list_size(HEAD_BYTES_MAX)
                .handshake(TokioIo::new(stream))
                .await?;
            tokio::spawn(connection);
            let shared = Arc::new(sender);
            endpoint.pool.put(Sender::Http2(shared.clone()), key);
            Sender::Http2(shared)
        } else {
            let mut builder = http1::Builder::new();
            let (sender, connection) = builder
                .title_case_headers(true)
                // Most requests are a head alone, for which `send` is cheaper than `writev`.
                .writev(false)
                .max_headers(RESPONSE_HEADERS_MAX)
                .max_buf_size(HEAD_BYTES_MAX as usize)
                .handshake(TokioIo::new(stream))
                .await?;
            tokio::spawn(connection.with_upgrades());
            Sender::Http1(sender)
        };
        Ok(Lease { sender, key, endpoint })
    }

    /// Sends a request. The error returns it if none of it was written.
    pub async fn send(
        &mut self,
        request: http::Request<Upload>,
    ) -> Result<http::Response<hyper::body::Incoming>, hyper::client::conn::TrySendError<http::Request<Upload>>> {
        match &mut self.sender {
            Sender::Http1(sender) => sender.try_send_request(request).await,
            Sender::Http2(sender) => (**sender).clone().try_send_request(request).await,
        }
    }

    /// Returns the connection to the pool. It is not reused unless hyper reports that its exchange is complete.
    pub fn release(self) {
        if matches!(&self.sender, Sender::Http1(sender) if !sender.is_closed()) {
            self.endpoint.pool.put(self.sender, self.key);
        }
    }
}
