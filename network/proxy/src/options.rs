//! The settings of the proxy.

use ipnet::IpNet;
use keelson_metrics::Registry;
use keelson_nftables::Family;
use keelson_upstream::Features;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// Opens a port. `[::]` should accept IPv4 too.
pub type Listen = fn(SocketAddr) -> std::io::Result<std::net::TcpListener>;

/// How the proxy of one node runs.
#[derive(Clone)]
pub struct Options {
    pub node_name: String,
    /// The node's primary addresses. If there is none, those of the Node are used.
    pub node_ips: Vec<IpAddr>,
    /// Name of the nftables table (family inet) that is ours alone.
    pub table: String,
    /// Addresses of other families get no rules.
    pub families: Vec<Family>,
    /// Service ranges besides those of ServiceCIDR objects. Packets to their unused addresses are dropped.
    pub service_cidrs: Vec<IpNet>,
    pub pod_traffic: PodTraffic,
    /// Packets that leave these ranges are masqueraded. Empty where a CNI plugin does that.
    pub masquerade_cidrs: Vec<IpNet>,
    /// Whether pods, too, are masqueraded at cluster IPs.
    pub masquerade_all: bool,
    /// The bit of the packet mark that asks for masquerading, as a mask.
    pub masquerade_mark: u32,
    pub node_port_addresses: NodePortAddresses,
    /// Whether node ports answer on 127.0.0.0/8. The caller sets `route_localnet`.
    pub localhost_node_ports: bool,
    /// Whether forwarded TCP packets that conntrack finds invalid are dropped.
    pub drop_invalid: bool,
    /// Whether pods' host ports are served. That needs the right to watch pods.
    pub host_ports: bool,
    /// The node's own DNS server. It serves port 53 of `kube-system/kube-dns` while that Service has no selector.
    pub local_dns: Vec<IpAddr>,
    /// Whether queries go to the Service's other endpoints while nothing listens there. It needs `CONFIG_NFT_SOCKET`.
    pub dns_fallback: bool,
    /// Whether the tables of a stock kube-proxy are deleted in the transaction that writes ours.
    pub replace_kube_proxy: bool,
    /// Where `/healthz` and `/livez` are served.
    pub healthz_address: Option<SocketAddr>,
    /// Where `/metrics`, `/proxyMode` and `/configz` are served.
    pub metrics_address: Option<SocketAddr>,
    /// Whether the proxy ends if one of those two is taken. Otherwise it keeps trying.
    pub bind_hard_fail: bool,
    /// Opens those two and the health check ports. A caller can keep them open across an upgrade this way.
    pub listen: Listen,
    pub metrics: Registry,
    /// Receives the error while rules keep failing to be written, and `None` once they are written again.
    pub report_failure: Arc<dyn Fn(Option<String>) + Send + Sync>,
    /// A second address for the pages of `metrics_address`.
    pub second_metrics_address: Option<SocketAddr>,
    /// The body of `/configz`.
    pub configz: String,
    /// The version of Kubernetes and the feature gates, which decide about the pages of the metrics port.
    pub features: Features,
}

impl Options {
    /// Services of IPv4, and nothing optional.
    pub fn new(node_name: String, table: String) -> Options {
        Options {
            node_name,
            node_ips: Vec::new(),
            table,
            families: vec![Family::V4],
            service_cidrs: Vec::new(),
            pod_traffic: PodTraffic::Ranges(Vec::new()),
            masquerade_cidrs: Vec::new(),
            masquerade_all: false,
            masquerade_mark: 1 << 14,
            node_port_addresses: NodePortAddresses::Ranges(Vec::new()),
            localhost_node_ports: false,
            drop_invalid: true,
            host_ports: false,
            local_dns: Vec::new(),
            dns_fallback: false,
            replace_kube_proxy: false,
            healthz_address: None,
            metrics_address: None,
            bind_hard_fail: false,
            listen: std::net::TcpListener::bind,
            metrics: Registry::default(),
            report_failure: Arc::new(drop),
            second_metrics_address: None,
            configz: String::new(),
            features: Features::default(),
        }
    }
}

/// How packets of pods are told from others: kube-proxy's `detectLocalMode`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodTraffic {
    /// By source address. In a family without a range, nothing is masqueraded at cluster IPs.
    Ranges(Vec<IpNet>),
    /// By the Node's `spec.podCIDRs`.
    NodeRanges,
    /// By the link on which they arrive.
    Interface(InterfacePattern),
}

/// The name of a link, or the start of names. It is safe in a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfacePattern(pub(crate) String);

impl InterfacePattern {
    /// Matches one link.
    pub fn name(name: &str) -> Result<Self, &'static str> {
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        if is_plain && (1..=15).contains(&name.len()) {
            Ok(Self(name.to_owned()))
        } else {
            Err("must be 1 to 15 letters, digits, '-', '_' or '.'")
        }
    }

    /// Matches the links whose names start so.
    pub fn prefix(prefix: &str) -> Result<Self, &'static str> {
        Self::name(prefix).map(|name| Self(name.0 + "*"))
    }
}

/// The addresses of the node on which node ports and health check ports answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodePortAddresses {
    /// Its primary ones.
    Primary,
    /// Those in these ranges. In a family without a range, all of them.
    Ranges(Vec<IpNet>),
}
