//! Who owns whom. Pure: events in, things to look at out.
//!
//! Dependents are indexed by their owner's uid whether or not the owner is known, so an owner seen late (or
//! never) needs no placeholder: whoever refers to an unknown owner is looked at until the owner is seen or
//! the server says that it does not exist.
use crate::common::discovery::Kind;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

pub const FOREGROUND: &str = "foregroundDeletion";
pub const ORPHAN: &str = "orphan";

pub type Uid = Arc<str>;

/// What is kept of an object.
#[derive(Debug)]
pub struct Node {
    pub kind: Arc<Kind>,
    /// Empty for cluster-scoped kinds.
    pub namespace: String,
    pub name: String,
    pub resource_version: Option<String>,
    /// Shared by the dependents that have the same.
    pub owners: Arc<[OwnerReference]>,
    pub has_finalizers: bool,
    pub deleting: bool,
    /// Waits for its dependents to go first.
    pub foreground: bool,
    pub orphaning: bool,
}

impl Node {
    /// Whether `r`, in an object of `namespace`, has the coordinates of this object.
    fn is_named_by(&self, r: &OwnerReference, namespace: &str) -> bool {
        self.name == r.name
            && self.kind.kind == r.kind
            && self.kind.gvr.group == group_of(r)
            && (self.namespace.is_empty() || self.namespace == namespace)
    }
}

pub fn group_of(r: &OwnerReference) -> &str {
    r.api_version.split_once('/').map_or("", |(group, _)| group)
}

/// What to look at because of an event.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Work {
    /// Whether the object should go, or can at last.
    Examine(Uid),
    /// Its dependents are to be left alone, then it can go.
    Orphan(Uid),
}

#[derive(Default)]
pub struct Graph {
    nodes: HashMap<Uid, Arc<Node>>,
    /// Deleted owners that still have dependents.
    deleted: HashMap<Uid, Arc<Node>>,
    dependents: HashMap<Uid, HashSet<Uid>>,
}

pub fn has(meta: &ObjectMeta, finalizer: &str) -> bool {
    meta.finalizers.iter().flatten().any(|f| f == finalizer)
}

fn blocks(r: &OwnerReference) -> bool {
    r.block_owner_deletion == Some(true)
}

/// The first reference to each owner. A user chooses how many there are.
fn by_uid(owners: &[OwnerReference]) -> BTreeMap<&str, &OwnerReference> {
    owners.iter().rev().map(|r| (r.uid.as_str(), r)).collect()
}

impl Graph {
    pub fn get(&self, uid: &str) -> Option<&Arc<Node>> {
        self.nodes.get(uid)
    }

    pub fn dependents(&self, uid: &str) -> Vec<Uid> {
        self.dependents.get(uid).into_iter().flatten().cloned().collect()
    }

    /// Whether a dependent holds back the foreground deletion of `uid`.
    pub fn is_blocked(&self, uid: &str) -> bool {
        let mut dependents = self
            .dependents
            .get(uid)
            .into_iter()
            .flatten()
            .filter_map(|d| self.nodes.get(d));
        dependents.any(|d| d.owners.iter().any(|r| r.uid == uid && blocks(r)))
    }

    /// Whether `r` refers from `namespace` to an owner that has been seen, with matching coordinates.
    pub fn knows_owner(&self, r: &OwnerReference, namespace: &str) -> bool {
        self.get(&r.uid).is_some_and(|o| o.is_named_by(r, namespace))
    }

    /// Whether that owner has been seen and does not wait for its dependents to go.
    pub fn is_solid(&self, r: &OwnerReference, namespace: &str) -> bool {
        self.get(&r.uid)
            .is_some_and(|o| o.is_named_by(r, namespace) && !o.foreground)
    }

    /// Whether a watch has reported the deletion of that owner.
    pub fn saw_deleted(&self, r: &OwnerReference, namespace: &str) -> bool {
        self.deleted
            .get(r.uid.as_str())
            .is_some_and(|o| o.is_named_by(r, namespace))
    }

    /// Whether a reference crosses namespaces, which is never valid.
    pub fn crosses_namespaces(&self, r: &OwnerReference, namespace: &str) -> bool {
        self.nodes
            .get(r.uid.as_str())
            .is_some_and(|o| !o.namespace.is_empty() && o.namespace != namespace)
    }

