//! A socket that can change between prompt reads and reads in rounds.

use super::ReadRounds;
use parking_lot::Mutex;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;

/// The largest write that leaves a socket deferred. A larger one is news to which the client is likely to react.
pub(super) const QUIET_WRITE_BYTES_MAX: usize = 1 << 10;
/// The largest read that leaves a socket deferred. A larger one is part of an upload, which would otherwise advance by only
/// one window in each round. It must stay below the 4 KiB that TLS reads at a time.
pub(super) const QUIET_READ_BYTES_MAX: usize = 2 << 10;

/// How a socket is to be read.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum ReadMode {
    #[default]
    Prompt,
    /// The socket stays as it is until a response of any size has been written, and is deferred then.
    DeferredAfterFlush,
    Deferred,
}

/// The switch with which a server chooses how a [`DeferrableSocket`] is read. It takes effect when the socket is next used.
#[derive(Default)]
pub struct ReadSwitch(Mutex<ReadMode>);

impl ReadSwitch {
    /// Defers the reads, once the next response has been written. A large read or write after that ends the deferral.
    pub fn defer(&self) {
        *self.0.lock() = ReadMode::DeferredAfterFlush;
    }

    /// Ends a deferral.
    pub fn read_promptly(&self) {
        *self.0.lock() = ReadMode::Prompt;
    }

    /// Changes the mode if it is `from`. Returns whether it did.
    fn change(&self, from: ReadMode, to: ReadMode) -> bool {
        let mut mode = self.0.lock();
        let matches = *mode == from;
        if matches {
            *mode = to;
        }
        matches
    }
}

/// A TCP connection whose reads can be deferred to [`ReadRounds`]. One task must do both its reads and its writes.
pub struct DeferrableSocket {
    /// It is `None` after the kernel has refused to register it, which closes it.
    stream: Option<TcpStream>,
    /// Whether the stream is registered with the runtime of the rounds.
    is_deferred: bool,
    switch: Arc<ReadSwitch>,
    rounds: Arc<ReadRounds>,
}

fn closed() -> io::Error {
    io::ErrorKind::NotConnected.into()
}

impl DeferrableSocket {
    /// Wraps a stream. It is read promptly until its switch says otherwise.
    pub fn new(stream: TcpStream, rounds: Arc<ReadRounds>) -> DeferrableSocket {
        DeferrableSocket {
            stream: Some(stream),
            is_deferred: false,
            switch: Arc::default(),
            rounds,
        }
    }

    /// Returns the switch of this socket.
    pub fn switch(&self) -> Arc<ReadSwitch> {
        self.switch.clone()
    }

    fn stream(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        self.stream.as_mut().map(Pin::new).ok_or_else(closed)
    }

    fn register_with(&mut self, runtime: &Handle, context: &Context<'_>) -> io::Result<()> {
        let unregistered = self.stream.take().ok_or_else(closed)?.into_std()?;
        let _entered = runtime.enter();
        self.stream = Some(TcpStream::from_std(unregistered)?);
        // The waker of a pending read has gone with the old registration.
        context.waker().wake_by_ref();
        Ok(())
    }

    fn begin_deferral(&mut self, context: &Context<'_>) -> io::Result<()> {
        let Some(runtime) = self.rounds.runtime().cloned() else {
            return Ok(());
        };
        self.is_deferred = true;
        self.rounds.deferred_count.fetch_add(1, Ordering::Relaxed);
        self.register_with(&runtime, context)
    }

    fn end_deferral(&mut self, context: &Context<'_>) -> io::Result<()> {
        self.switch.read_promptly();
        self.is_deferred = false;
        self.rounds.deferred_count.fetch_sub(1, Ordering::Relaxed);
        self.register_with(&Handle::current(), context)
    }
}

impl Drop for DeferrableSocket {
    fn drop(&mut self) {
        if self.is_deferred {
            self.rounds.deferred_count.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl AsyncRead for DeferrableSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_deferred && *self.switch.0.lock() == ReadMode::Prompt {
            self.end_deferral(context)?;
        }
        let filled_before = buffer.filled().len();
        ready!(self.stream()?.poll_read(context, buffer))?;
        if self.is_deferred && buffer.filled().len() - filled_before > QUIET_READ_BYTES_MAX {
            self.end_deferral(context)?;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for DeferrableSocket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = self.stream()?.poll_write_vectored(context, slices);
        if !self.is_deferred {
            return written;
        }
        let ends_deferral = match written {
            Poll::Ready(Ok(bytes)) => {
                bytes > QUIET_WRITE_BYTES_MAX && self.switch.change(ReadMode::Deferred, ReadMode::Prompt)
            }
            Poll::Ready(Err(_)) => false,
            // Only a round would notice that there is room again.
            Poll::Pending => true,
        };
        if ends_deferral {
            self.end_deferral(context)?;
        }
        written
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.stream()?.poll_flush(context))?;
        if self.switch.change(ReadMode::DeferredAfterFlush, ReadMode::Deferred) && !self.is_deferred {
            self.begin_deferral(context)?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream()?.poll_shutdown(context)
    }
}
