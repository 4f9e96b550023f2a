//! The CNI configuration of a node: a routed veth pair for each pod, with addresses from the node's ranges.

use crate::links;
use ipnet::{IpAdd, IpNet};
use serde_json::{Value, json};
use std::io;
use std::net::IpAddr;
use std::path::Path;

const ETHERNET_MTU: u32 = 1500;
/// The kernel turns IPv6 off on a link with a smaller MTU.
pub(crate) const IPV6_MTU_MIN: u32 = 1280;
/// The addresses before this one in a node's range belong to the node.
const FIRST_POD: u8 = 16;

/// The MTU of pods' links and of the tunnel, on the node with the address `node_ip`.
///
/// It always leaves room for the tunnel's headers: a pod keeps its MTU, and a node on another subnet may join later.
pub fn mtu(node_ip: IpAddr, ranges: &[IpNet]) -> io::Result<u32> {
    let uplink = links::all()?
        .into_iter()
        .find(|link| link.has(node_ip) && link.name != "lo");
    let uplink_mtu = uplink.map_or(Ok(ETHERNET_MTU), |link| link.mtu())?;
    Ok(inner_mtu(uplink_mtu, node_ip, ranges))
}

fn inner_mtu(uplink_mtu: u32, node_ip: IpAddr, ranges: &[IpNet]) -> u32 {
    let header_bytes = if node_ip.is_ipv4() { 50 } else { 70 };
    let mtu = uplink_mtu.saturating_sub(header_bytes);
    let has_ipv6 = ranges.iter().any(|range| range.addr().is_ipv6());
    if has_ipv6 { mtu.max(IPV6_MTU_MIN) } else { mtu }
}

/// The configuration list of the network `name`. The plugin `host-local` records its addresses in `state`.
pub fn configuration(name: &str, ranges: &[IpNet], mtu: u32, state: &Path) -> Value {
    let addresses = |range: &IpNet| {
        let start = Some(nth(range, FIRST_POD)).filter(|first| range.contains(first));
        let start = start.unwrap_or(nth(range, 3));
        json!([{"subnet": range, "rangeStart": start, "gateway": nth(range, 1)}])
    };
    let default_route = |range: &IpNet| json!({"dst": if range.addr().is_ipv4() { "0.0.0.0/0" } else { "::/0" }});
    json!({
        "cniVersion": "0.4.0",
        "name": name,
        "plugins": [{
            "type": "ptp",
            "ipMasq": false,
            "mtu": mtu,
            "ipam": {
                "type": "host-local",
                "dataDir": state.to_string_lossy(),
                "ranges": ranges.iter().map(addresses).collect::<Value>(),
                "routes": ranges.iter().map(default_route).collect::<Value>(),
            },
        }],
    })
}

/// Appends a plugin that acts on the pods for which the runtime passes the arguments of `capability`.
pub fn chain(configuration: &mut Value, plugin: &str, capability: &str) {
    if let Some(plugins) = configuration["plugins"].as_array_mut() {
        plugins.push(json!({"type": plugin, "capabilities": {capability: true}}));
    }
}

fn nth(range: &IpNet, n: u8) -> IpAddr {
    match range.network() {
        IpAddr::V4(first) => first.saturating_add(u32::from(n)).into(),
        IpAddr::V6(first) => first.saturating_add(u128::from(n)).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mtu_leaves_room_for_the_tunnel_and_never_disables_ipv6() {
        for (uplink, node_ip, range, expected) in [
            (1500, "192.0.2.1", "10.244.0.0/24", 1450),
            (9000, "2001:db8::1", "fd00::/64", 8930),
            (1280, "192.0.2.1", "10.244.0.0/24", 1230),
            (1280, "192.0.2.1", "fd00::/64", 1280),
        ] {
            assert_eq!(
                inner_mtu(uplink, node_ip.parse().unwrap(), &[range.parse().unwrap()]),
                expected
            );
        }
    }
}
