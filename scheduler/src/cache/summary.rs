//! Facts about the whole cluster, kept current as nodes and pods come and go.
use crate::framework::{AffinityTerm, HOSTNAME, Node, PodInfo, PodVolume, Slot, digest_of};
use ahash::AHashMap;
use std::collections::hash_map::Entry;
use std::hash::Hash;
use std::sync::Arc;

/// Counts occurrences of keys, and keeps a value from the first of each.
pub(crate) struct Multiset<K, V = ()>(AHashMap<K, (V, i32)>);

impl<K, V> Default for Multiset<K, V> {
    fn default() -> Self {
        Multiset(AHashMap::default())
    }
}

impl<K: Hash + Eq, V> Multiset<K, V> {
    /// Returns whether the key appeared or disappeared.
    fn add(&mut self, key: K, value: impl FnOnce() -> V, delta: i32) -> bool {
        match self.0.entry(key) {
            Entry::Vacant(entry) => {
                entry.insert((value(), delta));
            }
            Entry::Occupied(entry) if entry.get().1 + delta == 0 => {
                entry.remove();
            }
            Entry::Occupied(entry) => {
                entry.into_mut().1 += delta;
                return false;
            }
        }
        true
    }
}

/// Pods that no selector or affinity term can tell apart.
pub(super) struct Group {
    pub sample: Arc<PodInfo>,
    slots: Multiset<Slot>,
}

impl Group {
    /// The number of the group's pods on each node that has any.
    pub fn slots(&self) -> impl Iterator<Item = (Slot, i64)> {
        self.slots.0.iter().map(|(slot, (_, pods))| (*slot, i64::from(*pods)))
    }
}

#[derive(Default)]
pub(crate) struct Summary {
    pub(super) nodes: usize,
    /// By the digest of their namespace.
    groups: AHashMap<u64, AHashMap<u64, Group>>,
    hostnames: Multiset<Arc<str>>,
    duplicate_hostnames: i32,
    /// Digests of the keys of the nodes' labels.
    label_keys: Multiset<u64>,
    images: Multiset<Arc<str>, i64>,
    priorities: Multiset<i32>,
    claims: Multiset<u64>,
    terms: Multiset<u64, Arc<AffinityTerm>>,
    /// Grows when the set of terms changes, or that of the keys of nodes' labels.
    pub terms_generation: u64,
}

impl Summary {
    pub(super) fn count_node(&mut self, node: &Node, delta: i32) {
        self.nodes = self.nodes.saturating_add_signed(delta as isize);
        if let Some(hostname) = node.labels.shared(HOSTNAME)
            && !self.hostnames.add(hostname.clone(), || (), delta)
        {
            self.duplicate_hostnames += delta;
        }
        for (key, _) in node.labels.iter() {
            self.terms_generation += u64::from(self.label_keys.add(digest_of(key), || (), delta));
        }
        for (image, size) in &node.images {
            self.images.add(image.clone(), || *size, delta);
        }
    }

    pub(super) fn count_pod(&mut self, pod: &Arc<PodInfo>, slot: Slot, delta: i32) {
        self.priorities.add(pod.priority(), || (), delta);
        for term in &pod.class.terms {
            self.terms_generation += u64::from(self.terms.add(term.id, || term.clone(), delta));
        }
        for volume in pod.volumes() {
            if let PodVolume::Claim { name, ephemeral: false } = volume {
                self.claims
                    .add(digest_of((pod.namespace(), name.as_str())), || (), delta);
            }
        }
        let terms = (!pod.class.terms.is_empty()).then_some(pod.class.id);
        let key = digest_of((pod.labels.id, terms, pod.terminating));
        let namespace = digest_of(pod.namespace());
        let groups = self.groups.entry(namespace).or_default();
        let group = groups.entry(key).or_insert_with(|| Group {
            sample: pod.clone(),
            slots: Multiset::default(),
        });
        group.slots.add(slot, || (), delta);
        if group.slots.0.is_empty() {
            groups.remove(&key);
        }
        if groups.is_empty() {
            self.groups.remove(&namespace);
        }
    }

    /// The groups of a namespace, or of all.
    pub(super) fn groups(&self, namespace: Option<&str>) -> impl Iterator<Item = &Group> {
        let one = namespace.and_then(|name| self.groups.get(&digest_of(name)));
        let all = namespace.is_none().then(|| self.groups.values());
        all.into_iter().flatten().chain(one).flat_map(|groups| groups.values())
    }

    pub(super) fn claim_users(&self, namespace: &str, name: &str) -> usize {
        self.claims
            .0
            .get(&digest_of((namespace, name)))
            .map_or(0, |(_, pods)| *pods as usize)
    }

    /// Whether no two nodes have the same hostname label.
    pub fn hostnames_are_unique(&self) -> bool {
        self.duplicate_hostnames == 0
    }

    /// Whether any node has a label with this key.
    pub fn has_label(&self, key: &str) -> bool {
        self.label_keys.0.contains_key(&digest_of(key))
    }

    /// An image's size in bytes, and the number of nodes that have it.
    pub fn image(&self, name: &str) -> Option<(i64, i32)> {
        self.images.0.get(name).copied()
    }

    /// Whether any pod on a node has a lower priority.
    pub fn has_pod_below(&self, priority: i32) -> bool {
        self.priorities.0.keys().any(|other| *other < priority)
    }

    /// The distinct affinity terms of all pods on nodes.
    pub fn terms(&self) -> impl ExactSizeIterator<Item = &Arc<AffinityTerm>> {
        self.terms.0.values().map(|(term, _)| term)
    }
}
