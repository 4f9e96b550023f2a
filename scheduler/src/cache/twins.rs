//! Nodes grouped with their twins: the nodes that differ from them only in name and in the names of their pods.
use crate::framework::{HOSTNAME, Node, PodInfo, Slot, digest, digest_of};
use ahash::AHashMap;
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};

/// A group's position. It is reused after the group's last node has left.
pub(crate) type GroupId = u32;

/// Twins. A node that changes moves to another group, so what holds for a group holds as long as it exists.
#[derive(Default)]
pub(crate) struct Group {
    /// Tells the group from others that had its position.
    pub likeness: u64,
    pub slots: SmallVec<[Slot; 4]>,
}

#[derive(Default)]
pub(crate) struct Twins {
    groups: Vec<Group>,
    free: Vec<GroupId>,
    by_likeness: AHashMap<u64, GroupId>,
    /// By slot: the node's group, and its position there.
    places: Vec<Option<(GroupId, u32)>>,
}

/// A node's own share of its likeness. The shares of a node and its pods are added up, so their order does not count.
pub(super) fn of_node(node: &Node) -> u64 {
    let mut share = digest();
    for (key, value) in node.labels.iter() {
        (key, (key != HOSTNAME).then_some(value)).hash(&mut share);
    }
    node.taints.len().hash(&mut share);
    for taint in &node.taints {
        (&taint.key, &taint.value, &taint.effect).hash(&mut share);
    }
    (
        node.unschedulable,
        &node.allocatable,
        &node.images,
        &node.declared_features,
    )
        .hash(&mut share);
    share.finish()
}

/// The share of a pod on the node.
pub(super) fn of_pod(pod: &PodInfo) -> u64 {
    digest_of((pod.class.id, pod.labels.id, pod.terminating))
}

/// The share of a nominee. It includes the pod's identity, so a node with a nominee has no twin.
pub(super) fn of_nominee(pod: &PodInfo) -> u64 {
    digest_of((pod.id, of_pod(pod)))
}

impl Twins {
    /// The number of groups.
    pub fn len(&self) -> usize {
        self.by_likeness.len()
    }

    /// The positions of all groups.
    pub fn ids(&self) -> impl Iterator<Item = GroupId> {
        (0..self.groups.len() as GroupId).filter(|id| self.get(*id).is_some())
    }

    /// The group at a position. It is never empty.
    pub fn get(&self, id: GroupId) -> Option<&Group> {
        self.groups.get(id as usize).filter(|group| !group.slots.is_empty())
    }

    /// Moves a node into the group of this likeness, or out of all groups. Returns the groups that it left and joined.
    pub(super) fn assign(&mut self, slot: Slot, likeness: Option<u64>) -> [Option<GroupId>; 2] {
        if self.places.len() <= slot as usize {
            self.places.resize(slot as usize + 1, None);
        }
        [self.leave(slot), likeness.map(|likeness| self.join(slot, likeness))]
    }

    fn leave(&mut self, slot: Slot) -> Option<GroupId> {
        let (id, position) = self.places[slot as usize].take()?;
        let group = &mut self.groups[id as usize];
        group.slots.swap_remove(position as usize);
        if let Some(moved) = group.slots.get(position as usize) {
            self.places[*moved as usize] = Some((id, position));
        }
        if group.slots.is_empty() {
            self.by_likeness.remove(&std::mem::take(group).likeness);
            self.free.push(id);
        }
        Some(id)
    }

    fn join(&mut self, slot: Slot, likeness: u64) -> GroupId {
        let id = *self.by_likeness.entry(likeness).or_insert_with(|| {
            self.free.pop().unwrap_or_else(|| {
                self.groups.push(Group::default());
                (self.groups.len() - 1) as GroupId
            })
        });
        let group = &mut self.groups[id as usize];
        group.likeness = likeness;
        self.places[slot as usize] = Some((id, group.slots.len() as u32));
        group.slots.push(slot);
        id
    }
}
