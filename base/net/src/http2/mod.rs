//! The limits of HTTP/2 for every server and client.
//!
//! The `h2` library closes a whole connection when it suspects a flood, and honest peers reach its default limits:
//!
//! - It counts the streams that are cancelled before the server has accepted them. A server that pauses finds many.
//! - It counts the small DATA frames that wait for a reader, against half of the connection's window. A stream of short
//!   messages to a reader that pauses exhausts that budget long before it fills its own window.
//! - It counts, over the life of a connection, the frames that arrive for streams that it has forgotten.
//!
//! So no other module creates a builder. [`IgnoreAuthority`] removes one more check that gRPC clients fail.

mod authority;

pub use authority::IgnoreAuthority;

use crate::http::HEAD_BYTES_MAX;
use hyper::client::conn::http2 as client;
use hyper::server::conn::http2 as server;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use hyper_util::server::conn::auto;

/// The largest window that HTTP/2 can express.
const WINDOW_BYTES_MAX: u32 = (1 << 31) - 1;
/// The library's charge for each byte of payload, if each frame holds the shortest gRPC message.
const SMALL_FRAME_CHARGE: usize = 51;
/// The number of cancelled streams that may wait to be accepted, on a connection that allows few streams.
const CANCELLED_STREAMS_MIN: usize = 1024;
/// The number of stream errors after which a server closes a connection. Each error queues a frame for a client that
/// may never read, so there has to be a limit.
const STREAM_ERRORS_MAX: usize = 1 << 15;

/// The connection window of every client. Only the streams' own windows limit what waits, so a reader that pauses
/// delays no other stream, and its small frames have a budget of 1 GiB.
pub const CLIENT_CONNECTION_WINDOW_BYTES: u32 = WINDOW_BYTES_MAX;

/// How much of each response a client receives ahead of its reader.
#[derive(Clone, Copy, Debug)]
pub enum ReadAhead {
    /// This process consumes the response, possibly across a slow network.
    Consumed,
    /// This process passes the response on to somebody who may stop reading.
    Relayed,
}

impl ReadAhead {
    /// Returns the window of one stream.
    pub const fn bytes(self) -> u32 {
        match self {
            ReadAhead::Consumed => 4 << 20,
            ReadAhead::Relayed => 128 << 10,
        }
    }
}

/// Returns the builder of a client's connections.
pub fn client_builder(read_ahead: ReadAhead) -> client::Builder<TokioExecutor> {
    let mut builder = client::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .initial_stream_window_size(read_ahead.bytes())
        .initial_connection_window_size(CLIENT_CONNECTION_WINDOW_BYTES)
        .max_header_list_size(HEAD_BYTES_MAX)
        .max_local_error_reset_streams(None);
    builder
}

/// What the client of one connection may make a server hold.
#[derive(Clone, Copy, Debug)]
pub struct ServerLimits {
    streams: u32,
    header_list_bytes: u32,
    stream_window_bytes: u32,
    connection_window_bytes: u32,
}

/// Sets the limits on one of hyper's two builders, which share no trait.
macro_rules! configure {
    ($builder:expr, $limits:expr) => {
        $builder
            .timer(TokioTimer::new())
            .max_concurrent_streams($limits.streams)
            .max_header_list_size($limits.header_list_bytes)
            .initial_stream_window_size($limits.stream_window_bytes)
            .initial_connection_window_size($limits.connection_window_bytes)
            .max_pending_accept_reset_streams($limits.cancelled_streams())
            .max_local_error_reset_streams(STREAM_ERRORS_MAX)
    };
}

impl ServerLimits {
    /// The limits of the ingress. Each stream has its own share of the connection's window, because the backend of one
    /// may stop reading.
    pub const INGRESS: ServerLimits = ServerLimits {
        streams: 128,
        header_list_bytes: 64 << 10,
        stream_window_bytes: 256 << 10,
        connection_window_bytes: 128 * (256 << 10),
    };

    /// The limits of a worker's end of a tunnel, whose only client is the control plane.
    pub const TUNNEL: ServerLimits = ServerLimits {
        streams: 4096,
        header_list_bytes: HEAD_BYTES_MAX,
        stream_window_bytes: 256 << 10,
        connection_window_bytes: WINDOW_BYTES_MAX,
    };

    /// Returns the limits of a server that reads the body of each request at once.
    pub const fn for_requests(streams: u32) -> ServerLimits {
        ServerLimits {
            streams,
            header_list_bytes: HEAD_BYTES_MAX,
            stream_window_bytes: 256 << 10,
            connection_window_bytes: 1 << 20,
        }
    }

    /// Returns the limits of the datastore for its clients and for other members.
    pub const fn for_datastore(streams: u32) -> ServerLimits {
        ServerLimits {
            streams,
            header_list_bytes: 1 << 20,
            stream_window_bytes: 1 << 20,
            connection_window_bytes: 4 << 20,
        }
    }

    /// Returns the limits of the datastore on a connection that it has lent to another member.
    pub const fn for_lent_connection(streams: u32) -> ServerLimits {
        ServerLimits {
            stream_window_bytes: 4 << 20,
            connection_window_bytes: 16 << 20,
            ..ServerLimits::for_datastore(streams)
        }
    }

    fn cancelled_streams(&self) -> usize {
        CANCELLED_STREAMS_MIN.max(self.streams as usize)
    }

    /// Returns the builder of a server that speaks only HTTP/2.
    pub fn builder<E>(&self, executor: E) -> server::Builder<E> {
        let mut builder = server::Builder::new(executor);
        configure!(builder, self);
        builder
    }

    /// Returns the builder of a server that speaks HTTP/1.1 too.
    pub fn auto_builder(&self) -> auto::Builder<TokioExecutor> {
        let mut builder = auto::Builder::new(TokioExecutor::new());
        configure!(builder.http2(), self);
        builder
    }

    /// Returns the builder of a server that drives `h2` itself. Only such a server can set the budget for small frames,
    /// so its connections can be filled with the shortest gRPC messages.
    pub fn h2_builder(&self) -> h2::server::Builder {
        let mut builder = h2::server::Builder::new();
        builder
            .max_concurrent_streams(self.streams)
            .max_header_list_size(self.header_list_bytes)
            .initial_window_size(self.stream_window_bytes)
            .initial_connection_window_size(self.connection_window_bytes)
            .max_pending_accept_reset_streams(self.cancelled_streams())
            .max_local_error_reset_streams(Some(STREAM_ERRORS_MAX))
            .data_frame_budget(self.connection_window_bytes as usize * SMALL_FRAME_CHARGE);
        builder
    }
}

#[cfg(test)]
mod tests;
