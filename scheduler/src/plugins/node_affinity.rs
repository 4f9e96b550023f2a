//! `spec.nodeSelector` and `spec.affinity.nodeAffinity`.
use crate::config::args::Args;
use crate::framework::{
    self, Candidates, Cluster, ClusterEvent, CycleState, Feasible, Handle, Labels, Locality, NodeInfo, Plugin, PodInfo,
    Rejection, Verdict, default_normalize,
};
use std::sync::Arc;

pub const NAME: &str = "NodeAffinity";

struct NodeAffinity {
    /// What the configuration demands of and prefers in every node, in addition to the pod.
    added: framework::NodeAffinity,
}

pub fn build(args: &Args, _: &Handle) -> Arc<dyn Plugin> {
    let added = framework::NodeAffinity::new(Labels::default(), args.added_affinity.as_ref());
    Arc::new(NodeAffinity { added })
}

impl Plugin for NodeAffinity {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        event.opens_node(|node| self.added.allows(node) && pod.class.node_affinity.allows(node))
    }

    /// A pod that names its nodes, as a DaemonSet's pods do, is tried on those only.
    fn pre_filter(&self, _: &mut CycleState, pod: &PodInfo, _: &Cluster) -> Result<Candidates, Rejection> {
        match pod.class.node_affinity.node_names() {
            Some(names) if names.is_empty() => Err(Rejection::unresolvable(NAME, "pod affinity terms conflict")),
            Some(names) => Ok(Candidates::Only(names)),
            None if self.added.is_unrestricted() && pod.class.node_affinity.is_unrestricted() => Ok(Candidates::Skip),
            None => Ok(Candidates::All),
        }
    }

    fn filter(&self, _: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        let reason = if !self.added.allows(&node.node) {
            "node(s) didn't match scheduler-enforced node affinity"
        } else if !pod.class.node_affinity.allows(&node.node) {
            "node(s) didn't match Pod's node affinity/selector"
        } else {
            return Ok(());
        };
        Err(Rejection::unresolvable(NAME, reason))
    }

    fn pre_score(&self, _: &mut CycleState, pod: &PodInfo, _: &Cluster, _: &[Feasible]) -> bool {
        pod.class.node_affinity.has_preferences() || self.added.has_preferences()
    }

    fn score(&self, _: &CycleState, pod: &PodInfo, node: &NodeInfo) -> i64 {
        pod.class.node_affinity.preference(&node.node) + self.added.preference(&node.node)
    }

    fn normalize(&self, _: &CycleState, scores: &mut [i64]) {
        default_normalize(false, scores);
    }

    fn locality(&self) -> Locality {
        match self.added.reads_name() {
            true => Locality::Opaque,
            false => Locality::NodeNormalized,
        }
    }
}
