//! VolumeZone: keeps a pod in the zones and regions that the labels of its volumes name.
use super::{Storage, changes_own_claim, named_claims};
use crate::framework::{
    Candidates, Cluster, ClusterEvent, CycleState, Handle, NodeInfo, Plugin, PodInfo, Rejection, Verdict,
};
use crate::plugins::stored::{changes_topology, written};
use keelson_client::ObjectExt;
use keelson_volumes::{ClaimExt, StorageClass, Volume};
use std::sync::Arc;

pub const NAME: &str = "VolumeZone";
const ZONE: &str = "topology.kubernetes.io/zone";
const REGION: &str = "topology.kubernetes.io/region";
/// Each label, and the one that a node may have in its place.
const LABELS: [(&str, &str); 4] = [
    ("failure-domain.beta.kubernetes.io/zone", ZONE),
    ("failure-domain.beta.kubernetes.io/region", REGION),
    (ZONE, ZONE),
    (REGION, REGION),
];

pub struct VolumeZone(Storage);

struct Constraint {
    key: &'static str,
    fallback: &'static str,
    values: Vec<String>,
}

impl VolumeZone {
    pub fn new(handle: &Handle) -> Self {
        VolumeZone(Storage::new(handle))
    }

    /// A claim that waits for its first consumer has none.
    fn volume(&self, pod: &PodInfo, claim: &str) -> Result<Option<Arc<Volume>>, String> {
        let claim = self.0.claim(pod, claim)?;
        match (
            claim.volume_name().unwrap_or_default(),
            claim.class().unwrap_or_default(),
        ) {
            ("", "") => Err("PersistentVolumeClaim had no pv name and storageClass name".into()),
            ("", class) => match self.0.classes.get(class) {
                Some(class) if class.waits_for_consumer() => Ok(None),
                Some(_) => Err("PersistentVolume had no name".into()),
                None => Err(format!("storageclass.storage.k8s.io {class:?} not found")),
            },
            (name, _) => self
                .0
                .volumes
                .get(name)
                .map(Some)
                .ok_or_else(|| format!("persistentvolume {name:?} not found")),
        }
    }
}

fn constraints(volume: &Volume) -> impl Iterator<Item = Constraint> {
    LABELS.into_iter().filter_map(|(key, fallback)| {
        let values: Vec<_> = volume.label(key)?.split("__").map(str::to_owned).collect();
        (!values.iter().any(String::is_empty)).then_some(Constraint { key, fallback, values })
    })
}

impl Plugin for VolumeZone {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        changes_own_claim(pod, event)
            || changes_topology(event)
            || written::<Volume>(event).is_some()
            || written::<StorageClass>(event).is_some()
    }

    fn pre_filter(&self, state: &mut CycleState, pod: &PodInfo, _: &Cluster) -> Result<Candidates, Rejection> {
        let mut all = Vec::new();
        for claim in named_claims(pod) {
            let volume = self
                .volume(pod, claim)
                .map_err(|why| Rejection::unresolvable(NAME, why))?;
            all.extend(volume.iter().flat_map(|volume| constraints(volume)));
        }
        if all.is_empty() {
            return Ok(Candidates::Skip);
        }
        state.write(all);
        Ok(Candidates::All)
    }

    fn filter(&self, state: &CycleState, _: &PodInfo, node: &NodeInfo) -> Verdict {
        let label = |key| node.node.labels.get(key);
        let holds = |c: &Constraint| {
            label(c.key)
                .or(label(c.fallback))
                .is_some_and(|own| c.values.iter().any(|v| v == own))
        };
        // The nodes of a cluster with one zone may have no such labels.
        if LABELS.iter().all(|(key, _)| label(key).is_none())
            || state.require::<Vec<Constraint>>(NAME)?.iter().all(holds)
        {
            return Ok(());
        }
        Err(Rejection::unresolvable(NAME, "node(s) had no available volume zone"))
    }
}
