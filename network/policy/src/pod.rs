//! What policies need to know of a pod.

use k8s_openapi::api::core::v1 as api;
use keelson_nftables::Protocol;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The labels of a pod or namespace.
pub type Labels = BTreeMap<String, String>;

/// A pod with a network of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    pub uid: String,
    pub namespace: String,
    pub labels: Labels,
    pub ips: Vec<IpAddr>,
    pub named_ports: BTreeSet<(String, Protocol, u16)>,
    pub host_ports: Vec<HostPort>,
    /// Whether it runs on this node.
    pub local: bool,
    pub terminating: bool,
    pub created_seconds: i64,
}

/// A TCP port of a node that leads to a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    pub node_name: String,
    pub host_port: u16,
    pub container_port: u16,
}

impl Pod {
    /// `None` for a pod on the host's network, and for one that has ended and given its addresses back.
    pub fn from_status(pod: &api::Pod, node_name: &str) -> Option<Pod> {
        let status = pod
            .status
            .as_ref()
            .filter(|s| !matches!(s.phase.as_deref(), Some("Succeeded" | "Failed")))?;
        let local = pod.spec.as_ref()?.node_name.as_deref() == Some(node_name);
        let ips = status
            .pod_ips
            .iter()
            .flatten()
            // A user may write `::ffff:192.0.2.1` here, which older versions of nft do not read.
            .filter_map(|entry| Some(entry.ip.parse::<IpAddr>().ok()?.to_canonical()));
        Pod::new(pod, ips.collect(), local)
    }

    /// `None` for a pod on the host's network or without an address.
    pub fn new(pod: &api::Pod, ips: Vec<IpAddr>, local: bool) -> Option<Pod> {
        let spec = pod
            .spec
            .as_ref()
            .filter(|spec| spec.host_network != Some(true) && !ips.is_empty())?;
        let named = ports(spec).filter_map(|port| {
            Some((
                port.name.clone()?,
                Protocol::parse(port.protocol.as_deref())?,
                port.container_port.try_into().ok()?,
            ))
        });
        let host_ports = ports(spec)
            .filter(|port| Protocol::parse(port.protocol.as_deref()) == Some(Protocol::Tcp))
            .filter_map(|port| {
                Some(HostPort {
                    host_port: port.host_port?.try_into().ok()?,
                    container_port: port.container_port.try_into().ok()?,
                    node_name: spec.node_name.clone()?,
                })
            });
        let meta = &pod.metadata;
        Some(Pod {
            uid: meta.uid.clone().unwrap_or_default(),
            namespace: meta.namespace.clone().unwrap_or_default(),
            labels: meta.labels.clone().unwrap_or_default(),
            ips,
            named_ports: named.collect(),
            host_ports: host_ports.collect(),
            local,
            terminating: meta.deletion_timestamp.is_some(),
            created_seconds: meta.creation_timestamp.as_ref().map_or(0, |time| time.0.as_second()),
        })
    }
}

/// The ports of containers and sidecars.
fn ports(spec: &api::PodSpec) -> impl Iterator<Item = &api::ContainerPort> {
    let sidecars = spec
        .init_containers
        .iter()
        .flatten()
        .filter(|c| c.restart_policy.as_deref() == Some("Always"));
    spec.containers
        .iter()
        .chain(sidecars)
        .flat_map(|container| container.ports.iter().flatten())
}

/// Drops what [`Pod::from_status`] does not read, for servers that send whole pods.
pub fn strip(pod: &mut api::Pod) {
    pod.metadata.annotations = None;
    pod.metadata.managed_fields = None;
    pod.metadata.owner_references = None;
    pod.status = pod.status.take().map(|status| api::PodStatus {
        phase: status.phase,
        pod_ips: status.pod_ips,
        ..Default::default()
    });
    pod.spec = pod.spec.take().map(|spec| {
        let is_read = |port: &&api::ContainerPort| port.name.is_some() || port.host_port.is_some();
        let read: Vec<_> = ports(&spec).filter(is_read).cloned().collect();
        let container = (!read.is_empty()).then(|| api::Container {
            ports: Some(read),
            ..Default::default()
        });
        api::PodSpec {
            containers: container.into_iter().collect(),
            node_name: spec.node_name,
            host_network: spec.host_network,
            ..Default::default()
        }
    });
}
