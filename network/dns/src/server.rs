//! Sockets: UDP and TCP on one address.

use crate::answer::Resolver;
use crate::{Options, Sockets};
use keelson_net::{Connection, Connections};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Questions answered at once over UDP; more wait in the socket's buffer.
const UDP_IN_FLIGHT_MAX: usize = 2048;
pub const TCP_CONNECTIONS_MAX: usize = 256;
const TCP_IDLE: Duration = Duration::from_secs(10);
const UDP_QUERY_BYTES_MAX: usize = 4096;
/// How long queries in flight may delay a stop.
const DRAIN: Duration = Duration::from_secs(1);

/// Tasks that serve clients. One fails when its client goes away, which is the client's business.
pub type Tasks = JoinSet<std::io::Result<()>>;

/// Opens both sockets of `address`.
pub fn bind(options: &Options, address: SocketAddr) -> std::io::Result<(UdpSocket, TcpListener)> {
    Ok((
        UdpSocket::from_std((options.bind_udp)(address)?)?,
        TcpListener::from_std((options.bind_tcp)(address)?)?,
    ))
}

/// Serves until `stop`, and finishes the queries in flight.
pub async fn serve(udp: UdpSocket, tcp: TcpListener, resolver: &Arc<Resolver>, stop: &CancellationToken) {
    let (mut queries, tasks, drained) = (Tasks::new(), TaskTracker::new(), CancellationToken::new());
    let (connections, _guard) = (Connections::new(TCP_CONNECTIONS_MAX), drained.clone().drop_guard());
    let handle = |stream, connection: Arc<Connection>| {
        let served = drained
            .clone()
            .run_until_cancelled_owned(converse(stream, connection.remote(), resolver.clone()));
        async { served.await.unwrap_or(Ok(())) }
    };
    tokio::select! {
        () = serve_udp(udp, &mut queries, resolver) => {}
        _ = connections.serve_in(&tcp, &tasks, handle) => {}
        () = stop.cancelled() => {}
    }
    drop(tcp);
    tasks.close();
    let drain = async {
        while queries.join_next().await.is_some() {}
        tasks.wait().await;
    };
    if tokio::time::timeout(DRAIN, drain).await.is_err() {
        queries.shutdown().await;
    }
}

/// Serves on whichever sockets `sockets` holds, until `stop`.
pub async fn serve_further(
    sockets: Option<watch::Receiver<Option<Arc<Sockets>>>>,
    resolver: &Arc<Resolver>,
    stop: &CancellationToken,
) {
    let Some(mut sockets) = sockets else { return };
    let adopt = |sockets: Arc<Sockets>| -> std::io::Result<_> {
        let udp = UdpSocket::from_std(sockets.udp.try_clone()?)?;
        Ok((udp, TcpListener::from_std(sockets.tcp.try_clone()?)?))
    };
    loop {
        let current = sockets.borrow_and_update().clone().map(adopt);
        let serving = async {
            match current {
                Some(Ok((udp, tcp))) => return serve(udp, tcp, resolver, stop).await,
                Some(Err(error)) => tracing::error!(%error, "serve DNS on further sockets"),
                None => {}
            }
            stop.cancelled().await;
        };
        tokio::select! {
            () = serving => return,
            Ok(()) = sockets.changed() => {}
        }
    }
}

async fn serve_udp(socket: UdpSocket, queries: &mut Tasks, resolver: &Arc<Resolver>) {
    let socket = Arc::new(socket);
    let mut buffer = vec![0; UDP_QUERY_BYTES_MAX];
    loop {
        let received = tokio::select! {
            Some(_) = queries.join_next() => continue,
            received = socket.recv_from(&mut buffer), if queries.len() < UDP_IN_FLIGHT_MAX => received,
        };
        // An error here is of an earlier answer that nobody took (ICMP), not of the socket.
        let Ok((n, client)) = received else { continue };
        let (query, socket, resolver) = (buffer[..n].to_vec(), socket.clone(), resolver.clone());
        queries.spawn(async move {
            if let Some(answer) = resolver.answer(&query, client, false).await {
                socket.send_to(&answer, client).await?;
            }
            Ok(())
        });
    }
}

async fn converse(mut stream: TcpStream, client: SocketAddr, resolver: Arc<Resolver>) -> std::io::Result<()> {
    loop {
        let read = async {
            let length = stream.read_u16().await?;
            let mut query = vec![0; length.into()];
            stream.read_exact(&mut query).await?;
            Ok::<_, std::io::Error>(query)
        };
        let Ok(query) = tokio::time::timeout(TCP_IDLE, read).await else {
            return Ok(());
        };
        let Some(answer) = resolver.answer(&query?, client, true).await else {
            return Ok(());
        };
        let length = u16::try_from(answer.len()).map_err(std::io::Error::other)?;
        let framed = [length.to_be_bytes().as_slice(), &answer].concat();
        tokio::time::timeout(TCP_IDLE, stream.write_all(&framed)).await??;
    }
}