    pub fn observe(&mut self, kind: &Arc<Kind>, meta: ObjectMeta) -> Vec<Work> {
        let uid: Uid = meta.uid.as_deref().unwrap_or_default().into();
        // A restored backup brings uids back.
        self.deleted.remove(&uid);
        let deleting = meta.deletion_timestamp.is_some();
        let owners = meta.owner_references.as_deref().unwrap_or_default();
        let sibling = owners
            .first()
            .and_then(|owner| self.nodes.get(self.dependents.get(&*owner.uid)?.iter().next()?));
        let owners = sibling
            .map(|node| &node.owners)
            .filter(|theirs| ***theirs == *owners)
            .map_or_else(|| owners.into(), Arc::clone);
        let node = Arc::new(Node {
            kind: kind.clone(),
            deleting,
            foreground: deleting && has(&meta, FOREGROUND),
            orphaning: deleting && has(&meta, ORPHAN),
            has_finalizers: meta.finalizers.is_some_and(|f| !f.is_empty()),
            namespace: meta.namespace.unwrap_or_default(),
            name: meta.name.unwrap_or_default(),
            resource_version: meta.resource_version,
            owners,
        });
        let mut work = Vec::new();
        let old = self.nodes.get(&uid).cloned();
        let old_owners: &[OwnerReference] = old.as_ref().map_or(&[], |o| &o.owners);
        let (before, after) = (by_uid(old_owners), by_uid(&node.owners));
        for r in old_owners {
            let now = after.get(r.uid.as_str()).copied();
            if now.is_none() {
                self.unlink(&r.uid, &uid);
            }
            // An owner in foreground deletion may wait for just this reference.
            if blocks(r) && !now.is_some_and(blocks) && self.nodes.contains_key(r.uid.as_str()) {
                work.push(Work::Examine(r.uid.as_str().into()));
            }
        }
        let mut doubtful = false;
        for r in node.owners.iter() {
            self.dependents
                .entry(r.uid.as_str().into())
                .or_default()
                .insert(uid.clone());
            if before.get(r.uid.as_str()) != Some(&r) {
                doubtful |= !self.is_solid(r, &node.namespace);
            }
        }
        if doubtful {
            work.push(Work::Examine(uid.clone()));
        }
        if node.orphaning && !old.as_ref().is_some_and(|o| o.orphaning) {
            work.push(Work::Orphan(uid.clone()));
        } else if node.foreground && !old.as_ref().is_some_and(|o| o.foreground) {
            work.extend(self.dependents(&uid).into_iter().map(Work::Examine));
            work.push(Work::Examine(uid.clone()));
        }
        self.nodes.insert(uid, node);
        work
    }

    fn unlink(&mut self, owner: &str, dependent: &str) {
        if let Some(set) = self.dependents.get_mut(owner) {
            set.remove(dependent);
            if set.is_empty() {
                self.dependents.remove(owner);
                self.deleted.remove(owner);
            }
        }
    }

    /// A watch reports that the object was deleted.
    pub fn delete(&mut self, uid: &str) -> Vec<Work> {
        if let Some(node) = self.nodes.get(uid).filter(|_| self.dependents.contains_key(uid)) {
            self.deleted.insert(uid.into(), node.clone());
        }
        self.remove(uid)
    }

    /// Removes the objects of `kind` that are not among `listed`.
    pub fn sweep(&mut self, kind: &Arc<Kind>, listed: &[ObjectMeta]) -> Vec<Work> {
        let listed: HashSet<&str> = listed.iter().filter_map(|m| m.uid.as_deref()).collect();
        let of_kind = self
            .nodes
            .iter()
            .filter(|(_, node)| node.kind == *kind)
            .map(|(uid, _)| uid);
        let missing: Vec<Uid> = of_kind.filter(|uid| !listed.contains(uid.as_ref())).cloned().collect();
        missing.iter().flat_map(|uid| self.remove(uid)).collect()
    }

    /// Forgets the object: its dependents are looked at, and owners that waited for it.
    pub fn remove(&mut self, uid: &str) -> Vec<Work> {
        let mut work: Vec<Work> = self.dependents(uid).into_iter().map(Work::Examine).collect();
        if let Some(node) = self.nodes.remove(uid) {
            for r in node.owners.iter() {
                self.unlink(&r.uid, uid);
                if self.nodes.get(r.uid.as_str()).is_some_and(|o| o.foreground) {
                    work.push(Work::Examine(r.uid.as_str().into()));
                }
            }
        }
        work
    }
}
