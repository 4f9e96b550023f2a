//! Applies the policies to TCP connections that a node opens on behalf of a namespace.
//!
//! The kernel's rules see only the node's address in such a connection. Here it is judged as that of a pod which has a
//! namespace and labels, and some address in the cluster's pod ranges.

use crate::inventory::Inventory;
use crate::limits::Budget;
use crate::peers::{ALL, Peers};
use crate::pod::{HostPort, Labels, Pod};
use crate::policy::{Allow, Direction, Peer, Policy, Port, block_contains};
use crate::watch::Watched;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use keelson_client::informer::{key_of, split_key};
use keelson_client::{Api, Client, Informer, ListParams, Store, node};
use keelson_nftables::Protocol;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// The pod that a connection is attributed to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub namespace: String,
    pub labels: BTreeMap<String, String>,
}

/// Whose policies forbid a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("the NetworkPolicies of this namespace do not allow egress to it")]
    Egress,
    #[error("its NetworkPolicies do not allow ingress from this namespace")]
    Ingress,
}

/// A current copy of the policies, and of the pods that they can affect.
pub struct Judge {
    pod_ranges: Vec<IpNet>,
    state: Arc<RwLock<State>>,
    has_synced: watch::Receiver<bool>,
}

#[derive(Default)]
struct State {
    /// By namespace. No list is empty.
    policies: HashMap<String, Arc<[Policy]>>,
    inventory: Inventory,
    /// By the port on the node, and then by the pod's key.
    host_ports: HashMap<u16, HashMap<String, Pod>>,
}

impl Judge {
    /// Follows the API until `stop`. While the cluster has no policy, nothing else is watched.
    pub fn start(client: Client, node_name: String, pod_ranges: Vec<IpNet>, stop: CancellationToken) -> Judge {
        let state = Arc::<RwLock<State>>::default();
        let (synced, has_synced) = watch::channel(false);
        tokio::spawn(stop.run_until_cancelled_owned(follow(client, node_name, state.clone(), synced)));
        Judge {
            pod_ranges,
            state,
            has_synced,
        }
    }

    /// Returns when the policies and their pods have been read. Until then, [`Judge::check`] knows no policy.
    pub async fn wait_synced(&self) {
        // It fails only after the stop.
        let _ = self.has_synced.clone().wait_for(|has_synced| *has_synced).await;
    }

    /// Returns whether the cluster has any policy.
    pub fn has_policies(&self) -> bool {
        !self.state.read().policies.is_empty()
    }

    /// Checks a connection to an address after all translation. A namespace may always reach its own pods.
    pub fn check(&self, source: &Source, server: SocketAddr) -> Result<(), Denial> {
        let state = self.state.read();
        let pod = state.inventory.owner(server.ip());
        if pod.is_some_and(|pod| pod.namespace == source.namespace) {
            return Ok(());
        }
        let has_port = |allow: &Allow| allow.ports.iter().any(|port| is_port(port, server.port(), pod));
        let is_server = |peer: &Peer| match peer {
            Peer::Any => true,
            Peer::Pods(namespaces, pods) => {
                pod.is_some_and(|pod| state.inventory.includes(namespaces, &pod.namespace) && pods.matches(&pod.labels))
            }
            Peer::Block { cidr, except } => block_contains(cidr, except, server.ip()),
        };
        let allows_egress = |allow: &Allow| has_port(allow) && allow.peers.iter().any(is_server);
        if !state.allows(&source.namespace, &source.labels, Direction::Egress, allows_egress) {
            return Err(Denial::Egress);
        }
        let is_source = |peer: &Peer| match peer {
            Peer::Any => true,
            Peer::Pods(namespaces, pods) => {
                state.inventory.includes(namespaces, &source.namespace) && pods.matches(&source.labels)
            }
            Peer::Block { cidr, except } => self.covers_a_pod_range(cidr, except, server.ip()),
        };
        let allows_ingress = |allow: &Allow| has_port(allow) && allow.peers.iter().any(is_source);
        if pod.is_some_and(|pod| !state.allows(&pod.namespace, &pod.labels, Direction::Ingress, allows_ingress)) {
            return Err(Denial::Ingress);
        }
        Ok(())
    }

    /// Returns whether a known pod has this `hostPort` on any node.
    pub fn is_host_port(&self, port: u16) -> bool {
        self.state.read().host_ports.contains_key(&port)
    }

    /// Returns the addresses of the known pods to which a `hostPort` of a node leads.
    pub fn behind_host_port(&self, node_name: &str, port: u16) -> Vec<SocketAddr> {
        let state = self.state.read();
        let is_wanted = |own: &&HostPort| own.host_port == port && own.node_name == node_name;
        let mut addresses = Vec::new();
        for pod in state.host_ports.get(&port).into_iter().flat_map(HashMap::values) {
            for host_port in pod.host_ports.iter().filter(is_wanted) {
                addresses.extend(pod.ips.iter().map(|ip| SocketAddr::new(*ip, host_port.container_port)));
            }
        }
        addresses
    }

    /// A block of the nodes' addresses is there for a namespace's own Ingresses, and must not admit those of others.
    fn covers_a_pod_range(&self, cidr: &IpNet, except: &[IpNet], server: IpAddr) -> bool {
        self.pod_ranges.iter().any(|range| {
            let overlaps = |other: &IpNet| other.contains(range) || range.contains(other);
            range.addr().is_ipv4() == server.is_ipv4() && cidr.contains(range) && !except.iter().any(overlaps)
        })
    }
}

