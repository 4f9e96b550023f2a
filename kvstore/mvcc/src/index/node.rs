//! The operations of the key index that descend from a node to its leaves.

use super::entry::{Entry, Recorded};
use super::inner::{Child, Inner};
use super::leaf::{Changed, LEAF_MAX, LEAF_MERGE, Leaf, NewVersion};
use super::weight::Weight;
use crate::revision::{Rev, Version};
use std::ops::ControlFlow;

/// Children of an inner node; a full one splits in two halves.
pub const INNER_MAX: usize = 64;

pub enum Node {
    Leaf(Leaf),
    Inner(Inner),
}

/// One change of one key.
pub enum Change {
    Put(NewVersion),
    Load {
        change: Recorded,
        create: i64,
        version: i64,
    },
}

impl Node {
    pub fn get(&self, key: &[u8]) -> Option<&Entry> {
        match self {
            Node::Leaf(leaf) => leaf.get(key),
            Node::Inner(inner) => inner.children().get(inner.position_of(key))?.node.get(key),
        }
    }

    /// Of all that lives below it.
    pub fn weight(&self) -> Weight {
        match self {
            Node::Leaf(leaf) => leaf.weight(),
            Node::Inner(inner) => inner.children().iter().map(|c| c.weight).sum(),
        }
    }

    /// Of what lives below `key`.
    pub fn weight_before(&self, key: &[u8]) -> Weight {
        match self {
            Node::Leaf(leaf) => leaf.weight_before(leaf.lower_bound(key)),
            Node::Inner(inner) => {
                let children = inner.children();
                let at = inner.position_of(key);
                let before: Weight = children.iter().take(at).map(|c| c.weight).sum();
                before
                    + children
                        .get(at)
                        .map_or_else(Weight::default, |c| c.node.weight_before(key))
            }
        }
    }

    /// Applies a change; also tells by how much the weight changed, and what split off: the upper part of a node that
    /// became too large. Returns `None` if the guard of a put does not hold.
    pub fn change(&mut self, key: &[u8], change: &Change) -> Option<(Changed, Weight, Option<Child>)> {
        match self {
            Node::Leaf(leaf) => {
                let (changed, delta) = match *change {
                    Change::Put(ref new) => leaf.put(key, new)?,
                    Change::Load {
                        change,
                        create,
                        version,
                    } => {
                        let changed = Changed {
                            previous: None,
                            create,
                            version,
                        };
                        (changed, leaf.load(key, change, create, version))
                    }
                };
                let split = (leaf.len() > LEAF_MAX).then(|| {
                    let upper = leaf.split(split_at(leaf.len(), leaf.find(key).unwrap_or_default()));
                    Child {
                        separator: upper.key(0).into(),
                        weight: upper.weight(),
                        node: Node::Leaf(upper),
                    }
                });
                Some((changed, delta, split))
            }
            Node::Inner(inner) => {
                let at = inner.position_of(key);
                let (weight, node) = inner.subtrees_from(at).next()?;
                let (changed, delta, split) = node.change(key, change)?;
                *weight += delta;
                let Some(upper) = split else {
                    return Some((changed, delta, None));
                };
                *weight -= upper.weight;
                let split = inner.restructure(|children| {
                    children.insert(at + 1, upper);
                    split_inner(children, at + 1)
                });
                Some((changed, delta, split))
            }
        }
    }

    /// What was there, and by how much the weight changed.
    pub fn tombstone(&mut self, key: &[u8], rev: Rev) -> Option<(Version, Weight)> {
        match self {
            Node::Leaf(leaf) => leaf.tombstone(key, rev),
            Node::Inner(inner) => {
                let at = inner.position_of(key);
                let (weight, node) = inner.subtrees_from(at).next()?;
                let (previous, delta) = node.tombstone(key, rev)?;
                *weight += delta;
                Some((previous, delta))
            }
        }
    }

