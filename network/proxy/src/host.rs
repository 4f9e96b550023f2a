//! The facts about this node and its cluster that many rules depend on. When one changes, the table is replaced.

use crate::endpoints::parse_ip;
use crate::{NodePortAddresses, Options, PodTraffic};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Node;
use keelson_nftables::Family;
use std::net::IpAddr;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Host {
    pub zone: Option<String>,
    pub ips: Vec<IpAddr>,
    /// Sources that count as pods.
    pub pod_ranges: Vec<IpNet>,
    pub service_ranges: Vec<IpNet>,
    /// Node ports answer on the node's addresses in these ranges.
    pub node_port_ranges: Vec<IpNet>,
}

/// The first address of each family, internal ones before external ones.
fn primary_ips(node: &Node) -> Vec<IpAddr> {
    let of_type = |wanted| {
        let all = node.status.iter().flat_map(|s| s.addresses.iter().flatten());
        all.filter(move |a| a.type_ == wanted)
            .filter_map(|a| parse_ip(&a.address))
    };
    let first = |family| {
        of_type("InternalIP")
            .chain(of_type("ExternalIP"))
            .find(|ip| Family::of(*ip) == family)
    };
    Family::ALL.into_iter().filter_map(first).collect()
}

impl Host {
    pub fn new(options: &Options, node: Option<&Node>, mut service_ranges: Vec<IpNet>) -> Host {
        let ips = match node {
            Some(node) if options.node_ips.is_empty() => primary_ips(node),
            _ => options.node_ips.clone(),
        };
        let pod_ranges = match &options.pod_traffic {
            PodTraffic::Ranges(ranges) => ranges.clone(),
            PodTraffic::NodeRanges => {
                let texts = node.and_then(|n| n.spec.as_ref()?.pod_cidrs.as_ref());
                texts.into_iter().flatten().filter_map(|r| r.parse().ok()).collect()
            }
            PodTraffic::Interface(_) => Vec::new(),
        };
        let node_port_ranges = match &options.node_port_addresses {
            NodePortAddresses::Primary => ips.iter().map(|ip| IpNet::from(*ip)).collect(),
            NodePortAddresses::Ranges(ranges) => {
                let everything = [IpNet::V4(Default::default()), IpNet::V6(Default::default())];
                let unnamed = everything
                    .into_iter()
                    .filter(|all| !ranges.iter().any(|r| all.contains(r)));
                unnamed.chain(ranges.iter().copied()).collect()
            }
        };
        service_ranges.extend(&options.service_cidrs);
        service_ranges.sort();
        service_ranges.dedup();
        let zone = node.and_then(|n| n.metadata.labels.as_ref()?.get("topology.kubernetes.io/zone").cloned());
        Host {
            zone,
            ips,
            pod_ranges,
            service_ranges,
            node_port_ranges,
        }
    }
}

/// Whether load balancers should send to this node: not once it is about to be deleted.
pub fn is_eligible(node: &Node) -> bool {
    let mut taints = node.spec.iter().flat_map(|s| s.taints.iter().flatten());
    node.metadata.deletion_timestamp.is_none() && !taints.any(|t| t.key == "ToBeDeletedByClusterAutoscaler")
}
