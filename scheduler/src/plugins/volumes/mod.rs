//! The plugins about volumes. Each skips a pod that has none.
mod binder;
pub mod binding;
mod kinds;
pub mod limits;
mod matching;
pub mod restrictions;
mod scoring;
pub mod zone;

use super::stored::written;
use crate::framework::{ClusterEvent, Handle, PodInfo, PodVolume, Store};
use keelson_client::ObjectExt;
use keelson_volumes::{Claim, StorageClass, Volume};
use std::sync::Arc;

/// The objects that all of them read.
#[derive(Clone)]
struct Storage {
    claims: Store<Claim>,
    volumes: Store<Volume>,
    classes: Store<StorageClass>,
}

impl Storage {
    fn new(handle: &Handle) -> Self {
        Storage {
            claims: handle.store(),
            volumes: handle.store(),
            classes: handle.store(),
        }
    }

    fn claim(&self, pod: &PodInfo, name: &str) -> Result<Arc<Claim>, String> {
        let claim = self.claims.get(&format!("{}/{name}", pod.namespace()));
        claim.ok_or_else(|| format!("persistentvolumeclaim {name:?} not found"))
    }
}

/// The names of a pod's claims, and whether each is ephemeral.
fn claims_of(pod: &PodInfo) -> impl Iterator<Item = (&str, bool)> {
    pod.volumes().iter().filter_map(|volume| match volume {
        PodVolume::Claim { name, ephemeral } => Some((name.as_str(), *ephemeral)),
        PodVolume::Inline(_) => None,
    })
}

/// The claims that the pod names itself.
fn named_claims(pod: &PodInfo) -> impl Iterator<Item = &str> {
    claims_of(pod).filter(|(_, ephemeral)| !ephemeral).map(|(name, _)| name)
}

fn changes_own_claim(pod: &PodInfo, event: &ClusterEvent) -> bool {
    written::<Claim>(event).is_some_and(|claim| {
        claim.namespace() == pod.namespace() && claims_of(pod).any(|(name, _)| name == claim.name())
    })
}

fn frees_volumes(event: &ClusterEvent) -> bool {
    matches!(event, ClusterEvent::AssignedPodRemoved(other) if !other.volumes().is_empty())
}

fn key_of(claim: &Claim) -> String {
    claim.sibling(claim.name())
}
