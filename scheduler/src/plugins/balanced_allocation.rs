//! Prefers nodes whose resources would be used to the same degree.
use super::devices::DeviceResources;
use crate::config::args::Args;
use crate::framework::{Cluster, CycleState, Feasible, Handle, Locality, NODE_SCORE_MAX, NodeInfo, Plugin, PodInfo};
use keelson_upstream::KubernetesVersion;
use smallvec::SmallVec;
use std::sync::Arc;

pub const NAME: &str = "NodeResourcesBalancedAllocation";

struct BalancedAllocation {
    /// Names of the resources; by default CPU and memory.
    resources: Vec<String>,
    /// Whether the score is how much the pod improves the balance, and not the balance with the pod.
    scores_change: bool,
}

pub fn build(args: &Args, handle: &Handle) -> Arc<dyn Plugin> {
    Arc::new(BalancedAllocation {
        resources: args.balanced.clone(),
        scores_change: handle.features.version() >= KubernetesVersion::V1_36,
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

    fn score(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> i64 {
        let mut before = SmallVec::<[f64; 4]>::new();
        let mut after = SmallVec::<[f64; 4]>::new();
        for resource in &self.resources {
            let requested = pod.class.requests.get(resource);
            let (capacity, used) = match super::is_scalar(resource) {
                true if requested == 0 => continue,
                true => DeviceResources::capacity_and_usage(state, resource, node),
                false => (node.node.allocatable.get(resource), node.requested.get(resource)),
            };
            if capacity != 0 {
                before.push((used as f64 / capacity as f64).min(1.0));
                after.push((used.saturating_add(requested) as f64 / capacity as f64).min(1.0));
            }
        }
        if !self.scores_change {
            return balance(&after);
        }
        let half = NODE_SCORE_MAX / 2;
        half + (half + balance(&after) - balance(&before)) / 2
    }
}

/// Returns a score that is the higher, the closer the used fractions of the resources are to each other.
fn balance(fractions: &[f64]) -> i64 {
    // The standard deviation of two values is half their distance, written so that no rounding of squares gets in.
    let deviation = match fractions {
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
