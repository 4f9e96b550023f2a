//! The addresses at which the ingress is reached.

use crate::sources::Watcher;
use k8s_openapi::api::core::v1::Node;
use keelson_client::{Api, Event, Informer, ListParams, ObjectExt, Store};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The addresses of the ready nodes.
pub struct NodeAddresses(Store<Node>);

impl NodeAddresses {
    /// Watches the nodes. Their heartbeats do not wake the controller.
    pub async fn follow(watcher: &Watcher) -> NodeAddresses {
        let nodes = Informer::new(Api::<Node>::all(watcher.factory.client.clone()), ListParams::default())
            .with_transform(|node| node.status.iter_mut().for_each(|status| status.images = None));
        let changed = watcher.changed.clone();
        nodes.on_event(move |event| {
            if !matches!(event, Event::Updated(old, new) if addresses(old) == addresses(new)) {
                changed.notify_one();
            }
        });
        let nodes = nodes.run(watcher.factory.stop.clone());
        nodes.wait_synced().await;
        NodeAddresses(nodes.store())
    }

    /// Sorted, IPv4 first.
    pub fn list(&self) -> Vec<IpAddr> {
        let all: BTreeSet<_> = self
            .0
            .list()
            .iter()
            .filter_map(|node| addresses(node))
            .flatten()
            .collect();
        all.into_iter().collect()
    }
}

/// The external addresses of a node that takes traffic, or else its internal ones.
fn addresses(node: &Node) -> Option<Vec<IpAddr>> {
    let status = node.status.as_ref()?;
    let is_ready = status
        .conditions
        .iter()
        .flatten()
        .any(|condition| condition.type_ == "Ready" && condition.status == "True");
    let is_excluded = node
        .label("node.kubernetes.io/exclude-from-external-load-balancers")
        .is_some();
    let of_type = |kind: &str| -> Vec<IpAddr> {
        let matching = status
            .addresses
            .iter()
            .flatten()
            .filter(|address| address.type_ == kind);
        matching.filter_map(|address| address.address.parse().ok()).collect()
    };
    ["ExternalIP", "InternalIP"]
        .into_iter()
        .map(of_type)
        .find(|found| !found.is_empty())
        .filter(|_| is_ready && !is_excluded)
}
