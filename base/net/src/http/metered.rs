//! A stream and a response body that report to their connection's [`Activity`](super::Activity).

use super::activity::InFlight;
use crate::Connection;
use hyper::body::{Body, Frame, SizeHint};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// A larger head counts against the server's limit of large heads.
const SMALL_HEAD_BYTES_MAX: usize = 32 << 10;
/// A larger write is part of a response. Smaller ones may be pings and the like.
const CONTROL_BYTES_MAX: usize = 1 << 10;
/// hyper doubles a connection's buffer whenever a read fills it, up to the size of a head, and keeps it for as long as
/// the connection lasts. No read fills one of 64 KiB.
pub(super) const READ_BYTES_MAX: usize = 60 << 10;

/// A connection's stream, above TLS. It counts the bytes of request heads.
pub struct Metered<S> {
    stream: S,
    connection: Arc<Connection>,
}

impl<S> Metered<S> {
    /// Wraps the stream of `connection`.
    pub fn new(stream: S, connection: Arc<Connection>) -> Self {
        Metered { stream, connection }
    }

    fn count_written(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if matches!(written, Poll::Ready(Ok(bytes)) if bytes > CONTROL_BYTES_MAX) {
            self.connection.activity.wrote();
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let mut limited = (&mut self.stream).take(READ_BYTES_MAX as u64);
        ready!(Pin::new(&mut limited).poll_read(cx, buf))?;
        if self.connection.activity.read(buf.filled().len() - before) > SMALL_HEAD_BYTES_MAX {
            self.connection.count_large_head();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.count_written(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.count_written(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// A response body. Its request is in flight until it is dropped.
pub struct TrackedBody<B> {
    /// `None` is an empty body.
    pub(super) body: Option<B>,
    pub(super) _request: InFlight,
}

impl<B: Body + Unpin> Body for TrackedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        match &mut self.body {
            Some(body) => Pin::new(body).poll_frame(cx),
            None => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(B::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), B::size_hint)
    }
}
