//! Decides where a pod's claims get their volumes from on one node. It reads no store.
use super::kinds::CSIStorageCapacity;
use crate::framework::Node;
use keelson_client::ObjectExt;
use keelson_volumes::{Claim, StorageClass, Volume};
use smallvec::SmallVec;
use std::sync::Arc;

const NODE_CONFLICT: &str = "node(s) didn't match PersistentVolume's node affinity";
const BIND_CONFLICT: &str = "node(s) didn't find available persistent volumes to bind";
const NO_SPACE: &str = "node(s) did not have enough free storage";
const NO_VOLUME: &str = "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)";

/// What a pod's claims ask of a node.
#[derive(Default)]
pub struct Demands {
    /// The volume of each bound claim, if it exists.
    pub bound: Vec<Option<Arc<Volume>>>,
    /// Those with a selected node come first, then the smallest.
    pub waiting: Vec<Waiting>,
}

/// A claim that waits for its first consumer.
pub struct Waiting {
    pub claim: Arc<Claim>,
    pub class: Arc<StorageClass>,
    pub selected_node: Option<String>,
    /// The volumes that suit the claim, smallest first.
    pub volumes: Vec<Arc<Volume>>,
    /// The capacities that are large enough; `None` if the driver reports none.
    pub capacities: Option<Vec<Arc<CSIStorageCapacity>>>,
}

/// For each waiting claim an existing volume, or `None` to provision one.
pub type Choices<'a> = SmallVec<[Option<&'a Arc<Volume>>; 2]>;

impl Demands {
    /// Fails with the reasons why the node does not do.
    pub fn on(&self, node: &Node) -> Result<Choices<'_>, [Option<&'static str>; 2]> {
        let conflict = self.bound.iter().find_map(|volume| match volume {
            Some(volume) => (!volume.reaches(|key| node.labels.get(key))).then_some(NODE_CONFLICT),
            None => Some(NO_VOLUME),
        });
        match (conflict, self.choose(node)) {
            (None, Ok(choices)) => Ok(choices),
            (conflict, choices) => Err([conflict, choices.err()]),
        }
    }

    fn choose(&self, node: &Node) -> Result<Choices<'_>, &'static str> {
        if self
            .waiting
            .iter()
            .filter_map(|w| w.selected_node.as_deref())
            .any(|selected| selected != &*node.name)
        {
            return Err(BIND_CONFLICT);
        }
        let mut choices = Choices::new();
        for waiting in &self.waiting {
            let is_taken = |name: &str| choices.iter().flatten().any(|taken| taken.name() == name);
            let volume = waiting
                .volumes
                .iter()
                .find(|v| v.reaches(|key| node.labels.get(key)) && !is_taken(v.name()));
            if volume.is_none() {
                waiting.check_provisioning(node)?;
            }
            choices.push(volume);
        }
        Ok(choices)
    }
}

impl Waiting {
    fn check_provisioning(&self, node: &Node) -> Result<(), &'static str> {
        if !self.class.provisions_for(|key| node.labels.get(key)) {
            return Err(BIND_CONFLICT);
        }
        if self.capacities.is_some() && self.capacity_on(node).is_none() {
            return Err(NO_SPACE);
        }
        Ok(())
    }

    /// Returns the storage from which a volume would be provisioned on a node.
    pub fn capacity_on(&self, node: &Node) -> Option<&Arc<CSIStorageCapacity>> {
        self.capacities.iter().flatten().find(|capacity| {
            capacity
                .node_topology
                .as_ref()
                .is_some_and(|topology| topology.matches(|key| node.labels.get(key)))
        })
    }
}
