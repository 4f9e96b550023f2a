use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;

/// The two non-blocking sockets of one address.
#[derive(Debug)]
pub struct Sockets {
    pub udp: std::net::UdpSocket,
    pub tcp: std::net::TcpListener,
}

/// How the DNS server runs.
#[derive(Clone, Debug)]
pub struct Options {
    /// UDP and TCP, an address for each family.
    pub listen: Vec<SocketAddr>,
    /// Opens a non-blocking socket, which may be one that an earlier program left open.
    pub bind_udp: fn(SocketAddr) -> std::io::Result<std::net::UdpSocket>,
    /// The same for TCP.
    pub bind_tcp: fn(SocketAddr) -> std::io::Result<std::net::TcpListener>,
    /// Sockets beside those of `listen`, which may be replaced at any time. They can be in another network namespace.
    pub further_sockets: Option<watch::Receiver<Option<Arc<Sockets>>>>,
    /// The source of this server's events.
    pub node_name: String,
    /// The file that keeps the last good configuration through a restart.
    pub last_good: PathBuf,
    /// The domain in the default Corefile, such as `cluster.local`.
    pub cluster_domain: String,
    /// Names the servers that other names are forwarded to.
    pub resolv_conf: PathBuf,
    pub metrics: keelson_metrics::Registry,
    /// A Corefile without `prometheus` acts as if each block had it with this port.
    pub metrics_port: Option<u16>,
}
