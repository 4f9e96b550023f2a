//! Where connections come from: TCP ports and unix sockets, and one stream type over both, with TLS or without.

use crate::{ClientListener, Error, ListenAddr};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};
use tokio_rustls::server::TlsStream;

/// Connections that wait to be accepted.
const BACKLOG: u32 = 1024;
/// A task has 128 units, so its turn ends after about 4 MiB.
const BYTES_PER_BUDGET_UNIT: usize = 32 << 10;

/// Opens a port; an address in TIME_WAIT is no obstacle, and with `reuse_port` neither is another listener like it.
pub fn listen_tcp(addr: SocketAddr, reuse_port: bool) -> io::Result<TcpListener> {
    let socket = if addr.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.set_reuseaddr(true)?;
    if reuse_port {
        socket.set_reuseport(true)?;
    }
    socket.bind(addr)?;
    socket.listen(BACKLOG)
}

/// A port that is open but not served yet.
pub struct Bound {
    listener: Listener,
    pub wanted: ClientListener,
    /// It has TLS, and was asked for without as well.
    pub also_plain: bool,
}

enum Listener {
    Tcp(TcpListener, SocketAddr),
    Unix(UnixListener, SocketFile),
}

/// The name of a unix socket; it goes with its listener, unless another has taken its place.
struct SocketFile {
    path: PathBuf,
    inode: u64,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let still_ours = std::fs::symlink_metadata(&self.path).is_ok_and(|m| m.ino() == self.inode);
        if still_ours && let Err(error) = std::fs::remove_file(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "remove the unix socket");
        }
    }
}

impl Bound {
    /// An address that is wanted both with TLS and without is opened once.
    pub async fn open_all(wanted: &[ClientListener]) -> Result<Vec<Bound>, Error> {
        let mut all: Vec<Bound> = Vec::new();
        for next in wanted {
            let is_fixed = !matches!(next.addr, ListenAddr::Tcp(addr) if addr.port() == 0);
            let is_twin = |other: &ClientListener| {
                (&other.addr, other.serves, other.tls.is_some()) == (&next.addr, next.serves, next.tls.is_none())
            };
            match all.iter_mut().find(|bound| is_fixed && is_twin(&bound.wanted)) {
                Some(twin) => {
                    twin.wanted.tls = twin.wanted.tls.take().or(next.tls.clone());
                    twin.also_plain = true;
                }
                None => all.push(Bound::open(next.clone()).await?),
            }
        }
        Ok(all)
    }

    /// Opens the port, so that one in use is told before anything else starts.
    pub async fn open(wanted: ClientListener) -> Result<Bound, Error> {
        let failed = |place: String, e: io::Error| Error::Start(format!("listen on {place}: {e}"));
        let listener = match &wanted.addr {
            ListenAddr::Tcp(addr) => {
                let listener = listen_tcp(*addr, wanted.reuse_port).map_err(|e| failed(addr.to_string(), e))?;
                let bound = listener.local_addr().map_err(|e| failed(addr.to_string(), e))?;
                Listener::Tcp(listener, bound)
            }
            ListenAddr::Unix(path) => bind_unix(path)
                .await
                .map_err(|e| failed(path.display().to_string(), e))?,
        };
        Ok(Bound {
            listener,
            wanted,
            also_plain: false,
        })
    }

    pub fn tcp_addr(&self) -> Option<SocketAddr> {
        match &self.listener {
            Listener::Tcp(_, addr) => Some(*addr),
            Listener::Unix(..) => None,
        }
    }

    /// The address as log lines tell it.
    pub fn place(&self) -> String {
        match &self.listener {
            Listener::Tcp(_, addr) => addr.to_string(),
            Listener::Unix(_, file) => file.path.display().to_string(),
        }
    }

    /// The URL that clients use, in etcd's schemes.
    pub fn url(&self) -> String {
        let scheme = match (&self.listener, self.wanted.tls.is_some()) {
            (Listener::Tcp(..), false) => "http",
            (Listener::Tcp(..), true) => "https",
            (Listener::Unix(..), false) => "unix",
            (Listener::Unix(..), true) => "unixs",
        };
        format!("{scheme}://{}", self.place())
    }

    /// The next connection and its address in words.
    pub async fn accept(&self) -> io::Result<(Socket, String)> {
        match &self.listener {
            Listener::Tcp(listener, _) => {
                let (socket, peer) = listener.accept().await?;
                // Small answers are not to wait for more.
                if let Err(error) = socket.set_nodelay(true) {
                    tracing::debug!(%peer, %error, "set TCP_NODELAY");
                }
                Ok((Socket::Tcp(socket), peer.to_string()))
            }
            // Its peers have no address.
            Listener::Unix(listener, _) => listener.accept().await.map(|(s, _)| (Socket::Unix(s), "@".to_owned())),
        }
    }
}

/// Replaces a socket that nobody listens on any more. A live one is in use, and a file of another kind is not ours.
async fn bind_unix(path: &Path) -> io::Result<Listener> {
    match std::fs::symlink_metadata(path) {
        Ok(found) if !found.file_type().is_socket() => {
            return Err(io::Error::new(
                io::ErrorKind::AlreadyExists,
                "a file that is not a socket is in its place",
            ));
        }
        Ok(_) => match UnixStream::connect(path).await {
            Ok(_) => return Err(io::ErrorKind::AddrInUse.into()),
            Err(e) if e.kind() == io::ErrorKind::ConnectionRefused => std::fs::remove_file(path)?,
            Err(e) => return Err(e),
        },
        Err(e) if e.kind() == io::ErrorKind::NotFound => {}
        Err(e) => return Err(e),
    }
    let listener = UnixListener::bind(path)?;
    let inode = std::fs::symlink_metadata(path)?.ino();
    let file = SocketFile {
        path: path.to_owned(),
        inode,
    };
    Ok(Listener::Unix(listener, file))
}

