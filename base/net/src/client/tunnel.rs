//! Connections to a machine that accepts none, as streams of HTTP/2 inside one connection that this machine has opened.
//!
//! The machine that has dialled plays the server. It leads every stream to one address of its own choice.

use super::{BoxFuture, Stream};
use crate::http2::{ReadAhead, ServerLimits, client_builder};
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::Empty;
use hyper::client::conn::http2::SendRequest;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

/// Shorter than the time after which a NAT forgets a connection.
const PING: Duration = Duration::from_secs(15);

/// The end that has accepted the connection. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Tunnel(SendRequest<Empty<Bytes>>);

impl Tunnel {
    /// Also returns a future that must be polled, and that ends with the connection.
    pub fn accept(stream: Stream) -> BoxFuture<'static, io::Result<(Tunnel, BoxFuture<'static, ()>)>> {
        Box::pin(async move {
            let mut builder = client_builder(ReadAhead::Relayed);
            builder.keep_alive_interval(PING).keep_alive_while_idle(true);
            let (sender, connection) = builder
                .handshake(TokioIo::new(stream))
                .await
                .map_err(io::Error::other)?;
            let ended: BoxFuture<'static, ()> = Box::pin(async move { drop(connection.await) });
            Ok((Tunnel(sender), ended))
        })
    }

    /// Whether the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    pub(super) async fn open(&self) -> io::Result<Stream> {
        let request = Request::connect("tunnel:443")
            .body(Empty::new())
            .map_err(io::Error::other)?;
        let response = self.0.clone().send_request(request).await.map_err(io::Error::other)?;
        if !response.status().is_success() {
            return Err(io::Error::other("the other end of the tunnel refused the connection"));
        }
        Ok(Box::new(TokioIo::new(
            hyper::upgrade::on(response).await.map_err(io::Error::other)?,
        )))
    }

    /// The end that has dialled, and has got `response` to its request to upgrade. Leads each stream to `target`.
    pub fn serve(response: Response<super::Body>, target: SocketAddr) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move {
            let stream = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
            let mut builder = ServerLimits::TUNNEL.builder(TokioExecutor::new());
            builder.keep_alive_interval(PING);
            let service = hyper::service::service_fn(move |request| forward(request, target));
            builder
                .serve_connection(stream, service)
                .await
                .map_err(io::Error::other)
        })
    }
}

async fn forward(request: Request<hyper::body::Incoming>, target: SocketAddr) -> http::Result<Response<Empty<Bytes>>> {
    let Ok(mut local) = TcpStream::connect(target).await else {
        return Response::builder().status(StatusCode::BAD_GATEWAY).body(Empty::new());
    };
    tokio::spawn(async move {
        local.set_nodelay(true)?;
        let mut remote = TokioIo::new(hyper::upgrade::on(request).await.map_err(io::Error::other)?);
        tokio::io::copy_bidirectional(&mut remote, &mut local).await
    });
    Ok(Response::new(Empty::new()))
}
