//! What one Service, or one pod with host ports, asks of the node.

use crate::health_checks::HealthCheck;
use keelson_nftables::{Family, Name, Protocol};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

/// The kinds of destinations, in the order in which a packet is matched against them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entrance {
    /// A cluster IP, an external IP or a load balancer's address.
    Address,
    /// A host port on one address, which must be the node's.
    HostAddress,
    HostPort,
    NodePort,
}

impl Entrance {
    pub const ALL: [Entrance; 4] = [
        Entrance::Address,
        Entrance::HostAddress,
        Entrance::HostPort,
        Entrance::NodePort,
    ];

    pub fn has_address(self) -> bool {
        matches!(self, Entrance::Address | Entrance::HostAddress)
    }
}

/// Where clients send to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Frontend {
    pub entrance: Entrance,
    /// The unspecified address of the family, if the entrance has no address.
    pub ip: IpAddr,
    pub protocol: Protocol,
    pub port: u16,
}

impl Frontend {
    /// For an entrance without an address, only the family of `ip` counts.
    pub fn new(entrance: Entrance, ip: IpAddr, protocol: Protocol, port: u16) -> Frontend {
        let ip = match ip {
            _ if entrance.has_address() => ip,
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        Frontend {
            entrance,
            ip,
            protocol,
            port,
        }
    }
}

/// Endpoints, sorted and without duplicates.
pub type Backends = Arc<[SocketAddr]>;

/// What happens to a new connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// It goes to one of these at random. If there is none it is dropped, so that the client tries another node.
    Random(Backends),
    /// A chain of the Service chooses, by session affinity.
    Chain(Name),
    Refuse,
}

/// Which clients are masqueraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Policy {
    /// At a cluster IP: all but pods.
    Internal,
    /// With `externalTrafficPolicy: Cluster`: all, since the answer from another node must come back this way.
    External,
    /// With `externalTrafficPolicy: Local`: the node itself.
    Local,
    /// At a host port: those on the loopback link.
    Host,
}

/// All that the node does for one frontend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub policy: Policy,
    pub target: Target,
    /// With [`Policy::Local`], the target for clients outside the cluster.
    pub outside: Option<Target>,
    /// The chain that drops clients outside `loadBalancerSourceRanges`.
    pub guard: Option<Name>,
    /// Endpoints that may be on this node. One that reaches itself is masqueraded.
    pub hairpins: Backends,
    /// Flows to other servers than these are deleted. If it is empty, flows are left alone.
    pub serving: Backends,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// Seconds since 1970 at which the object was created.
    pub created: i64,
    /// If a frontend appears twice, the first counts.
    pub routes: Vec<(Frontend, Route)>,
    /// Rules by chain. Only session affinity and source ranges need any.
    pub chains: BTreeMap<Name, Vec<String>>,
    /// Sets of the clients that an endpoint keeps.
    pub client_sets: BTreeMap<Name, Family>,
    pub health: Option<HealthCheck>,
}