fn is_port(port: &Port, number: u16, server: Option<&Pod>) -> bool {
    match port {
        Port::Any => true,
        Port::Numbers(protocol, numbers) => *protocol == Protocol::Tcp && numbers.contains(&number),
        Port::Named(protocol, name) => {
            *protocol == Protocol::Tcp
                && server.is_some_and(|pod| pod.named_ports.contains(&(name.clone(), Protocol::Tcp, number)))
        }
    }
}

impl State {
    /// Returns whether no policy isolates a pod in this direction, or one of them has a rule that `matches`.
    fn allows(&self, namespace: &str, labels: &Labels, direction: Direction, matches: impl Fn(&Allow) -> bool) -> bool {
        let Some(policies) = self.policies.get(namespace) else {
            return true;
        };
        let mut isolating = policies
            .iter()
            .filter(|policy| policy.pods.matches(labels))
            .filter_map(|policy| policy.allows(direction))
            .peekable();
        isolating.peek().is_none() || isolating.flatten().any(matches)
    }

    fn set_pod(&mut self, key: &str, pod: Option<Pod>) {
        self.host_ports.retain(|_, pods| {
            pods.remove(key);
            !pods.is_empty()
        });
        if let Some(pod) = &pod {
            for port in &pod.host_ports {
                let pods = self.host_ports.entry(port.host_port).or_default();
                pods.entry(key.to_owned()).or_insert_with(|| pod.clone());
            }
        }
        self.inventory.set_pod(key, pod);
    }

    /// Returns the namespaces whose pods `policies` isolate, or name as the servers of egress rules.
    fn namespaces_to_watch(&self, policies: &HashMap<String, Arc<[Policy]>>) -> BTreeSet<String> {
        let mut namespaces: BTreeSet<String> = policies.keys().cloned().collect();
        let rules = policies
            .values()
            .flat_map(|policies| policies.iter())
            .filter_map(|policy| policy.allows(Direction::Egress))
            .flatten();
        let mut selections = HashSet::new();
        for allow in rules {
            let has_named_port = allow.ports.iter().any(|port| matches!(port, Port::Named(..)));
            for peer in &allow.peers {
                if let Peer::Pods(selection, _) = peer {
                    selections.insert(selection);
                } else if has_named_port {
                    return [ALL.to_owned()].into();
                }
            }
        }
        namespaces.extend(
            selections
                .into_iter()
                .flat_map(|selection| self.inventory.names(selection)),
        );
        namespaces
    }
}

/// Parses the policies of a namespace, under the same limits as the kernel's rules.
fn read_policies(store: &Store<NetworkPolicy>, namespace: &str) -> Arc<[Policy]> {
    let mut by_key = BTreeMap::new();
    // The marks first: an object that becomes readable is stored before its mark goes.
    for unreadable in store.unreadable_in(namespace) {
        by_key.insert(unreadable.key(), Policy::deny_all());
    }
    for policy in store.list_namespace(namespace) {
        by_key.entry(key_of(&*policy)).or_insert_with(|| Policy::parse(&policy));
    }
    let mut policies: Vec<Policy> = by_key.into_values().collect();
    policies.sort_by_key(|policy| policy.created_seconds);
    let mut budget = Budget::default();
    for policy in &mut policies {
        policy.is_refused = budget.admit(policy).is_err();
    }
    policies.into()
}

async fn follow(client: Client, node_name: String, state: Arc<RwLock<State>>, synced: watch::Sender<bool>) {
    let wake = Arc::new(Notify::new());
    let informer = Informer::<NetworkPolicy>::new(Api::all(client.clone()), ListParams::default());
    let watched_policies = Watched::start(informer, &wake).await;
    loop {
        while watched_policies.is_empty() {
            watched_policies.take_changed().for_each(drop);
            synced.send_replace(true);
            wake.notified().await;
        }
        let informer = Informer::<Namespace>::new(Api::all(client.clone()), ListParams::default());
        let (mut pods, namespaces) = tokio::join!(
            Peers::start(&client, &wake, &node_name),
            Watched::start(informer.batched(node::NAMESPACE_FIELDS), &wake),
        );
        watched_policies.mark_all();
        let mut policies = HashMap::new();
        while !watched_policies.is_empty() {
            let changed: BTreeSet<String> = watched_policies
                .take_changed()
                .map(|(key, _)| split_key(&key).0.to_owned())
                .collect();
            let mut has_new_selection = !changed.is_empty();
            for namespace in changed {
                let read = read_policies(&watched_policies.store, &namespace);
                if read.is_empty() {
                    policies.remove(&namespace);
                } else {
                    policies.insert(namespace, read);
                }
            }
            for (name, namespace) in namespaces.take_changed() {
                let labels = namespace.map(|namespace| namespace.metadata.labels.clone().unwrap_or_default());
                state.write().inventory.set_namespace(&name, labels);
                has_new_selection = true;
            }
            if has_new_selection {
                let to_watch = state.read().namespaces_to_watch(&policies);
                pods.follow(to_watch).await;
            }
            for (key, pod) in pods.take_local().into_iter().chain(pods.take_others()) {
                state.write().set_pod(&key, pod);
            }
            // The inventory keeps its changes for a planner, and there is none here.
            state.write().inventory.take_changed();
            // After the pods, so that a new egress policy does not take a namespace's own pods for others.
            if has_new_selection {
                state.write().policies.clone_from(&policies);
            }
            synced.send_replace(true);
            wake.notified().await;
        }
        *state.write() = State::default();
    }
}
