//! Finds the nodes that have an address.

use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Node, NodeStatus};
use keelson_client::informer::key_of;
use keelson_client::node::ROUTE_FIELDS;
use keelson_client::{Api, Client, Informer, ListParams, Store};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::sync::OnceLock;
use tokio_util::sync::CancellationToken;

const BY_ADDRESS: &str = "address";

/// This machine, and the Nodes once they are watched.
pub struct Nodes {
    own_name: String,
    store: OnceLock<Store<Node>>,
}

impl Nodes {
    /// Returns a value that knows only this machine.
    pub fn new(own_name: String) -> Nodes {
        Nodes {
            own_name,
            store: OnceLock::new(),
        }
    }

    /// Starts to watch the Nodes, unless it has done so before.
    pub fn watch(&self, client: &Client, stop: &CancellationToken) {
        self.store.get_or_init(|| {
            let informer = Informer::<Node>::new(Api::all(client.clone()), ListParams::default())
                .batched(ROUTE_FIELDS)
                .with_transform(|node| {
                    node.metadata.labels = None;
                    node.status = node.status.take().map(|status| NodeStatus {
                        addresses: status.addresses,
                        ..NodeStatus::default()
                    });
                })
                .with_index(BY_ADDRESS, addresses);
            informer.run(stop.clone()).store()
        });
    }

    /// Returns the names of the nodes that have `ip`. Nodes behind one NAT share an address.
    pub fn with_address(&self, ip: IpAddr) -> Vec<String> {
        let mut names = Vec::new();
        if let Some(store) = self.store.get() {
            let nodes = store.by_index(BY_ADDRESS, &ip.to_string());
            names.extend(nodes.iter().map(|node| key_of(&**node)));
        }
        if !names.contains(&self.own_name) && is_local(ip) {
            names.push(self.own_name.clone());
        }
        names
    }
}

/// Returns the addresses that a Node lists, and the first two of each pod range, which its tunnel and its pods' links have.
fn addresses(node: &Node) -> Vec<String> {
    let listed = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    let mut addresses: Vec<IpAddr> = listed.filter_map(|entry| entry.address.parse().ok()).collect();
    let ranges = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten());
    for range in ranges.filter_map(|range| range.parse::<IpNet>().ok()) {
        addresses.push(range.network());
        addresses.extend(range.hosts().find(|ip| *ip != range.network()));
    }
    addresses.iter().map(|ip| ip.to_canonical().to_string()).collect()
}

/// Returns whether any interface of this machine has `ip`. The kernel then chooses it as the source. No packet is sent.
fn is_local(ip: IpAddr) -> bool {
    const DISCARD_PORT: u16 = 9;
    let unspecified: IpAddr = match ip {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let source = UdpSocket::bind((unspecified, 0)).and_then(|socket| {
        socket.connect((ip, DISCARD_PORT))?;
        socket.local_addr()
    });
    source.is_ok_and(|source| source.ip() == ip)
}
