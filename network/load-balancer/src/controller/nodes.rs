//! What the controller knows of all Nodes, updated one Node at a time.

use super::claims::{Claim, family, requested};
use crate::objects::NodeView;
use crate::ports::Port;
use k8s_openapi::api::core::v1::ServiceSpec;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::IpAddr;

/// Every proxy holds every listed address, so a large cluster lists only some of its nodes.
const ADDRESSES_MAX: usize = 32;

#[derive(Default)]
pub struct Nodes {
    views: HashMap<String, NodeView>,
    /// The addresses of the nodes that may serve, with their names.
    serving: BTreeMap<IpAddr, BTreeSet<String>>,
    /// How many nodes use each address and port.
    uses: HashMap<Claim, usize>,
    /// How many nodes have the label that selects them, with any value.
    labelled_count: usize,
}

fn uses(node: &NodeView) -> impl Iterator<Item = Claim> {
    let ports: HashSet<&Port> = node.reserved.iter().collect();
    let ports = ports.into_iter().cloned().map(Claim::Port);
    ports.chain(node.addresses.iter().copied().map(Claim::Address))
}

impl Nodes {
    pub fn insert(&mut self, name: &str, node: NodeView) {
        self.remove(name);
        self.labelled_count += usize::from(node.is_enabled.is_some());
        for claim in uses(&node) {
            *self.uses.entry(claim).or_default() += 1;
        }
        for ip in node.addresses.iter().filter(|ip| node.serves && !ip.is_loopback()) {
            self.serving.entry(*ip).or_default().insert(name.to_owned());
        }
        self.views.insert(name.to_owned(), node);
    }

    pub fn remove(&mut self, name: &str) {
        let Some(node) = self.views.remove(name) else { return };
        self.labelled_count -= usize::from(node.is_enabled.is_some());
        for claim in uses(&node) {
            match self.uses.get_mut(&claim) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.uses.remove(&claim)),
            }
        }
        for ip in &node.addresses {
            if self
                .serving
                .get_mut(ip)
                .is_some_and(|names| names.remove(name) && names.is_empty())
            {
                self.serving.remove(ip);
            }
        }
    }

    /// Whether a machine has this address, or all machines need this port. A node says itself which ports it needs, so
    /// its word withdraws only its own addresses.
    pub fn need(&self, claim: &Claim) -> bool {
        self.uses.get(claim).is_some_and(|count| match claim {
            Claim::Address(_) => true,
            Claim::Port(_) => *count == self.views.len(),
        })
    }

    /// The addresses for a Service's status, its first family first. `only` limits them to the named nodes.
    pub fn addresses(
        &self,
        spec: &ServiceSpec,
        pool: Option<&str>,
        only: Option<&BTreeSet<String>>,
    ) -> Result<Vec<IpAddr>, String> {
        let requested = requested(spec)?;
        if let Some(ip) = requested.filter(|ip| !self.need(&Claim::Address(*ip))) {
            return Err(format!(
                "loadBalancerIP {ip} is no node's address, and the cluster has no --load-balancer-range"
            ));
        }
        let ports: HashSet<Port> = spec.ports.iter().flatten().map(Port::of).collect();
        let needs_a_port = |name: &String| {
            let mut reserved = self.views.get(name).into_iter().flat_map(|view| &view.reserved);
            reserved.any(|port| ports.contains(port))
        };
        let is_eligible = |name: &String| {
            let is_selected = || self.views.get(name).is_some_and(|view| view.is_selected(pool));
            only.is_none_or(|only| only.contains(name)) && (self.labelled_count == 0 || is_selected())
        };
        let mut addresses = Vec::new();
        for name in spec.ip_families.iter().flatten() {
            let requested = requested.filter(|ip| family(*ip) == name);
            let fitting = self.serving.iter().filter(|(ip, nodes)| {
                family(**ip) == name
                    && requested.is_none_or(|wanted| wanted == **ip)
                    && nodes.iter().any(is_eligible)
                    && !nodes.iter().any(needs_a_port)
            });
            addresses.extend(fitting.map(|(ip, _)| *ip).take(ADDRESSES_MAX));
        }
        Ok(addresses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::ServicePort;

    #[test]
    fn a_port_that_one_node_needs_costs_only_its_address() {
        let mut nodes = Nodes::default();
        for (name, host, ports) in [("a", 1, &[22][..]), ("b", 2, &[22, 80, 80])] {
            let view = NodeView {
                serves: true,
                addresses: vec![[192, 0, 2, host].into()],
                reserved: ports.iter().map(|port| Port::new(*port, "TCP")).collect(),
                ..NodeView::default()
            };
            nodes.insert(name, view);
        }
        let needed = [22, 80].map(|port| nodes.need(&Claim::Port(Port::new(port, "TCP"))));
        assert_eq!(needed, [true, false]);
        let spec = ServiceSpec {
            ip_families: Some(vec!["IPv4".into()]),
            ports: Some(vec![ServicePort {
                port: 80,
                ..Default::default()
            }]),
            ..Default::default()
        };
        assert_eq!(nodes.addresses(&spec, None, None), Ok(vec![[192, 0, 2, 1].into()]));
    }
}
