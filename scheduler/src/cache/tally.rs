//! Pods counted by topology domain. Spreading and affinity read these counts and never walk over pods.
use super::{Cluster, evict_oldest};
use crate::framework::{Digest, HOSTNAME, Node, NodeInfo, PodInfo, Slot};
use ahash::AHashMap;
use std::collections::BTreeMap;
use std::hash::Hash;
use std::sync::Arc;

/// Tallies times nodes that are kept. A tally may have an entry for every node.
const ENTRIES_MAX: usize = 4_000_000;

/// What is counted.
pub(crate) struct Rule {
    /// Equal for rules that count alike.
    pub id: u64,
    /// The node label whose values are the domains.
    pub key: String,
    /// Whether a node belongs to its domain.
    pub admits: Box<dyn Fn(&Node) -> bool + Send + Sync>,
    /// What a pod counts for. It may read only the pod's labels, its terms, and whether it terminates.
    pub weight: Box<dyn Fn(&PodInfo) -> i64 + Send + Sync>,
    /// Whether [`Counts::minimum`] is needed, and with it the domains without pods.
    pub needs_minimum: bool,
    /// Set if only the pods of one namespace have a weight.
    pub namespace: Option<String>,
}

#[derive(Clone, Default)]
struct Domain {
    count: i64,
    nodes: i64,
}

#[derive(Clone)]
pub(super) struct Tally {
    rule: Arc<Rule>,
    revision: u64,
    /// Each node's domain, if it is admitted to one, and its own count.
    nodes: AHashMap<Slot, (Option<Arc<str>>, i64)>,
    domains: AHashMap<Arc<str>, Domain>,
    /// The number of domains by their count.
    histogram: BTreeMap<i64, i64>,
    total: i64,
}

impl Tally {
    fn new(rule: &Arc<Rule>, cluster: &Cluster) -> Self {
        let mut tally = Tally {
            rule: rule.clone(),
            revision: cluster.revision,
            nodes: AHashMap::default(),
            domains: AHashMap::default(),
            histogram: BTreeMap::new(),
            total: 0,
        };
        if rule.needs_minimum {
            cluster.nodes().for_each(|node| tally.update(cluster, node.slot, 0));
        }
        for group in cluster.summary.groups(rule.namespace.as_deref()) {
            let weight = (rule.weight)(&group.sample);
            if weight != 0 {
                group
                    .slots()
                    .for_each(|(slot, pods)| tally.update(cluster, slot, weight * pods));
            }
        }
        tally
    }

    fn catch_up(&mut self, cluster: &Cluster) {
        let Some(changes) = cluster.changes_since(self.revision) else {
            *self = Tally::new(&self.rule, cluster);
            return;
        };
        for change in changes {
            match change.pod.as_ref().map(|(pod, sign)| (self.rule.weight)(pod) * sign) {
                Some(0) => {}
                delta => self.update(cluster, change.slot, delta.unwrap_or(0)),
            }
        }
        self.revision = cluster.revision;
    }

    /// Changes a node's count, and moves the node to the domain that it is in now.
    fn update(&mut self, cluster: &Cluster, slot: Slot, delta: i64) {
        let (old_domain, old) = self.nodes.remove(&slot).unwrap_or_default();
        let count = old + delta;
        if count != 0 || self.rule.needs_minimum {
            let admitted = cluster.at(slot).filter(|info| (self.rule.admits)(&info.node));
            let domain = admitted.and_then(|info| info.node.labels.shared(&self.rule.key));
            domain.iter().for_each(|domain| self.shift(domain, count, 1));
            self.nodes.insert(slot, (domain.cloned(), count));
        }
        old_domain.iter().for_each(|domain| self.shift(domain, -old, -1));
    }

    fn shift(&mut self, name: &Arc<str>, count: i64, nodes: i64) {
        let domain = self.domains.entry(name.clone()).or_default();
        let before = domain.clone();
        domain.count += count;
        domain.nodes += nodes;
        self.total += count;
        for (version, delta) in [(&before, -1), (&*domain, 1)] {
            if self.rule.needs_minimum && version.nodes > 0 {
                let domains = self.histogram.entry(version.count).or_default();
                *domains += delta;
                if *domains == 0 {
                    self.histogram.remove(&version.count);
                }
            }
        }
        if domain.nodes == 0 {
            self.domains.remove(name);
        }
    }
}

