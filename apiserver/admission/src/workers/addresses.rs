//! Whose an IP address is.

use super::Restriction;
use keelson_kinds::require;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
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

    /// The first of `ips` that a node other than `own` has, with that node's name.
    pub(super) async fn of_another_node(
        &self,
        ips: &[IpAddr],
        own: &str,
    ) -> Result<Option<(IpAddr, String)>, ApiError> {
        if ips.is_empty() {
            return Ok(None);
        }
        for node in self.objects.list_lazily(require("", "v1", "nodes")?, "").await? {
            let node = node?;
            let taken = ips.iter().find(|ip| is_of_node(**ip, &node));
            if let Some(ip) = taken.filter(|_| meta::name(&node) != own) {
                return Ok(Some((*ip, meta::name(&node).to_owned())));
            }
        }
        Ok(None)
    }
}
