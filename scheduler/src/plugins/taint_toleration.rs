//! Taints and tolerations: NoSchedule and NoExecute filter, PreferNoSchedule scores.
use crate::framework::{
    ClusterEvent, CycleState, Locality, NodeInfo, Plugin, PodInfo, Rejection, Verdict, default_normalize,
};

pub const NAME: &str = "TaintToleration";
pub struct TaintToleration;

impl Plugin for TaintToleration {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        event.opens_node(|node| pod.class.tolerates_all(&node.taints))
    }

    fn filter(&self, _: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        match pod.class.tolerates_all(&node.node.taints) {
            true => Ok(()),
            false => Err(Rejection::unresolvable(NAME, "node(s) had untolerated taint(s)")),
        }
    }

    fn score(&self, _: &CycleState, pod: &PodInfo, node: &NodeInfo) -> i64 {
        let taints = node.node.taints.iter();
        taints
            .filter(|t| t.effect == "PreferNoSchedule" && !pod.class.tolerates(t))
            .count() as i64
    }

    fn normalize(&self, _: &CycleState, scores: &mut [i64]) {
        default_normalize(true, scores);
    }

    fn locality(&self) -> Locality {
        Locality::NodeNormalized
    }
}
