//! What the controller and the announcer read of Services, EndpointSlices and Nodes.

use crate::ports::{self, Port};
use k8s_openapi::api::core::v1::{LoadBalancerIngress, Node, NodeStatus, Service, ServiceSpec};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::informer::InformerHandle;
use keelson_client::{Api, Client, Informer, ListParams, ObjectExt, Store};
use std::collections::BTreeSet;
use std::net::IpAddr;
use tokio_util::sync::CancellationToken;

const CLASS: &str = "keelson.io/load-balancer";
const EXCLUDE_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
/// The label of k3s that selects the nodes of load balancers. Once any node has it, only those with `true` serve.
pub const ENABLE_LABEL: &str = "svccontroller.k3s.cattle.io/enablelb";
/// Narrows that selection to the nodes with the same value as the Service.
const POOL_LABEL: &str = "svccontroller.k3s.cattle.io/lbpool";
const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";
const BY_SERVICE: &str = "load-balancer/service";

/// Whether another implementation is responsible for the Service.
pub fn is_foreign(service: &Service) -> bool {
    let class = service.spec.as_ref().and_then(|spec| spec.load_balancer_class.as_ref());
    class.is_some_and(|class| class != CLASS)
}

/// The spec of a Service that wants a load balancer of ours.
pub fn balanced(service: &Service) -> Option<&ServiceSpec> {
    let is_ours = !is_foreign(service) && !service.is_deleting();
    service
        .spec
        .as_ref()
        .filter(|spec| is_ours && spec.type_.as_deref() == Some("LoadBalancer"))
}

pub fn is_local(spec: &ServiceSpec) -> bool {
    spec.external_traffic_policy.as_deref() == Some("Local")
}

pub fn ingress(service: &Service) -> &[LoadBalancerIngress] {
    let balancer = service.status.as_ref().and_then(|status| status.load_balancer.as_ref());
    balancer
        .and_then(|balancer| balancer.ingress.as_deref())
        .unwrap_or_default()
}

pub fn ingress_ips(service: &Service) -> Vec<IpAddr> {
    ingress(service)
        .iter()
        .filter_map(|entry| entry.ip.as_ref()?.parse().ok())
        .collect()
}

/// The key of the Service that a slice belongs to.
pub fn service_of(slice: &EndpointSlice) -> Option<String> {
    let name = slice.metadata.labels.as_ref()?.get(SERVICE_NAME_LABEL)?;
    Some(format!("{}/{name}", slice.metadata.namespace.as_ref()?))
}

/// Watches EndpointSlices for [`endpoint_nodes`].
pub fn watch_slices(client: &Client, stop: &CancellationToken) -> InformerHandle<EndpointSlice> {
    let slices = keelson_client::node::slices(client, ListParams::default(), stop);
    slices
        .store()
        .add_index(BY_SERVICE, |slice| service_of(slice).into_iter().collect());
    slices
}

/// The nodes that have an endpoint of a Service.
#[derive(Default)]
pub struct EndpointNodes {
    pub ready: BTreeSet<String>,
    /// With one that is ready, or that is terminating and still serves.
    pub serving: BTreeSet<String>,
}

impl EndpointNodes {
    /// The nodes that should attract new clients: those with a ready endpoint, if there are any.
    pub fn preferred(&self) -> &BTreeSet<String> {
        if self.ready.is_empty() {
            &self.serving
        } else {
            &self.ready
        }
    }
}

/// Finds the nodes of the Service `key`.
pub fn endpoint_nodes(slices: &Store<EndpointSlice>, key: &str) -> EndpointNodes {
    let mut nodes = EndpointNodes::default();
    for endpoint in slices
        .by_index(BY_SERVICE, key)
        .iter()
        .flat_map(|slice| &slice.endpoints)
    {
        let conditions = endpoint.conditions.clone().unwrap_or_default();
        let is_ready = conditions.ready != Some(false);
        if is_ready {
            nodes.ready.extend(endpoint.node_name.clone());
        }
        if is_ready || conditions.serving == Some(true) {
            nodes.serving.extend(endpoint.node_name.clone());
        }
    }
    nodes
}

/// The pool of nodes that a Service requests.
pub fn pool(service: &Service) -> Option<&str> {
    service.label(POOL_LABEL).filter(|pool| !pool.is_empty())
}

/// Watches Nodes, and keeps what [`NodeView`] reads.
pub fn watch_nodes(client: &Client, params: ListParams, stop: &CancellationToken) -> InformerHandle<Node> {
    let trim = |status: NodeStatus| NodeStatus {
        images: None,
        node_info: None,
        ..status
    };
    Informer::<Node>::new(Api::all(client.clone()), params)
        .with_transform(move |node| node.status = node.status.take().map(trim))
        .run(stop.clone())
}

/// What matters of a Node. A heartbeat does not change it.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct NodeView {
    /// It is ready and not excluded by its label.
    pub serves: bool,
    pub addresses: Vec<IpAddr>,
    pub reserved: Vec<Port>,
    /// Whether [`ENABLE_LABEL`] is `true`, if the node has that label.
    pub is_enabled: Option<bool>,
    pub pool: Option<String>,
}

impl NodeView {
    pub fn of(node: &Node) -> NodeView {
        let status = node.status.as_ref();
        let mut conditions = status.iter().flat_map(|status| status.conditions.iter().flatten());
        let is_ready = conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True");
        let is_excluded = node.label(EXCLUDE_LABEL).is_some();
        let addresses = status.iter().flat_map(|status| status.addresses.iter().flatten());
        let addresses = addresses.filter(|address| ["InternalIP", "ExternalIP"].contains(&address.type_.as_str()));
        NodeView {
            serves: is_ready && !is_excluded && !node.is_deleting(),
            addresses: addresses.filter_map(|address| address.address.parse().ok()).collect(),
            reserved: ports::reserved_by(node),
            is_enabled: node.label(ENABLE_LABEL).map(|value| value == "true"),
            pool: node.label(POOL_LABEL).map(String::from),
        }
    }

    /// Whether its labels select it for a Service of `pool`. That matters only while any node has [`ENABLE_LABEL`].
    pub fn is_selected(&self, pool: Option<&str>) -> bool {
        self.is_enabled == Some(true) && (pool.is_none() || pool == self.pool.as_deref())
    }
}
