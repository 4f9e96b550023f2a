//! The cluster as decisions see it: nodes, the pods on them, and nominations.
//!
//! Every change of a node or its pods goes into a bounded journal. Tallies and the index catch up from it when they are
//! next used, so an event costs the same however many of them exist.
mod summary;
mod tally;
mod twins;

use crate::framework::{HOSTNAME, Node, NodeInfo, PodId, PodInfo, Slot, digest_of};
use ahash::{AHashMap, AHashSet};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use summary::Summary;
use tally::Tally;
pub(crate) use tally::{Counts, Rule};
pub(crate) use twins::{Group, GroupId, Twins};

/// The journal holds as many changes as there are nodes, and at least this many.
const JOURNAL_MIN: usize = 256;
/// A prime larger than any number of nodes. Steps of this size visit each slot once.
const STRIDE: u64 = 2_654_435_761;

pub(crate) struct Change {
    slot: Slot,
    /// The groups of twins that the node left and joined.
    pub groups: [Option<GroupId>; 2],
    /// A pod that came (1) or went (-1). `None` if the node itself or its nominees changed.
    pod: Option<(Arc<PodInfo>, i64)>,
}

/// Nodes and the pods on them.
#[derive(Default)]
pub struct Cluster {
    slots: Vec<NodeInfo>,
    free: Vec<Slot>,
    by_name: AHashMap<Arc<str>, Slot>,
    placed: AHashMap<PodId, (Slot, Arc<PodInfo>)>,
    nominations: AHashMap<PodId, Slot>,
    journal: VecDeque<Change>,
    /// Changes so far.
    revision: u64,
    tallies: Mutex<AHashMap<u64, Arc<Tally>>>,
    pub(crate) summary: Summary,
    pub(crate) twins: Twins,
    /// Victims of this scheduler that are still on their nodes. The watch may not show their deletion yet.
    pub(crate) victims: AHashSet<PodId>,
}

impl Cluster {
    /// The number of nodes.
    pub fn len(&self) -> usize {
        self.summary.nodes
    }

