//! Taints and tolerations: NoSchedule and NoExecute filter, PreferNoSchedule scores.
use crate::framework::{
    ClusterEvent, Code, CycleState, Filter, NodeInfo, Plugin, PodInfo, Rejection, Score, Verdict, default_normalize,
};
use keelson_pods::taints::{may_schedule, pod_tolerates, taints};

pub const NAME: &str = "TaintToleration";
pub struct TaintToleration;

impl Plugin for TaintToleration {
    fn name(&self) -> &'static str {
        NAME
    }
    fn may_help(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        match event {
            ClusterEvent::NodeAdded(n) => may_schedule(&pod.pod, n),
            ClusterEvent::NodeUpdated { old, new } => !may_schedule(&pod.pod, old) && may_schedule(&pod.pod, new),
            _ => false,
        }
    }
}

impl Filter for TaintToleration {
    fn filter(&self, _: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        match &node.node {
            Some(n) if !may_schedule(&pod.pod, n) => Err(Rejection::new(
                Code::UnschedulableAndUnresolvable,
                NAME,
                "node(s) had untolerated taint(s)",
            )),
            _ => Ok(()),
        }
    }
}

impl Score for TaintToleration {
    fn score(&self, _: &CycleState, pod: &PodInfo, node: &NodeInfo) -> i64 {
        let Some(n) = &node.node else {
            return 0;
        };
        taints(n)
            .iter()
            .filter(|t| t.effect == "PreferNoSchedule" && !pod_tolerates(&pod.pod, t))
            .count() as i64
    }
    fn normalize(&self, scores: &mut [i64]) {
        default_normalize(true, scores);
    }
}
