//! Decides what the kernel needs to reach one peer. It does no I/O.

use crate::Options;
use crate::links::Link;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Node;
use keelson_client::ObjectExt;
use std::net::{IpAddr, Ipv6Addr};

/// A Node with this label set to `true` exchanges all pod traffic through the tunnel.
const TUNNEL_LABEL: &str = "keelson.io/vxlan";

/// What the network reads of a Node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// Internal addresses come first.
    pub addresses: Vec<IpAddr>,
    /// Those of them that are of type ExternalIP.
    pub external: Vec<IpAddr>,
    /// Its public key, if it runs WireGuard.
    pub key: Option<crate::wireguard::Key>,
    /// Its pod ranges, the primary family first.
    pub ranges: Vec<IpNet>,
    /// Whether its label asks for the tunnel.
    pub always_tunnel: bool,
}

impl Peer {
    /// Leaves out addresses that no other machine could reach.
    pub fn of(node: &Node) -> Peer {
        let listed = || node.status.iter().flat_map(|status| status.addresses.iter().flatten());
        let addresses = |kind: &'static str| {
            listed()
                .filter(move |address| address.type_ == kind)
                .filter_map(|address| address.address.parse::<IpAddr>().ok())
                .filter(|ip| !ip.is_loopback() && !ip.is_unspecified() && !ip.is_multicast())
        };
        let ranges = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten());
        Peer {
            addresses: addresses("InternalIP").chain(addresses("ExternalIP")).collect(),
            external: addresses("ExternalIP").collect(),
            key: crate::wireguard::published_key(node),
            ranges: ranges
                .filter_map(|range| Some(range.parse::<IpNet>().ok()?.trunc()))
                .collect(),
            always_tunnel: node.label(TUNNEL_LABEL) == Some("true"),
        }
    }

    /// The first address of the same family as `other`.
    fn address_like(&self, other: IpAddr) -> Option<IpAddr> {
        self.addresses
            .iter()
            .copied()
            .find(|ip| ip.is_ipv4() == other.is_ipv4())
    }

    /// Where the node `own` sends what it tunnels to this one. Nodes behind one NAT use their internal addresses.
    pub(crate) fn destination(&self, own: &Peer, options: &Options) -> Option<IpAddr> {
        let end = own.tunnel_end()?;
        let external = self
            .external
            .iter()
            .copied()
            .find(|ip| ip.is_ipv4() == end.is_ipv4() && !own.external.contains(ip));
        external
            .filter(|_| options.prefers_external)
            .or_else(|| self.address_like(end))
    }

    /// The address of the node's end of the tunnel. Every node prefers IPv4, so that both ends agree.
    pub fn tunnel_end(&self) -> Option<IpAddr> {
        self.addresses.iter().copied().min_by_key(IpAddr::is_ipv6)
    }

    /// The hardware address of the node's tunnel. It follows from the pod range, so no node has to publish it.
    pub fn mac(&self) -> Option<String> {
        let [.., a, b, c, d, e] = fingerprint(self.ranges.first()?).to_be_bytes();
        Some(format!("0e:{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}"))
    }
}

/// Forty bits that differ between the ranges of one cluster. All nodes must compute the same, in every release.
pub fn fingerprint(range: &IpNet) -> u64 {
    let bits = match range.network() {
        IpAddr::V4(ip) => u128::from(ip.to_bits()),
        IpAddr::V6(ip) => ip.to_bits(),
    };
    // The largest prime below 2^40: evenly spaced ranges have distinct remainders.
    (bits % ((1 << 40) - 87)) as u64
}

/// The address in a node's pod range from which the node itself sends into the tunnel.
pub fn host_address(range: &IpNet) -> IpAddr {
    range.network()
}

/// The next hop to `range` inside the tunnel. For IPv6 the kernel always accepts a link-local one.
fn next_hop(range: &IpNet) -> IpAddr {
    match range {
        IpNet::V4(_) => host_address(range),
        IpNet::V6(_) => Ipv6Addr::from_bits((0xfe80 << 112) | u128::from(fingerprint(range))).into(),
    }
}

/// One object in the kernel. The order is that of writing: a route comes after what it needs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entry {
    /// The tunnel accepts packets from this address.
    Trusted(IpAddr),
    /// The tunnel sends frames for `mac` to `node`.
    Forwarding {
        mac: String,
        node: IpAddr,
    },
    /// A next hop in the tunnel.
    Neighbour {
        ip: IpAddr,
        mac: String,
    },
    Route {
        range: IpNet,
        via: IpAddr,
        link: String,
    },
}

