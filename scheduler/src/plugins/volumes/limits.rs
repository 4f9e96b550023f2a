//! NodeVolumeLimits: a CSI driver attaches only so many volumes to a node.
use super::kinds::{CSIDriver, CSINode, VolumeAttachment};
use super::{Storage, changes_own_claim, claims_of, frees_volumes, key_of};
use crate::framework::{
    Candidates, Cluster, ClusterEvent, CycleState, Handle, NodeInfo, Plugin, PodInfo, Rejection, Store, Verdict,
};
use crate::plugins::stored::Index;
use keelson_upstream::Gate;
use keelson_volumes::{Claim, ClaimExt};
use std::collections::HashSet;
use std::sync::Arc;

pub const NAME: &str = "NodeVolumeLimits";

pub struct NodeVolumeLimits {
    storage: Storage,
    nodes: Store<CSINode>,
    /// It is `None` while drivers cannot keep pods off the nodes that lack them.
    drivers: Option<Store<CSIDriver>>,
    /// By node.
    attachments: Arc<Index<VolumeAttachment>>,
}

#[derive(PartialEq, Eq, Hash)]
struct Disk {
    driver: String,
    id: DiskId,
}

#[derive(PartialEq, Eq, Hash)]
enum DiskId {
    Handle(String),
    /// The key of a claim that has no volume yet.
    Claim(String),
}

impl NodeVolumeLimits {
    pub fn new(handle: &Handle) -> Self {
        let by_node = || Index::new(&handle.store(), |a: &VolumeAttachment| a.spec.node_name.clone());
        NodeVolumeLimits {
            storage: Storage::new(handle),
            nodes: handle.store(),
            drivers: handle.features.has(Gate::VolumeLimitScaling).then(|| handle.store()),
            attachments: handle.shared(by_node),
        }
    }

    fn claimed(&self, claim: &Claim) -> Option<Disk> {
        let Some(volume) = self.storage.volumes.get(claim.volume_name().unwrap_or_default()) else {
            let driver = self
                .storage
                .classes
                .get(claim.class().unwrap_or_default())?
                .provisioner
                .clone();
            return Some(Disk {
                driver,
                id: DiskId::Claim(key_of(claim)),
            });
        };
        let (driver, handle) = volume.csi()?;
        Some(Disk {
            driver: driver.to_owned(),
            id: DiskId::Handle(handle.to_owned()),
        })
    }

    fn attached(&self, attachment: &VolumeAttachment) -> Option<Disk> {
        let volume = self
            .storage
            .volumes
            .get(&attachment.spec.source.persistent_volume_name)?;
        Some(Disk {
            driver: attachment.spec.attacher.clone(),
            id: DiskId::Handle(volume.csi()?.1.to_owned()),
        })
    }

    fn disks(&self, pod: &PodInfo) -> impl Iterator<Item = Disk> {
        claims_of(pod).filter_map(|(name, _)| self.claimed(&*self.storage.claim(pod, name).ok()?))
    }
}

impl Plugin for NodeVolumeLimits {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        changes_own_claim(pod, event)
            || frees_volumes(event)
            || event.object::<CSIDriver>().is_some()
            || event.object::<CSINode>().is_some()
            || matches!(event.object::<VolumeAttachment>(), Some((_, None)))
            || matches!(event, ClusterEvent::NodeAdded(_))
    }

    fn pre_filter(&self, state: &mut CycleState, pod: &PodInfo, _: &Cluster) -> Result<Candidates, Rejection> {
        let wanted: HashSet<_> = self.disks(pod).collect();
        if wanted.is_empty() {
            return Ok(Candidates::Skip);
        }
        state.write_transient(wanted);
        Ok(Candidates::All)
    }

    fn filter(&self, state: &CycleState, _: &PodInfo, node: &NodeInfo) -> Verdict {
        let installed = self.nodes.get(node.name());
        for disk in state.require::<HashSet<Disk>>(NAME)? {
            let driver = self.drivers.as_ref().and_then(|drivers| drivers.get(&disk.driver));
            if driver.is_some_and(|driver| driver.spec.prevent_pod_scheduling_if_missing)
                && !installed.as_ref().is_some_and(|node| node.has_driver(&disk.driver))
            {
                let message = format!("{} CSI driver is not installed on the node", disk.driver);
                return Err(Rejection::unschedulable(NAME, message));
            }
        }
        let Some(drivers) = installed.filter(|node| node.limits().next().is_some()) else {
            return Ok(());
        };
        let mut present: HashSet<_> = node.pods.iter().flat_map(|other| self.disks(other)).collect();
        let new: Vec<_> = state
            .require::<HashSet<Disk>>(NAME)?
            .iter()
            .filter(|disk| !present.contains(disk))
            .collect();
        // A volume whose pod is gone takes a place until it is detached.
        present.extend(
            self.attachments
                .get(node.name())
                .iter()
                .filter_map(|a| self.attached(a)),
        );
        for (driver, limit) in drivers.limits() {
            let added = new.iter().filter(|disk| disk.driver == driver).count();
            if added > 0 && added + present.iter().filter(|disk| disk.driver == driver).count() > limit {
                return Err(Rejection::unschedulable(NAME, "node(s) exceed max volume count"));
            }
        }
        Ok(())
    }
}