/// A connection before TLS.
pub enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Socket {
    /// Has the current thread's runtime wait for it, in place of the one that accepted it.
    pub fn adopt(self) -> io::Result<Socket> {
        match self {
            Socket::Tcp(socket) => TcpStream::from_std(socket.into_std()?).map(Socket::Tcp),
            Socket::Unix(socket) => UnixStream::from_std(socket.into_std()?).map(Socket::Unix),
        }
    }

    /// The first byte, which stays unread; 0 if the client has hung up.
    pub async fn peek(&self) -> io::Result<u8> {
        let mut first = [0];
        match self {
            Socket::Tcp(socket) => socket.peek(&mut first).await?,
            Socket::Unix(socket) => {
                let peek = || Ok(rustix::net::recv(socket, &mut first, rustix::net::RecvFlags::PEEK)?.0);
                socket.async_io(tokio::io::Interest::READABLE, peek).await?
            }
        };
        Ok(first[0])
    }

    /// Where the other end is; a unix socket has no address.
    pub fn peer_ip(&self) -> Option<IpAddr> {
        match self {
            Socket::Tcp(socket) => socket.peer_addr().ok().map(|addr| addr.ip()),
            Socket::Unix(_) => None,
        }
    }
}

/// A connection as HTTP sees it.
pub enum Stream {
    Plain(Socket),
    Tls(Box<TlsStream<Socket>>),
}

/// Takes a write from the task's budget by its size. tokio counts calls, and so lets a task send hundreds of megabytes to a
/// fast reader before sockets and timers get their turn.
fn spend_budget(written: Poll<io::Result<usize>>, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
    if let Poll::Ready(Ok(bytes)) = written {
        for _ in 0..bytes / BYTES_PER_BUDGET_UNIT {
            let Poll::Ready(unit) = tokio::task::coop::poll_proceed(cx) else {
                break;
            };
            unit.made_progress();
        }
    }
    written
}

macro_rules! delegate_io {
    ($name:ident: $($variant:ident),*; $after_write:expr) => {
        impl AsyncRead for $name {
            fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
                match self.get_mut() { $($name::$variant(io) => Pin::new(io).poll_read(cx, buf),)* }
            }
        }

        impl AsyncWrite for $name {
            fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
                let written = match self.get_mut() { $($name::$variant(io) => Pin::new(io).poll_write(cx, buf),)* };
                $after_write(written, cx)
            }
            fn poll_write_vectored(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bufs: &[io::IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                let written = match self.get_mut() { $($name::$variant(io) => Pin::new(io).poll_write_vectored(cx, bufs),)* };
                $after_write(written, cx)
            }
            fn is_write_vectored(&self) -> bool {
                match self { $($name::$variant(io) => io.is_write_vectored(),)* }
            }
            fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                match self.get_mut() { $($name::$variant(io) => Pin::new(io).poll_flush(cx),)* }
            }
            fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                match self.get_mut() { $($name::$variant(io) => Pin::new(io).poll_shutdown(cx),)* }
            }
        }
    };
}

delegate_io!(Socket: Tcp, Unix; spend_budget);
delegate_io!(Stream: Plain, Tls; |written, _| written);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_fast_reader_does_not_lengthen_the_writers_turn() {
        use futures::FutureExt;
        use std::io::Read;
        use tokio::io::AsyncWriteExt;

        for is_vectored in [false, true] {
            let (near, far) = UnixStream::pair().unwrap();
            near.writable().await.unwrap();
            tokio::task::yield_now().await;
            let (mut near, mut far) = (Stream::Plain(Socket::Unix(near)), far.into_std().unwrap());
            let (mut piece, mut sent) = (vec![0; 128 << 10], 0);
            while let Some(written) = match is_vectored {
                true => near.write_vectored(&[io::IoSlice::new(&piece)]).now_or_never(),
                false => near.write(&piece).now_or_never(),
            } {
                let written = written.unwrap();
                far.read_exact(&mut piece[..written]).unwrap();
                sent += written;
            }
            assert!((2 << 20..=4 << 20).contains(&sent), "{sent}");
        }
    }

    fn wanted(path: &Path) -> ClientListener {
        ClientListener {
            addr: ListenAddr::Unix(path.to_owned()),
            tls: None,
            serves: crate::Serves::All,
            reuse_port: false,
        }
    }

    #[tokio::test]
    async fn a_dead_socket_is_replaced_and_a_live_one_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        // Left by a process that was killed: the name stays, nobody listens.
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let bound = Bound::open(wanted(&path)).await.unwrap();
        assert_eq!(bound.url(), format!("unix://{}", path.display()));
        let second = Bound::open(wanted(&path)).await.err().unwrap().to_string();
        assert!(second.contains("in use"), "{second}");
        drop(bound);
        assert!(!path.exists(), "the name goes with the listener");
    }

    #[tokio::test]
    async fn a_file_that_is_no_socket_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("precious");
        std::fs::write(&path, "data").unwrap();
        assert!(Bound::open(wanted(&path)).await.is_err());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "data");
    }
}