/// The entries by which the node `own`, with its `uplinks`, reaches the pods of `peer`, or why it cannot.
pub fn entries(options: &Options, own: &Peer, uplinks: &[Link], peer: &Peer) -> Result<Vec<Entry>, String> {
    let mut entries = Vec::new();
    // A new Node gets its ranges and addresses a moment after it is created.
    let is_incomplete = own.ranges.is_empty() || own.addresses.is_empty() || peer.addresses.is_empty();
    let Some(mac) = peer.mac().filter(|_| !is_incomplete) else {
        return Ok(entries);
    };
    if let Some(shared) = peer.tunnel_end().filter(|ip| own.addresses.contains(ip)) {
        return Err(format!("it has this node's address {shared}"));
    }
    let always_tunnel = options.always_tunnel || own.always_tunnel || peer.always_tunnel;
    for &range in &peer.ranges {
        check_range(options, own, range)?;
        if let Some(route) = direct_route(own, uplinks, peer, range).filter(|_| !always_tunnel) {
            entries.push(route);
            continue;
        }
        let node = peer.destination(own, options);
        let node = node.ok_or("it has no address of this node's family")?;
        let via = next_hop(&range);
        entries.extend([
            Entry::Trusted(node),
            Entry::Forwarding { mac: mac.clone(), node },
            Entry::Neighbour {
                ip: via,
                mac: mac.clone(),
            },
            Entry::Route {
                range,
                via,
                link: options.tunnel.clone(),
            },
        ]);
    }
    Ok(entries)
}

/// Fails unless `range` can be that of another node than `own`.
pub fn check_range(options: &Options, own: &Peer, range: IpNet) -> Result<(), String> {
    if !options.cluster_cidrs.iter().any(|cluster| cluster.contains(&range)) {
        return Err(format!("its pod range {range} is outside the cluster's"));
    }
    if own
        .ranges
        .iter()
        .any(|mine| mine.contains(&range) || range.contains(mine))
    {
        return Err(format!("its pod range {range} overlaps this node's"));
    }
    Ok(())
}

/// Only the subnet of the node's own address counts, so that the peer decides the same. A link without Ethernet
/// addresses, such as WireGuard's, ignores the next hop and cannot carry a direct route.
fn direct_route(own: &Peer, uplinks: &[Link], peer: &Peer, range: IpNet) -> Option<Entry> {
    let (mine, via) = (own.address_like(range.addr())?, peer.address_like(range.addr())?);
    let is_shared = |subnet: &IpNet| subnet.addr() == mine && subnet.contains(&via);
    let link = uplinks
        .iter()
        .find(|link| link.mac.is_some() && link.addresses.iter().any(is_shared))?;
    Some(Entry::Route {
        range,
        via,
        link: link.name.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(address: &str, range: &str) -> Peer {
        Peer {
            addresses: address.parse().into_iter().collect(),
            ranges: range.parse().into_iter().collect(),
            ..Peer::default()
        }
    }

    #[test]
    fn a_peer_is_reached_directly_or_by_the_tunnel_or_is_refused() {
        let (options, own) = (crate::tests::options(1), peer("192.0.2.1", "10.244.1.0/24"));
        for (address, range, is_ethernet, expected) in [
            ("192.0.2.2", "10.244.2.0/24", true, "eth0"),
            ("192.0.2.2", "10.244.2.0/24", false, "tunnel"),
            ("198.51.100.2", "10.244.2.0/24", true, "tunnel"),
            ("192.0.2.2", "fd00:0:0:2::/64", true, "tunnel"),
            ("", "10.244.2.0/24", true, "nothing"),
            ("192.0.2.2", "", true, "nothing"),
            ("192.0.2.2", "0.0.0.0/0", true, "outside"),
            ("192.0.2.2", "10.244.0.0/16", true, "overlaps"),
            ("192.0.2.1", "10.244.2.0/24", true, "this node's address"),
            ("2001:db8::2", "10.244.2.0/24", true, "family"),
        ] {
            let uplink = Link {
                name: "eth0".into(),
                index: 2,
                mac: is_ethernet.then_some([2; 6]),
                addresses: vec!["192.0.2.1/24".parse().unwrap()],
            };
            let found = match entries(&options, &own, &[uplink], &peer(address, range)).map(|mut all| all.pop()) {
                Ok(Some(Entry::Route { link, .. })) => link,
                Ok(_) => "nothing".into(),
                Err(why) => why,
            };
            assert!(found.contains(expected), "{address} {range}: {found}");
        }
    }

    #[test]
    fn hardware_addresses_stay_the_same_across_releases() {
        assert_eq!(peer("", "10.244.3.0/24").mac().unwrap(), "0e:00:0a:f4:03:00");
    }
}
