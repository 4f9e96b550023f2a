//! An inner node of the key index: its children, and what finds the child of a key.

use super::abbreviations::{Abbreviations, shared_bytes};
use super::node::Node;
use super::weight::Weight;

/// A subtree, with what its parent knows about it.
pub struct Child {
    /// No key below this child is smaller. Of no meaning for the first child of a node.
    pub separator: Box<[u8]>,
    /// Of what lives below this child.
    pub weight: Weight,
    pub node: Node,
}

/// The ascending children of a node.
///
/// Invariant: `prefix` and `abbreviations` describe the separators of all children but the first. So only
/// [`Inner::restructure`] can change a separator or the order.
pub struct Inner {
    children: Vec<Child>,
    prefix: Box<[u8]>,
    abbreviations: Abbreviations,
}

impl Inner {
    pub fn new(children: Vec<Child>) -> Inner {
        let separated = children.get(1..).unwrap_or_default();
        let prefix = match (separated.first(), separated.last()) {
            (Some(first), Some(last)) => &first.separator[..shared_bytes(&first.separator, &last.separator)],
            _ => &[],
        };
        let suffixes = separated
            .iter()
            .map(|child| child.separator.get(prefix.len()..).unwrap_or_default());
        Inner {
            abbreviations: Abbreviations::new(suffixes),
            prefix: prefix.into(),
            children,
        }
    }

    pub fn children(&self) -> &[Child] {
        &self.children
    }

    pub fn into_children(self) -> Vec<Child> {
        self.children
    }

    /// Returns the weight and the node of each child from a position on.
    pub fn subtrees_from(&mut self, first: usize) -> impl Iterator<Item = (&mut Weight, &mut Node)> {
        let children = self.children.get_mut(first..).unwrap_or_default();
        children.iter_mut().map(|child| (&mut child.weight, &mut child.node))
    }

    /// Adds, removes or joins children.
    pub fn restructure<T>(&mut self, change: impl FnOnce(&mut Vec<Child>) -> T) -> T {
        let mut children = std::mem::take(&mut self.children);
        let outcome = change(&mut children);
        *self = Inner::new(children);
        outcome
    }

    /// Returns the position of the child that has the key, or would get it.
    pub fn position_of(&self, key: &[u8]) -> usize {
        let separated = self.children.get(1..).unwrap_or_default();
        let Some(suffix) = key.strip_prefix(&*self.prefix) else {
            return if *key < *self.prefix { 0 } else { separated.len() };
        };
        let candidates = self.abbreviations.candidates(suffix);
        let undecided = separated.get(candidates.clone()).unwrap_or_default();
        candidates.start + undecided.partition_point(|child| *child.separator <= *key)
    }
}
