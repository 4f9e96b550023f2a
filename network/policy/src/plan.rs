//! The planner: turns changes of pods, namespaces and policies into changes of the table. It does no I/O.
//!
//! Only policies that select a pod of this node have chains and sets. A changed pod is checked against those sets, and a
//! changed policy against this node's pods. Only a selector that is new to the node visits the pods that it may select.

use crate::DnsServer;
use crate::inventory::{Inventory, Sandboxes};
use crate::limits::Budget;
use crate::peers::ALL;
use crate::pod::{Labels, Pod};
use crate::policy::{Direction, Peer, Policy, Port};
use crate::rules::{ChainId, Compiler, DNS_NAMESPACE, Match, Member, Rules, Set, Verdict};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::IpAddr;

/// One step of a transaction. Everything is added before its first use and deleted after its last.
#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    AddSet(Set),
    DeleteSet(Set),
    AddMember(Set, Member),
    DeleteMember(Set, Member),
    AddChain(ChainId, Rules),
    DeleteChain(ChainId),
    /// Sends the connections of a pod's address through a chain.
    Isolate(Direction, IpAddr, ChainId),
    Release(Direction, IpAddr),
}

/// The objects of the cluster, and the table that has been planned for them.
#[derive(Default)]
pub struct Planner {
    dns: Vec<DnsServer>,
    inventory: Inventory,
    /// By namespace and name.
    policies: HashMap<String, BTreeMap<String, Policy>>,
    /// Namespaces whose policies have not been held against the limits since they changed.
    unchecked: BTreeSet<String>,
    /// Addresses whose policies may have changed.
    stale: BTreeSet<IpAddr>,
    isolated: HashMap<(Direction, IpAddr), ChainId>,
    table: Contents,
    /// Whether the last result of [`Planner::peer_namespaces`] still holds.
    knows_peers: bool,
}

impl Planner {
    /// A planner that knows no object and assumes an empty table.
    pub fn new(dns: Vec<DnsServer>) -> Planner {
        Planner {
            dns,
            ..Planner::default()
        }
    }

    /// Adds, changes or removes the pod `namespace/name`.
    pub fn set_pod(&mut self, key: &str, pod: Option<Pod>) {
        self.knows_peers &= !self.inventory.is_local(key) && pod.as_ref().is_none_or(|pod| !pod.local);
        self.inventory.set_pod(key, pod);
    }

    /// Replaces the kubelet's view of this node's pods.
    pub fn set_sandboxes(&mut self, sandboxes: Sandboxes) {
        self.knows_peers = false;
        self.inventory.set_sandboxes(sandboxes);
    }

    /// Adds, relabels or removes a namespace.
    pub fn set_namespace(&mut self, name: &str, labels: Option<Labels>) {
        self.knows_peers = false;
        self.inventory.set_namespace(name, labels);
        if name == DNS_NAMESPACE {
            self.stale.extend(self.inventory.local());
        }
    }

    /// Adds, changes or removes a policy.
    pub fn set_policy(&mut self, namespace: &str, name: &str, policy: Option<Policy>) {
        let policies = self.policies.entry(namespace.to_owned()).or_default();
        policies.remove(name);
        policies.extend(policy.map(|policy| (name.to_owned(), policy)));
        if policies.is_empty() {
            self.policies.remove(namespace);
        }
        self.knows_peers = false;
        self.unchecked.insert(namespace.to_owned());
        let within = |ip: &&IpAddr| self.inventory.owner(**ip).is_some_and(|pod| pod.namespace == namespace);
        self.stale.extend(self.inventory.local().iter().filter(within));
    }