    /// Whether there are no nodes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All nodes.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeInfo> {
        self.slots.iter().filter(|node| node.exists)
    }

    /// All nodes from a random start. Neighbours are often in one zone, so a partial search must not take them in turn.
    pub(crate) fn nodes_scattered(&self) -> impl Iterator<Item = &NodeInfo> {
        let (len, start) = (self.slots.len() as u64, u64::from(rand::random::<u32>()));
        (0..len).filter_map(move |i| self.at(((start + i * STRIDE) % len) as Slot))
    }

    /// The nodes among `len` neighbouring slots, from a random start.
    pub(crate) fn nodes_sampled(&self, len: usize) -> impl Iterator<Item = &NodeInfo> {
        let (before, after) = self.slots.split_at(rand::random_range(0..=self.slots.len()));
        after.iter().chain(before).take(len).filter(|node| node.exists)
    }

    /// The node of this name.
    pub fn node(&self, name: &str) -> Option<&NodeInfo> {
        self.at(*self.by_name.get(name)?)
    }

    /// How many pods on nodes name this PersistentVolumeClaim.
    pub fn claim_users(&self, namespace: &str, name: &str) -> usize {
        self.summary.claim_users(namespace, name)
    }

    pub(crate) fn at(&self, slot: Slot) -> Option<&NodeInfo> {
        self.slots.get(slot as usize).filter(|node| node.exists)
    }

    pub(crate) fn pod(&self, id: PodId) -> Option<(&NodeInfo, &Arc<PodInfo>)> {
        self.placed
            .get(&id)
            .map(|(slot, pod)| (&self.slots[*slot as usize], pod))
    }

    pub(crate) fn pod_ids(&self) -> impl ExactSizeIterator<Item = PodId> {
        self.placed.keys().copied()
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// `None` if the journal no longer reaches back so far.
    pub(crate) fn changes_since(&self, revision: u64) -> Option<impl ExactSizeIterator<Item = &Change>> {
        let skip = self.journal.len().checked_sub((self.revision - revision) as usize)?;
        Some(self.journal.range(skip..))
    }

    /// Adds or replaces a node, and returns its previous version.
    pub(crate) fn put_node(&mut self, node: Arc<Node>) -> Option<Arc<Node>> {
        let slot = self.slot_for(&node.name);
        let info = &mut self.slots[slot as usize];
        let old = info.exists.then(|| info.node.clone());
        if old.as_ref() != Some(&node) {
            let were_unique = self.summary.hostnames_are_unique();
            if let Some(old) = &old {
                self.summary.count_node(old, -1);
                info.likeness -= twins::of_node(old);
            }
            self.summary.count_node(&node, 1);
            info.likeness += twins::of_node(&node);
            (info.node, info.exists) = (node, true);
            self.record_node(slot, were_unique);
        }
        old
    }

    /// The node's pods stay until they are deleted, because the node may come back.
    pub(crate) fn remove_node(&mut self, name: &str) -> Option<Arc<Node>> {
        let (slot, node) = self.node(name).map(|info| (info.slot, info.node.clone()))?;
        let (info, were_unique) = (&mut self.slots[slot as usize], self.summary.hostnames_are_unique());
        info.exists = false;
        info.likeness -= twins::of_node(&node);
        self.summary.count_node(&node, -1);
        self.record_node(slot, were_unique);
        Some(node)
    }

    /// Counts a pod on a node, and returns its previous version.
    pub(crate) fn put_pod(&mut self, pod: Arc<PodInfo>, node: &str) -> Option<Arc<PodInfo>> {
        let old = self.remove_pod(pod.id);
        let slot = self.slot_for(node);
        let info = &mut self.slots[slot as usize];
        info.add_pod(pod.clone());
        info.likeness += twins::of_pod(&pod);
        self.summary.count_pod(&pod, slot, 1);
        self.placed.insert(pod.id, (slot, pod.clone()));
        self.record(slot, Some((pod, 1)));
        old
    }

    pub(crate) fn remove_pod(&mut self, id: PodId) -> Option<Arc<PodInfo>> {
        let (slot, pod) = self.placed.remove(&id)?;
        let info = &mut self.slots[slot as usize];
        info.remove_pod(&pod);
        info.likeness -= twins::of_pod(&pod);
        self.summary.count_pod(&pod, slot, -1);
        self.record(slot, Some((pod.clone(), -1)));
        Some(pod)
    }

    /// Holds room on a node for a pod that waits.
    pub(crate) fn nominate(&mut self, pod: Arc<PodInfo>, node: &str) {
        self.withdraw(pod.id);
        let slot = self.slot_for(node);
        self.nominations.insert(pod.id, slot);
        let info = &mut self.slots[slot as usize];
        info.likeness += twins::of_nominee(&pod);
        info.nominated.push(pod);
        self.record(slot, None);
    }

    /// Ends a pod's nomination, and returns the node's name.
    pub(crate) fn withdraw(&mut self, id: PodId) -> Option<Arc<str>> {
        let slot = self.nominations.remove(&id)?;
        let info = &mut self.slots[slot as usize];
        for pod in info.nominated.extract_if(.., |pod| pod.id == id) {
            info.likeness -= twins::of_nominee(&pod);
        }
        let name = info.node.name.clone();
        self.record(slot, None);
        Some(name)
    }

    fn slot_for(&mut self, name: &str) -> Slot {
        if let Some(slot) = self.by_name.get(name) {
            return *slot;
        }
        let slot = self.free.pop().unwrap_or(self.slots.len() as Slot);
        let info = NodeInfo {
            slot,
            node: Arc::new(Node {
                name: name.into(),
                ..Node::default()
            }),
            ..NodeInfo::default()
        };
        self.by_name.insert(info.node.name.clone(), slot);
        match self.slots.get_mut(slot as usize) {
            Some(reused) => *reused = info,
            None => self.slots.push(info),
        }
        slot
    }

    /// Journals a change of a node itself. Nodes that share a hostname share a topology domain, so while any do,
    /// twins must have the same hostname. All nodes are grouped anew when that begins or ends.
    fn record_node(&mut self, slot: Slot, hostnames_were_unique: bool) {
        self.record(slot, None);
        if hostnames_were_unique != self.summary.hostnames_are_unique() {
            for slot in self.nodes().map(|node| node.slot).collect::<Vec<_>>() {
                self.record(slot, None);
            }
        }
    }

    /// Journals a change, and frees the slot if nothing is left in it.
    fn record(&mut self, slot: Slot, pod: Option<(Arc<PodInfo>, i64)>) {
        if self.journal.len() >= self.slots.len().max(JOURNAL_MIN) {
            self.journal.pop_front();
        }
        let info = &self.slots[slot as usize];
        let hostname = (!self.summary.hostnames_are_unique()).then(|| info.node.labels.get(HOSTNAME));
        let likeness = info.exists.then(|| digest_of((info.likeness, hostname)));
        let groups = self.twins.assign(slot, likeness);
        self.journal.push_back(Change { slot, groups, pod });
        self.revision += 1;
        if !info.exists && info.pods.is_empty() && info.nominated.is_empty() {
            self.by_name.remove(info.name());
            self.free.push(slot);
        }
    }
}

/// Makes room in a full cache by dropping the half that was used longest ago.
pub(crate) fn evict_oldest<T>(cache: &mut AHashMap<u64, T>, capacity: usize, used: impl Fn(&T) -> u64) {
    if cache.len() >= capacity {
        let mut by_age: Vec<_> = cache.iter().map(|(key, value)| (used(value), *key)).collect();
        by_age.sort_unstable();
        for (_, key) in by_age.iter().rev().skip(capacity / 2) {
            cache.remove(key);
        }
    }
}