/// A tally as one decision sees it. Store it as a transient value: a tally that is still shared is copied to catch up.
#[derive(Clone)]
pub(crate) struct Counts {
    tally: Arc<Tally>,
    /// What a dry run has added on the one node that it filters.
    assumed: i64,
    /// Whether each domain is a single node.
    per_node: bool,
}

impl Cluster {
    /// The current counts under a rule.
    pub(crate) fn count(&self, rule: &Arc<Rule>) -> Counts {
        let mut tallies = self.tallies.lock();
        if !tallies.contains_key(&rule.id) {
            // One that the journal no longer reaches would be counted afresh anyway, and its pods may be gone.
            tallies.retain(|_, tally| self.changes_since(tally.revision).is_some());
            evict_oldest(&mut tallies, (ENTRIES_MAX / (self.len() + 1)).clamp(64, 512), |t| {
                t.revision
            });
        }
        let tally = tallies
            .entry(rule.id)
            .or_insert_with(|| Arc::new(Tally::new(rule, self)));
        if tally.revision != self.revision {
            Arc::make_mut(tally).catch_up(self);
        }
        Counts {
            tally: tally.clone(),
            assumed: 0,
            per_node: rule.key == HOSTNAME && self.summary.hostnames_are_unique(),
        }
    }
}

impl Counts {
    pub fn rule(&self) -> &Rule {
        &self.tally.rule
    }

    /// The count in the node's domain, or `None` if the node lacks the topology key.
    pub fn in_domain_of(&self, node: &NodeInfo) -> Option<i64> {
        let domain = self.tally.domains.get(node.node.labels.get(&self.rule().key)?);
        Some(domain.map_or(0, |d| d.count) + self.assumed)
    }

    /// The count on the node alone, or `None` if it lacks the topology key.
    pub fn on(&self, node: &NodeInfo) -> Option<i64> {
        node.node.labels.get(&self.rule().key)?;
        Some(self.tally.nodes.get(&node.slot).map_or(0, |(_, count)| *count))
    }

    /// The sum over all domains.
    pub fn total(&self) -> i64 {
        self.tally.total + self.assumed
    }

    /// The lowest count of any domain, or 0 with fewer than `domains_min`. `own` is [`Counts::in_domain_of`] the node.
    pub fn minimum(&self, own: i64, domains_min: usize) -> i64 {
        if self.tally.domains.len() < domains_min {
            return 0;
        }
        let mut counts = self.tally.histogram.iter();
        if self.assumed == 0 {
            return counts.next().map_or(0, |(count, _)| *count);
        }
        let of_others = counts.find(|(count, domains)| **count != own - self.assumed || **domains > 1);
        of_others.map_or(own, |(count, _)| own.min(*count))
    }

    /// Pretends that the node's count differs by `delta`.
    pub fn assume(&mut self, node: &NodeInfo, delta: i64) {
        if node.node.labels.get(&self.rule().key).is_some() && (self.rule().admits)(&node.node) {
            self.assumed += delta;
        }
    }

    /// Digests what [`Counts::sign`] depends on.
    pub fn identify(&self, digest: &mut Digest) {
        (self.rule().id, self.per_node).hash(digest);
    }

    /// Nodes that digest alike have equal counts in their domains, whatever happens on other nodes.
    pub fn sign(&self, node: &NodeInfo, digest: &mut Digest) {
        match self.per_node {
            true => self.in_domain_of(node).hash(digest),
            false => node.node.labels.get(&self.rule().key).hash(digest),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::cache::JOURNAL_MIN;
    use crate::framework::HOSTNAME;
    use crate::testing::*;
    use serde_json::json;

    #[test]
    fn the_tallies_of_deleted_workloads_do_not_pile_up() {
        let mut simulator = simulator("", &[node("first", ""), node("second", "")]);
        for application in ["a", "b", "c"] {
            let replica =
                pod(application, "1").with("spec.topologySpreadConstraints", json!([spread(application, HOSTNAME)]));
            let replica = simulator.decode(&replica.to_string()).unwrap();
            simulator.schedule(&replica).unwrap();
            assert_eq!(simulator.cluster.tallies.lock().len(), 1);
            for _ in 0..JOURNAL_MIN {
                simulator.cluster.put_pod(replica.clone(), "first");
                simulator.cluster.remove_pod(replica.id);
            }
        }
    }
}
