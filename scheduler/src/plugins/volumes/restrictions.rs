//! VolumeRestrictions: disks that pods on one node cannot share, and claims that only one pod may use.
use super::{Storage, changes_own_claim, frees_volumes, named_claims};
use crate::framework::{
    Candidates, Cluster, ClusterEvent, CycleState, Handle, NodeInfo, Plugin, PodInfo, PodVolume, Rejection, Verdict,
};
use k8s_openapi::api::core::v1::Volume;
use keelson_volumes::ClaimExt;

pub const NAME: &str = "VolumeRestrictions";
const IN_USE: &str =
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod";

pub struct VolumeRestrictions(Storage);

/// The pod's ReadWriteOncePod claims, and how often other pods use them.
#[derive(Clone, Default)]
struct Exclusive {
    claims: Vec<String>,
    uses: isize,
}

impl Exclusive {
    fn uses_by(&self, other: &PodInfo, namespace: &str) -> isize {
        named_claims(other)
            .filter(|name| other.namespace() == namespace && self.claims.iter().any(|own| own == name))
            .count()
            .cast_signed()
    }
}

impl VolumeRestrictions {
    pub fn new(handle: &Handle) -> Self {
        VolumeRestrictions(Storage::new(handle))
    }
}

fn disks(pod: &PodInfo) -> impl Iterator<Item = &Volume> {
    pod.volumes().iter().filter_map(|volume| match volume {
        PodVolume::Inline(disk) => Some(&**disk),
        PodVolume::Claim { .. } => None,
    })
}

fn conflict(a: &Volume, b: &Volume) -> bool {
    let one_writes = |a, b| (a, b) != (Some(true), Some(true));
    if let (Some(a), Some(b)) = (&a.gce_persistent_disk, &b.gce_persistent_disk) {
        a.pd_name == b.pd_name && one_writes(a.read_only, b.read_only)
    } else if let (Some(a), Some(b)) = (&a.aws_elastic_block_store, &b.aws_elastic_block_store) {
        a.volume_id == b.volume_id
    } else if let (Some(a), Some(b)) = (&a.iscsi, &b.iscsi) {
        a.iqn == b.iqn && one_writes(a.read_only, b.read_only)
    } else if let (Some(a), Some(b)) = (&a.rbd, &b.rbd) {
        let same_cluster = a.monitors.iter().any(|monitor| b.monitors.contains(monitor));
        same_cluster && a.pool == b.pool && a.image == b.image && one_writes(a.read_only, b.read_only)
    } else {
        false
    }
}

impl Plugin for VolumeRestrictions {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        changes_own_claim(pod, event) || frees_volumes(event) || matches!(event, ClusterEvent::NodeAdded(_))
    }

    fn pre_filter(&self, state: &mut CycleState, pod: &PodInfo, cluster: &Cluster) -> Result<Candidates, Rejection> {
        let mut exclusive = Exclusive::default();
        for name in named_claims(pod) {
            let claim = self
                .0
                .claim(pod, name)
                .map_err(|why| Rejection::unresolvable(NAME, why))?;
            if claim.has_mode("ReadWriteOncePod") && exclusive.claims.iter().all(|known| known != name) {
                exclusive.claims.push(name.to_owned());
                exclusive.uses += isize::from(cluster.claim_users(pod.namespace(), name) > 0);
            }
        }
        if exclusive.uses == 0 && disks(pod).next().is_none() {
            return Ok(Candidates::Skip);
        }
        state.write_transient(exclusive);
        Ok(Candidates::All)
    }

    fn add_pod(&self, state: &mut CycleState, pod: &PodInfo, other: &PodInfo, _: &NodeInfo) {
        if let Some(exclusive) = state.modify::<Exclusive>() {
            exclusive.uses += exclusive.uses_by(other, pod.namespace());
        }
    }

    fn remove_pod(&self, state: &mut CycleState, pod: &PodInfo, other: &PodInfo, _: &NodeInfo) {
        if let Some(exclusive) = state.modify::<Exclusive>() {
            exclusive.uses -= exclusive.uses_by(other, pod.namespace());
        }
    }

    fn filter(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        if disks(pod).any(|own| {
            node.pods
                .iter()
                .flat_map(|other| disks(other))
                .any(|disk| conflict(own, disk))
        }) {
            return Err(Rejection::unschedulable(NAME, "node(s) had no available disk"));
        }
        if state.require::<Exclusive>(NAME)?.uses > 0 {
            return Err(Rejection::unschedulable(NAME, IN_USE));
        }
        Ok(())
    }
}
