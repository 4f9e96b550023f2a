//! Finds the endpoints to which the Service proxy translates an address.

use crate::limits::CHECKED_ENDPOINTS_MAX;
use k8s_openapi::api::core::v1::{Service, ServicePort};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::Store;
use keelson_client::informer::key_of;
use std::net::{IpAddr, SocketAddr};

/// The index of EndpointSlices by [`service_of`].
pub const BY_SERVICE: &str = "ingress/service";
const BY_CLUSTER_IP: &str = "ingress/cluster-ip";
const BY_EXTERNAL_IP: &str = "ingress/external-ip";
const BY_NODE_PORT: &str = "ingress/node-port";

/// Returns the key of the Service whose addresses a slice lists.
pub fn service_of(slice: &EndpointSlice) -> Option<String> {
    // The API server keeps loopback and link-local addresses out of IP slices only, and `127.0.0.1` is a valid FQDN.
    if slice.address_type == "FQDN" {
        return None;
    }
    let name = slice.metadata.labels.as_ref()?.get("kubernetes.io/service-name")?;
    Some(format!("{}/{name}", slice.metadata.namespace.as_ref()?))
}

/// All Services and their EndpointSlices.
pub struct Services {
    services: Store<Service>,
    slices: Store<EndpointSlice>,
}

/// One address of a Service's port.
struct Endpoint {
    address: SocketAddr,
    is_ready: bool,
}

impl Services {
    /// Adds the indexes that are needed to both stores.
    pub fn new(services: Store<Service>, slices: Store<EndpointSlice>) -> Services {
        slices.add_index(BY_SERVICE, |slice| service_of(slice).into_iter().collect());
        services.add_index(BY_CLUSTER_IP, |service| {
            canonical(service.spec.iter().flat_map(|spec| spec.cluster_ips.iter().flatten()))
        });
        services.add_index(BY_EXTERNAL_IP, |service| {
            let external = service.spec.iter().flat_map(|spec| spec.external_ips.iter().flatten());
            let balancer = service.status.as_ref().and_then(|status| status.load_balancer.as_ref());
            let assigned = balancer.into_iter().flat_map(|status| status.ingress.iter().flatten());
            canonical(external.chain(assigned.filter_map(|entry| entry.ip.as_ref())))
        });
        services.add_index(BY_NODE_PORT, |service| {
            let node_ports = tcp_ports(service).filter_map(|port| port.node_port);
            node_ports.map(|number| number.to_string()).collect()
        });
        Services { services, slices }
    }

    /// Returns the ready endpoints of the Service `key` for the port with this name.
    pub fn ready_endpoints(&self, key: &str, port_name: &str) -> Vec<SocketAddr> {
        let ready = self.endpoints(key, port_name).into_iter().filter(|one| one.is_ready);
        ready.map(|endpoint| endpoint.address).collect()
    }

    /// Returns the ready endpoints behind `address`, or `None` if it is no cluster IP.
    pub fn behind_cluster_ip(&self, address: SocketAddr) -> Option<Vec<SocketAddr>> {
        let service = self.services.by_index(BY_CLUSTER_IP, &address.ip().to_string()).pop()?;
        let Some(port) = tcp_ports(&service).find(|port| port.port == i32::from(address.port())) else {
            return Some(Vec::new());
        };
        let mut endpoints = self.ready_endpoints(&key_of(&*service), port.name.as_deref().unwrap_or_default());
        endpoints.retain(|endpoint| endpoint.is_ipv4() == address.is_ipv4());
        endpoints.truncate(CHECKED_ENDPOINTS_MAX);
        Some(endpoints)
    }

    /// Returns the endpoints, ready or not, of all Services that have `address` as an external address or a node port.
    pub fn behind_other_address(&self, address: SocketAddr, is_node: impl FnOnce() -> bool) -> Vec<SocketAddr> {
        let number = i32::from(address.port());
        let mut found = Vec::new();
        let mut add = |service: &Service, is_wanted: &dyn Fn(&ServicePort) -> bool| {
            for port in tcp_ports(service).filter(|port| is_wanted(port)) {
                let endpoints = self.endpoints(&key_of(service), port.name.as_deref().unwrap_or_default());
                found.extend(endpoints.iter().map(|endpoint| endpoint.address));
            }
        };
        for service in self.services.by_index(BY_EXTERNAL_IP, &address.ip().to_string()) {
            add(&service, &|port| port.port == number);
        }
        let with_node_port = self.services.by_index(BY_NODE_PORT, &number.to_string());
        if !with_node_port.is_empty() && is_node() {
            for service in with_node_port {
                add(&service, &|port| port.node_port == Some(number));
            }
        }
        found.retain(|endpoint| endpoint.is_ipv4() == address.is_ipv4());
        found
    }

    fn endpoints(&self, key: &str, port_name: &str) -> Vec<Endpoint> {
        let mut found = Vec::new();
        for slice in self.slices.by_index(BY_SERVICE, key) {
            let ports = slice.ports.iter().flatten();
            let named = ports.filter(|port| port.name.as_deref().unwrap_or_default() == port_name);
            for number in named.filter_map(|port| u16::try_from(port.port?).ok()) {
                found.extend(slice.endpoints.iter().filter_map(|endpoint| {
                    let ip: IpAddr = endpoint.addresses.first()?.parse().ok()?;
                    Some(Endpoint {
                        address: SocketAddr::new(ip.to_canonical(), number),
                        is_ready: endpoint.conditions.as_ref().and_then(|all| all.ready) != Some(false),
                    })
                }));
            }
        }
        found
    }
}

fn tcp_ports(service: &Service) -> impl Iterator<Item = &ServicePort> {
    let ports = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
    ports.filter(|port| port.protocol.as_deref().unwrap_or("TCP") == "TCP")
}

/// Returns the valid addresses among `texts`, each in its one canonical spelling.
fn canonical<'a>(texts: impl Iterator<Item = &'a String>) -> Vec<String> {
    let addresses = texts.filter_map(|text| text.parse::<IpAddr>().ok());
    addresses.map(|ip| ip.to_canonical().to_string()).collect()
}
