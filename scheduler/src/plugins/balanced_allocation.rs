//! Prefers nodes whose resources would be used to the same degree.
use crate::config::args::Args;
use crate::framework::{Cluster, CycleState, Feasible, Handle, Locality, NODE_SCORE_MAX, NodeInfo, Plugin, PodInfo};
use smallvec::SmallVec;
use std::sync::Arc;

pub const NAME: &str = "NodeResourcesBalancedAllocation";

struct BalancedAllocation {
    /// Names of the resources; by default CPU and memory.
    resources: Vec<String>,
}

pub fn build(args: &Args, _: &Handle) -> Arc<dyn Plugin> {
    Arc::new(BalancedAllocation {
        resources: args.balanced.clone(),
    })
}

impl Plugin for BalancedAllocation {
    fn name(&self) -> &'static str {
        NAME
    }

    fn locality(&self) -> Locality {
        Locality::Node
    }

    /// Pods that request none of them are left out, or all of them would gather on one node.
    fn pre_score(&self, _: &mut CycleState, pod: &PodInfo, _: &Cluster, _: &[Feasible]) -> bool {
        self.resources.iter().any(|r| pod.class.requests.get(r) != 0)
    }

    fn score(&self, _: &CycleState, pod: &PodInfo, node: &NodeInfo) -> i64 {
        let fractions: SmallVec<[f64; 4]> = self
            .resources
            .iter()
            .filter_map(|r| {
                let (want, capacity) = (pod.class.requests.get(r), node.node.allocatable.get(r));
                let matters = capacity != 0 && (want != 0 || !super::is_scalar(r));
                matters.then(|| (node.requested.get(r).saturating_add(want) as f64 / capacity as f64).min(1.0))
            })
            .collect();
        // The standard deviation of two values is half their distance, written so that no rounding of squares gets in.
        let deviation = match fractions.as_slice() {
            [] | [_] => 0.0,
            [a, b] => (a - b).abs() / 2.0,
            all => {
                let n = all.len() as f64;
                let mean = all.iter().sum::<f64>() / n;
                (all.iter().map(|f| (f - mean) * (f - mean)).sum::<f64>() / n).sqrt()
            }
        };
        ((1.0 - deviation) * NODE_SCORE_MAX as f64) as i64
    }
}
