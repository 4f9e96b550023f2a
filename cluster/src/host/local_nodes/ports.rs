//! Published ports: ports of this machine that lead to ports of the control-plane node.

use futures::FutureExt;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio_util::task::AbortOnDropHandle;

/// The most connections to one TCP port. Further ones wait.
const CONNECTIONS_MAX: usize = 4096;
/// The most clients of one UDP port. A new one replaces the one that has been silent longest.
const UDP_CLIENTS_MAX: usize = 256;
const DATAGRAM_BYTES_MAX: usize = 65_535;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    Tcp,
    Udp,
}

/// A value of `--publish`.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PublishedPort {
    /// The address on this machine.
    pub address: SocketAddr,
    pub node_port: u16,
    pub protocol: Protocol,
}

impl std::str::FromStr for PublishedPort {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<PublishedPort, Self::Err> {
        let parse = || {
            let (ports, protocol) = match text.split_once('/').unwrap_or((text, "tcp")) {
                (ports, "tcp" | "TCP") => (ports, Protocol::Tcp),
                (ports, "udp" | "UDP") => (ports, Protocol::Udp),
                _ => return None,
            };
            let (address, node_port) = ports.rsplit_once(':')?;
            let address = match address.parse::<u16>() {
                Ok(port) => SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
                Err(_) => address.parse().ok()?,
            };
            let node_port = node_port.parse::<NonZeroU16>().ok()?.get();
            (address.port() != 0).then_some(PublishedPort {
                address,
                node_port,
                protocol,
            })
        };
        parse()
            .ok_or("use [IP:]PORT:NODE_PORT[/udp] with ports from 1 to 65535, such as 8080:80 or 0.0.0.0:5353:53/udp")
    }
}

impl std::fmt::Display for PublishedPort {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let suffix = if self.protocol == Protocol::Udp { "/udp" } else { "" };
        write!(formatter, "{}:{}{suffix}", self.address, self.node_port)
    }
}

enum Socket {
    Tcp(std::net::TcpListener),
    Udp(std::net::UdpSocket),
}

/// A published port that is bound. It stays in this machine's network when the process moves to the router's.
pub struct Listener {
    socket: Socket,
    node_port: u16,
}

impl PublishedPort {
    /// Returns the port of the API server. It is the same on both sides, so the node's kubeconfig works on this machine.
    pub fn for_api(port: u16) -> PublishedPort {
        PublishedPort {
            address: (Ipv4Addr::LOCALHOST, port).into(),
            node_port: port,
            protocol: Protocol::Tcp,
        }
    }

    pub fn bind(&self) -> Result<Listener> {
        let socket = match self.protocol {
            Protocol::Tcp => std::net::TcpListener::bind(self.address).map(Socket::Tcp),
            Protocol::Udp => std::net::UdpSocket::bind(self.address).map(Socket::Udp),
        };
        let socket = socket.map_err(|error| {
            let remedy = match error.kind() {
                ErrorKind::AddrInUse => "stop the process that `ss -ltunp` names, or publish another port",
                ErrorKind::PermissionDenied => {
                    "use a port from 1024, or lower the sysctl net.ipv4.ip_unprivileged_port_start"
                }
                _ => "use an address of this machine",
            };
            Failure::new(format!("listen on {}: {error}; {remedy}", self.address))
        })?;
        Ok(Listener {
            socket,
            node_port: self.node_port,
        })
    }
}

/// Forwards what the listeners receive to a node, until a socket fails.
pub async fn forward(listeners: Vec<Listener>, node_address: Ipv4Addr) -> Result<()> {
    let forwarders = listeners.into_iter().map(|listener| {
        let target = SocketAddr::from((node_address, listener.node_port));
        match listener.socket {
            Socket::Tcp(socket) => forward_tcp(socket, target).boxed(),
            Socket::Udp(socket) => forward_udp(socket, target).boxed(),
        }
    });
    futures::future::try_join_all(forwarders)
        .await
        .map(drop)
        .context(|| "forward a port")
}