    /// Holds changed namespaces against the limits; call it before [`Planner::plan`]. Returns the key of each policy that
    /// is newly refused, and why.
    pub fn check_limits(&mut self) -> Vec<(String, String)> {
        let mut refused = Vec::new();
        for namespace in std::mem::take(&mut self.unchecked) {
            let mut policies: Vec<_> = self.policies.get_mut(&namespace).into_iter().flatten().collect();
            policies.sort_by_key(|(_, policy)| policy.created_seconds);
            let mut budget = Budget::default();
            for (name, policy) in policies {
                let why = budget.admit(policy).err();
                if !std::mem::replace(&mut policy.is_refused, why.is_some()) {
                    refused.extend(why.map(|why| (format!("{namespace}/{name}"), why)));
                }
            }
        }
        refused
    }

    /// The namespaces whose pods the rules of this node depend on, perhaps [`ALL`]. `None` if they cannot have changed.
    pub fn peer_namespaces(&mut self) -> Option<BTreeSet<String>> {
        if std::mem::replace(&mut self.knows_peers, true) {
            return None;
        }
        let (mut policies, mut named) = (BTreeMap::new(), HashSet::new());
        for pod in self.inventory.local().iter().filter_map(|ip| self.inventory.owner(*ip)) {
            let selecting = self
                .policies
                .get(&pod.namespace)
                .into_iter()
                .flatten()
                .filter(|(_, policy)| policy.pods.matches(&pod.labels));
            policies.extend(selecting.map(|(name, policy)| ((&pod.namespace, name), policy)));
        }
        for direction in Direction::ALL {
            for allow in policies
                .values()
                .filter_map(|policy| policy.allows(direction))
                .flatten()
            {
                // The name of a port is looked up in the destination, which may be any pod.
                let names_port =
                    direction == Direction::Egress && allow.ports.iter().any(|port| matches!(port, Port::Named(..)));
                for peer in &allow.peers {
                    match peer {
                        Peer::Pods(namespaces, _) => drop(named.insert(namespaces)),
                        Peer::Any | Peer::Block { .. } if names_port => return Some([ALL.to_owned()].into()),
                        Peer::Any | Peer::Block { .. } => {}
                    }
                }
            }
        }
        Some(
            named
                .into_iter()
                .flat_map(|namespaces| self.inventory.names(namespaces))
                .collect(),
        )
    }

    /// Assumes an empty table, so that the next plan has everything.
    pub fn reset(&mut self) {
        self.isolated.clear();
        self.table = Contents::default();
        self.stale.extend(self.inventory.local());
    }

    /// The uid of the pod that the plan assumes at each of this node's addresses.
    pub fn local_owners(&self) -> HashMap<IpAddr, String> {
        let local = self.inventory.local().iter();
        local
            .filter_map(|ip| Some((*ip, self.inventory.owner(*ip)?.uid.clone())))
            .collect()
    }

    /// The changes since the last plan.
    pub fn plan(&mut self) -> Vec<Change> {
        let changed = self.inventory.take_changed();
        let mut replaced = Vec::new();
        for ip in std::mem::take(&mut self.stale).union(&changed) {
            replaced.extend(
                Direction::ALL
                    .into_iter()
                    .filter_map(|direction| self.isolate(direction, *ip)),
            );
        }
        // Last, so that a chain that passes from one pod to another stays.
        replaced.into_iter().for_each(|chain| self.table.release(chain));
        changed
            .into_iter()
            .for_each(|ip| self.table.update_members(&self.inventory, ip));
        std::mem::take(&mut self.table.changes)
    }

    /// Gives `ip` the chain that it needs now. Returns the one that it no longer uses.
    fn isolate(&mut self, direction: Direction, ip: IpAddr) -> Option<ChainId> {
        let (old, new) = (
            self.isolated.get(&(direction, ip)).copied(),
            self.compile(direction, ip),
        );
        if old == new {
            return None;
        }
        if self.isolated.remove(&(direction, ip)).is_some() {
            self.table.changes.push(Change::Release(direction, ip));
        }
        if let Some(chain) = new {
            self.table.retain(chain);
            self.table.changes.push(Change::Isolate(direction, ip, chain));
            self.isolated.insert((direction, ip), chain);
        }
        old
    }