    /// Takes the key out altogether; neighbours that became small are joined.
    pub fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        match self {
            Node::Leaf(leaf) => leaf.remove(key),
            Node::Inner(inner) => {
                let at = inner.position_of(key);
                let (weight, node) = inner.subtrees_from(at).next()?;
                let removed = node.remove(key)?;
                *weight -= removed.weight();
                join(inner, at.saturating_sub(1));
                join(inner, at);
                Some(removed)
            }
        }
    }

    /// Leaves, and entries in them.
    #[cfg(test)]
    pub fn leaves(&self) -> (usize, usize) {
        match self {
            Node::Leaf(leaf) => (1, leaf.len()),
            Node::Inner(inner) => inner
                .children()
                .iter()
                .map(|c| c.node.leaves())
                .fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1)),
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Node::Leaf(leaf) => leaf.is_empty(),
            Node::Inner(inner) => inner.children().is_empty(),
        }
    }

    /// A root with one child is replaced by it.
    pub fn collapse(&mut self) {
        while let Node::Inner(inner) = self
            && inner.children().len() <= 1
        {
            let only = inner.restructure(Vec::pop);
            *self = only.map_or_else(|| Node::Leaf(Leaf::default()), |child| child.node);
        }
    }

    /// The root grows: it and what split off become children of a new one.
    pub fn grow(&mut self, upper: Child) {
        let node = std::mem::replace(self, Node::Leaf(Leaf::default()));
        let lower = Child {
            separator: Box::default(),
            weight: node.weight(),
            node,
        };
        *self = Node::Inner(Inner::new(vec![lower, upper]));
    }

    /// Entries from `start` on, ascending, until `visit` breaks.
    pub fn walk<B>(&self, start: &[u8], visit: &mut impl FnMut(&[u8], &Entry) -> ControlFlow<B>) -> ControlFlow<B> {
        match self {
            Node::Leaf(leaf) => {
                let mut key = Vec::new();
                for at in leaf.lower_bound(start)..leaf.len() {
                    if let Some(entry) = leaf.entry(at) {
                        leaf.key_into(at, &mut key);
                        visit(&key, entry)?;
                    }
                }
            }
            Node::Inner(inner) => {
                for child in inner.children().iter().skip(inner.position_of(start)) {
                    child.node.walk(start, visit)?;
                }
            }
        }
        ControlFlow::Continue(())
    }

    /// As [`Node::walk`], for changing entries in ways that keep them live or dead.
    pub fn walk_mut<B>(
        &mut self,
        start: &[u8],
        visit: &mut impl FnMut(&[u8], &mut Entry) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        match self {
            Node::Leaf(leaf) => {
                let mut key = Vec::new();
                for at in leaf.lower_bound(start)..leaf.len() {
                    leaf.key_into(at, &mut key);
                    if let Some(entry) = leaf.entry_mut(at) {
                        visit(&key, entry)?;
                    }
                }
            }
            Node::Inner(inner) => {
                let first = inner.position_of(start);
                for (_, node) in inner.subtrees_from(first) {
                    node.walk_mut(start, visit)?;
                }
            }
        }
        ControlFlow::Continue(())
    }
}

/// Where a node splits that became too large by what is now at `new`: what grows at its end leaves full nodes behind.
fn split_at(len: usize, new: usize) -> usize {
    if new + 1 == len { new } else { len / 2 }
}

fn split_inner(children: &mut Vec<Child>, new: usize) -> Option<Child> {
    if children.len() <= INNER_MAX {
        return None;
    }
    let mut upper = children.split_off(split_at(children.len(), new));
    let separator = upper
        .first_mut()
        .map(|c| std::mem::take(&mut c.separator))
        .unwrap_or_default();
    Some(Child {
        separator,
        weight: upper.iter().map(|c| c.weight).sum(),
        node: Node::Inner(Inner::new(upper)),
    })
}

/// Joins the child at `at` with the next one where both are small; drops an empty one.
fn join(inner: &mut Inner, at: usize) {
    let children = inner.children();
    if children.get(at).is_some_and(|c| c.node.is_empty()) && children.len() > 1 {
        inner.restructure(|children| children.remove(at));
        return;
    }
    let small = match (children.get(at).map(|c| &c.node), children.get(at + 1).map(|c| &c.node)) {
        (Some(Node::Leaf(a)), Some(Node::Leaf(b))) => a.len() + b.len() <= LEAF_MERGE,
        (Some(Node::Inner(a)), Some(Node::Inner(b))) => a.children().len() + b.children().len() <= INNER_MAX / 2,
        _ => false,
    };
    if !small {
        return;
    }
    let next = inner.restructure(|children| children.remove(at + 1));
    let Some((weight, node)) = inner.subtrees_from(at).next() else {
        return;
    };
    *weight += next.weight;
    match (node, next.node) {
        (Node::Leaf(a), Node::Leaf(b)) => a.append(b),
        (Node::Inner(a), Node::Inner(b)) => {
            let mut moved = b.into_children();
            if let Some(first) = moved.first_mut() {
                first.separator = next.separator;
            }
            a.restructure(|children| children.append(&mut moved));
        }
        _ => {}
    }
}
