//! gRPC channels. tonic's own constructors are generic, and each use of them compiles an HTTP/2 client again.
//!
//! The [`Dialer`] opens the connection and adds TLS. So an endpoint's URL must be `http`, and only names the authority.

use futures::future::{BoxFuture, FutureExt, TryFutureExt};
use hyper_util::rt::TokioIo;
use keelson_net::client::{Alpn, Route, Stream};
use keelson_net::http::HEAD_BYTES_MAX;
use keelson_net::http2::{CLIENT_CONNECTION_WINDOW_BYTES, ReadAhead};
use std::io;
use std::path::PathBuf;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::util::BoxService;

/// Opens the connections of a channel.
pub struct Dialer(BoxService<Uri, TokioIo<Stream>, io::Error>);

impl Dialer {
    /// Calls `open` for each connection.
    pub fn new<F>(open: impl Fn() -> F + Send + 'static) -> Dialer
    where
        F: Future<Output = io::Result<Stream>> + Send + 'static,
    {
        Dialer(BoxService::new(tower::service_fn(move |_| open().map_ok(TokioIo::new))))
    }

    /// Connects by TCP.
    pub fn tcp(route: Route) -> Dialer {
        Dialer::new(move || {
            let route = route.clone();
            async move { Ok(route.connect(Alpn::Http2).await?.0) }
        })
    }

    /// Connects to a Unix socket.
    pub fn unix(socket: PathBuf) -> Dialer {
        Dialer::new(move || UnixStream::connect(socket.clone()).map_ok(|stream| Box::new(stream) as Stream))
    }

    /// A channel that connects at the first call, and again after a loss.
    pub fn lazy(self, endpoint: &Endpoint) -> Channel {
        with_limits(endpoint.clone()).connect_with_connector_lazy(self.0)
    }

    /// Connects now.
    pub fn connect(self, endpoint: Endpoint) -> BoxFuture<'static, Result<Channel, Error>> {
        async move { with_limits(endpoint).connect_with_connector(self.0).await }.boxed()
    }
}

/// Sets the limits of [`keelson_net::http2::client_builder`] on an endpoint.
fn with_limits(endpoint: Endpoint) -> Endpoint {
    endpoint
        .initial_stream_window_size(ReadAhead::Consumed.bytes())
        .initial_connection_window_size(CLIENT_CONNECTION_WINDOW_BYTES)
        .http2_max_header_list_size(HEAD_BYTES_MAX)
        .http2_max_local_error_reset_streams(None)
}

/// A lazy channel to a Unix socket.
pub fn unix_channel(socket: impl Into<PathBuf>) -> Channel {
    Dialer::unix(socket.into()).lazy(&Endpoint::from_static("http://localhost"))
}

/// A request that continues the current trace.
pub fn request<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    keelson_trace::inject(request.metadata_mut().as_mut());
    request
}
