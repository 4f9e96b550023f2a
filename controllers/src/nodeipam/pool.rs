//! A pod network, cut into equal parts for nodes. Pure.
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// How the pod network is divided among nodes.
#[derive(Clone, Debug)]
pub struct NodeRanges {
    /// Prefix length of a node's IPv4 part (`--node-cidr-mask-size-ipv4`).
    pub ipv4_mask_size: u8,
    /// Prefix length of a node's IPv6 part (`--node-cidr-mask-size-ipv6`).
    pub ipv6_mask_size: u8,
    /// No node's part overlaps these (`--service-cluster-ip-range`).
    pub reserved: Vec<IpNet>,
    /// Further networks, each with the prefix length of a node's part. They are used in order when the first is full.
    pub extra: Vec<(IpNet, u8)>,
}

impl Default for NodeRanges {
    fn default() -> Self {
        NodeRanges {
            ipv4_mask_size: 24,
            ipv6_mask_size: 64,
            reserved: Vec::new(),
            extra: Vec::new(),
        }
    }
}

pub struct Pool {
    network: IpNet,
    mask_size: u8,
    /// No part below this address is free.
    next: IpAddr,
}

/// The ranges that are in use, of any size and family, each with the number of its users.
pub type Taken = std::collections::BTreeMap<IpNet, usize>;

impl Pool {
    fn new(network: IpNet, mask_size: u8) -> Pool {
        Pool {
            network,
            mask_size,
            next: network.network(),
        }
    }

    /// Whether its addresses are IPv4.
    pub fn is_ipv4(&self) -> bool {
        self.next.is_ipv4()
    }

    /// One pool for each network in `cluster_cidr`, then the extra ones.
    pub fn parse(cluster_cidr: &str, ranges: &NodeRanges) -> Result<Vec<Pool>, String> {
        let mut pools: Vec<Pool> = Vec::new();
        for text in cluster_cidr.split(',').map(str::trim) {
            let network: IpNet = text.parse().map_err(|e| format!("cluster CIDR {text:?}: {e}"))?;
            let is_ipv4 = network.addr().is_ipv4();
            let mask_size = if is_ipv4 {
                ranges.ipv4_mask_size
            } else {
                ranges.ipv6_mask_size
            };
            if !(network.prefix_len()..=network.max_prefix_len()).contains(&mask_size) {
                return Err(format!(
                    "node CIDR mask size {mask_size} does not fit cluster CIDR {text}"
                ));
            }
            if pools.iter().any(|p| p.network.addr().is_ipv4() == is_ipv4) {
                return Err(format!(
                    "cluster CIDR {cluster_cidr:?} has two networks of one IP family"
                ));
            }
            pools.push(Pool::new(network, mask_size));
        }
        pools.extend(
            ranges
                .extra
                .iter()
                .map(|(network, mask_size)| Pool::new(*network, *mask_size)),
        );
        Ok(pools)
    }

    /// The lowest part that overlaps nothing that is taken.
    pub fn free(&mut self, taken: &Taken) -> Option<IpNet> {
        loop {
            let part = IpNet::new(self.next, self.mask_size).ok()?.trunc();
            if !self.network.contains(&part) {
                return None;
            }
            let inside = taken
                .range(part..)
                .next()
                .filter(|(other, _)| part.contains(*other))
                .map(|_| part);
            let around =
                || std::iter::successors(part.supernet(), IpNet::supernet).find(|wider| taken.contains_key(wider));
            match inside.or_else(around) {
                Some(used) => self.next = after(used.broadcast())?,
                None => return Some(part),
            }
        }
    }

    /// Notes that `range` may be free again.
    pub fn release(&mut self, range: &IpNet) {
        if self.network.contains(range) || range.contains(&self.network) {
            self.next = self.next.min(range.network().max(self.network.network()));
        }
    }
}

fn after(address: IpAddr) -> Option<IpAddr> {
    Some(match address {
        IpAddr::V4(a) => Ipv4Addr::from_bits(a.to_bits().checked_add(1)?).into(),
        IpAddr::V6(a) => Ipv6Addr::from_bits(a.to_bits().checked_add(1)?).into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_given_lowest_first_until_none_is_left() {
        for (cluster, taken, want) in [
            ("10.0.0.0/22", "", "10.0.0.0/24"),
            ("10.0.0.0/22", "10.0.2.0/24 10.0.0.0/24", "10.0.1.0/24"),
            ("10.0.0.0/22", "10.0.0.0/23 10.0.2.64/26 9.0.0.0/8", "10.0.3.0/24"),
            ("10.0.0.0/23", "10.0.1.0/24 10.0.0.0/24", ""),
            ("10.0.0.0/22", "0.0.0.0/0", ""),
            ("fd00::/48,10.0.0.0/8", "fd00::/64", "fd00:0:0:1::/64 10.0.0.0/24"),
        ] {
            let taken: Taken = taken.split_whitespace().map(|t| (t.parse().unwrap(), 1)).collect();
            let pools = Pool::parse(cluster, &NodeRanges::default()).unwrap();
            let parts: Vec<_> = pools
                .into_iter()
                .filter_map(|mut p| Some(p.free(&taken)?.to_string()))
                .collect();
            assert_eq!(parts.join(" "), want, "{cluster} without {taken:?}");
        }
    }

    #[test]
    fn networks_that_cannot_be_divided_are_refused() {
        for cluster in ["", "10.0.0.0", "10.0.0.0/25", "10.0.0.0/16,10.1.0.0/16"] {
            assert!(Pool::parse(cluster, &NodeRanges::default()).is_err(), "{cluster}");
        }
    }
}