    fn compile(&mut self, direction: Direction, ip: IpAddr) -> Option<ChainId> {
        let inventory = &self.inventory;
        let pod = inventory.owner(ip).filter(|pod| pod.local)?;
        let selecting = self
            .policies
            .get(&pod.namespace)?
            .values()
            .filter(|policy| policy.pods.matches(&pod.labels));
        let allows: Vec<_> = selecting.filter_map(|policy| policy.allows(direction)).collect();
        let mut compiler = Compiler {
            direction,
            inventory,
            dns: &self.dns,
            chain: &mut |rules| self.table.chain(inventory, rules),
        };
        (!allows.is_empty()).then(|| compiler.pod(&allows))
    }
}

/// Chains and sets, each with the number of references to it.
#[derive(Default)]
struct Contents {
    ids: HashMap<Rules, ChainId>,
    last_id: u64,
    chains: HashMap<ChainId, (usize, Rules)>,
    sets: HashMap<Set, (usize, BTreeSet<Member>)>,
    changes: Vec<Change>,
}

impl Contents {
    /// Finds or adds a chain.
    fn chain(&mut self, inventory: &Inventory, rules: Rules) -> ChainId {
        if let Some(id) = self.ids.get(&rules) {
            return *id;
        }
        for (condition, verdict) in &rules {
            if let Match::Set(_, set) = condition {
                self.retain_set(inventory, set);
            }
            if let Verdict::Jump(target) = verdict {
                self.retain(*target);
            }
        }
        self.last_id += 1;
        let id = ChainId(self.last_id);
        self.ids.insert(rules.clone(), id);
        self.chains.insert(id, (0, rules.clone()));
        self.changes.push(Change::AddChain(id, rules));
        id
    }

    fn retain(&mut self, id: ChainId) {
        self.chains.entry(id).and_modify(|(references, _)| *references += 1);
    }

    fn release(&mut self, id: ChainId) {
        if let Some((references @ 2.., _)) = self.chains.get_mut(&id) {
            *references -= 1;
        } else if let Some((_, rules)) = self.chains.remove(&id) {
            self.ids.remove(&rules);
            self.changes.push(Change::DeleteChain(id));
            for (condition, verdict) in rules {
                if let Match::Set(_, set) = condition {
                    self.release_set(set);
                }
                if let Verdict::Jump(target) = verdict {
                    self.release(target);
                }
            }
        }
    }

    fn retain_set(&mut self, inventory: &Inventory, set: &Set) {
        let (references, members) = self.sets.entry(set.clone()).or_default();
        *references += 1;
        if *references == 1 {
            members.extend(
                set.candidates(inventory)
                    .into_iter()
                    .flat_map(|ip| set.members(inventory, ip)),
            );
            self.changes.push(Change::AddSet(set.clone()));
            self.changes
                .extend(members.iter().map(|member| Change::AddMember(set.clone(), *member)));
        }
    }

    fn release_set(&mut self, set: Set) {
        if let Some((references @ 2.., _)) = self.sets.get_mut(&set) {
            *references -= 1;
        } else {
            self.sets.remove(&set);
            self.changes.push(Change::DeleteSet(set));
        }
    }

    fn update_members(&mut self, inventory: &Inventory, ip: IpAddr) {
        for (set, (_, members)) in &mut self.sets {
            let wanted = set.members(inventory, ip);
            let gone = members.extract_if((ip, None)..=(ip, Some(u16::MAX)), |member| {
                wanted.binary_search(member).is_err()
            });
            self.changes
                .extend(gone.map(|member| Change::DeleteMember(set.clone(), member)));
            let added = wanted.into_iter().filter(|member| members.insert(*member));
            self.changes
                .extend(added.map(|member| Change::AddMember(set.clone(), member)));
        }
    }
}