async fn forward_tcp(listener: std::net::TcpListener, target: SocketAddr) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    let relay = |(mut client, _): (TcpStream, SocketAddr)| async move {
        let mut server = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(target)).await??;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        tokio::io::copy_bidirectional(&mut client, &mut server).await
    };
    keelson_net::serve_bounded(CONNECTIONS_MAX, || listener.accept(), relay).await;
    Ok(())
}

/// The socket from which the datagrams of one client are sent on.
struct UdpSession {
    socket: Arc<UdpSocket>,
    last_used: Instant,
    _responses: AbortOnDropHandle<()>,
}

impl UdpSession {
    async fn open(listener: Arc<UdpSocket>, client: SocketAddr, target: SocketAddr) -> io::Result<UdpSession> {
        let socket = Arc::new(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?);
        socket.connect(target).await?;
        let receiver = socket.clone();
        let responses = tokio::spawn(async move {
            let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
            loop {
                // An error concerns one datagram, such as one that came before its Service.
                if let Ok(length) = receiver.recv(&mut buffer).await {
                    let _ = listener.send_to(&buffer[..length], client).await;
                }
            }
        });
        Ok(UdpSession {
            socket,
            last_used: Instant::now(),
            _responses: AbortOnDropHandle::new(responses),
        })
    }
}

async fn forward_udp(listener: std::net::UdpSocket, target: SocketAddr) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let listener = Arc::new(UdpSocket::from_std(listener)?);
    let mut sessions: HashMap<SocketAddr, UdpSession> = HashMap::new();
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        let (length, client) = listener.recv_from(&mut buffer).await?;
        if !sessions.contains_key(&client) {
            if sessions.len() >= UDP_CLIENTS_MAX {
                let oldest = sessions.values().map(|session| session.last_used).min();
                sessions.retain(|_, session| Some(session.last_used) != oldest);
            }
            if let Ok(session) = UdpSession::open(listener.clone(), client, target).await {
                sessions.insert(client, session);
            }
        }
        if let Some(session) = sessions.get_mut(&client) {
            session.last_used = Instant::now();
            // A client of UDP expects that datagrams get lost.
            let _ = session.socket.send(&buffer[..length]).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_written_as_for_docker() {
        let parsed = |text: &str| text.parse::<PublishedPort>().ok().map(|port| port.to_string());
        assert_eq!(parsed("8080:80/tcp").unwrap(), "127.0.0.1:8080:80");
        for text in ["0.0.0.0:5353:53/udp", "[::1]:1:65535"] {
            assert_eq!(parsed(text).unwrap(), text);
        }
        for text in [
            "", "80", "0:80", "80:0", "65536:80", "host:1:2", "1:2/sctp", "1-2:1-2", ":80",
        ] {
            assert_eq!(parsed(text), None, "{text}");
        }
    }

    #[tokio::test]
    async fn a_steady_udp_client_keeps_its_session_while_others_come_and_go() {
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let listener = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let published = listener.local_addr().unwrap();
        tokio::spawn(forward_udp(listener, server.local_addr().unwrap()));
        let exchange = async |client: &UdpSocket| {
            let mut buffer = [0; 4];
            client.send_to(b"ping", published).await.unwrap();
            let (_, source) = server.recv_from(&mut buffer).await.unwrap();
            server.send_to(b"pong", source).await.unwrap();
            client.recv(&mut buffer).await.unwrap();
            assert_eq!(&buffer, b"pong");
            source
        };
        let steady = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let scenario = async {
            let source = exchange(&steady).await;
            for _ in 0..2 * UDP_CLIENTS_MAX {
                exchange(&UdpSocket::bind("127.0.0.1:0").await.unwrap()).await;
                assert_eq!(exchange(&steady).await, source);
            }
        };
        tokio::time::timeout(Duration::from_secs(60), scenario).await.unwrap();
    }
}
