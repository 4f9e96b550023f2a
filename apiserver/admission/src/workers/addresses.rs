//! Whose an IP address is.

use super::Restriction;
use keelson_machinery::tree::{items, text};
use serde_json::Value;
use std::net::IpAddr;

/// The address in one spelling.
pub(super) fn parse(address: &Value) -> Option<IpAddr> {
    text(address).parse().ok().map(|ip: IpAddr| ip.to_canonical())
}

pub(super) fn is_of_node(ip: IpAddr, node: &Value) -> bool {
    let mut listed = items(&node["status"]["addresses"]).iter();
    listed.any(|entry| parse(&entry["address"]) == Some(ip))
}

impl Restriction {
    /// Why no machine or pod can have the address, if none can.
    pub(super) fn reserved(&self, ip: IpAddr) -> Option<&'static str> {
        let is_link_local = match ip {
            IpAddr::V4(ip) => ip.is_link_local() || ip.is_broadcast(),
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        if is_link_local || ip.is_loopback() || ip.is_unspecified() || ip.is_multicast() {
            return Some("other machines cannot reach it");
        }
        let of_services = self.cluster.service_ranges.iter().any(|range| range.contains(&ip));
        of_services.then_some("it is in a range of Services")
    }

    pub(super) fn is_of_pods(&self, ip: IpAddr) -> bool {
        self.cluster.pod_ranges.iter().any(|range| range.contains(&ip))
    }
}
