//! Requests must fit into what is allocatable. By default the emptier node scores higher.
use super::devices::{DeviceResources, ExtendedResources};
use crate::config::args::{Args, Fit, Point, Strategy};
use crate::framework::{
    ClusterEvent, Code, CycleState, Handle, Locality, NODE_SCORE_MAX, Node, NodeInfo, Plugin, PodInfo, Rejection,
    Resources, Verdict,
};
use smallvec::SmallVec;
use std::sync::Arc;

pub const NAME: &str = "NodeResourcesFit";

struct NodeResourcesFit {
    args: Fit,
    extended_resources: Option<Arc<ExtendedResources>>,
}

pub fn build(args: &Args, handle: &Handle) -> Arc<dyn Plugin> {
    Arc::new(NodeResourcesFit {
        args: args.fit.clone(),
        extended_resources: ExtendedResources::shared(handle),
    })
}

impl NodeResourcesFit {
    /// Only extended resources can be ignored.
    fn ignores(&self, name: &String) -> bool {
        name.split_once('/').is_some_and(|(group, _)| {
            !group.ends_with("kubernetes.io")
                && (self.args.ignored.contains(name) || self.args.ignored_groups.iter().any(|g| g == group))
        })
    }

    /// `is_device` says which resources DynamicResources checks instead.
    fn fits(
        &self,
        pod: &PodInfo,
        node: &Node,
        pods: usize,
        used: &Resources,
        is_device: impl Fn(&str) -> bool,
    ) -> Verdict {
        let (want, have) = (&pod.class.requests, &node.allocatable);
        let (mut code, mut reasons) = (Code::Unschedulable, SmallVec::new());
        let mut lacks = |want: i64, have: i64, used: i64| {
            if want > have.max(0) {
                code = Code::UnschedulableAndUnresolvable;
            }
            want > 0 && want > have.saturating_sub(used)
        };
        if pods as i64 >= have.pods {
            reasons.push("Too many pods".into());
        }
        if lacks(want.milli_cpu, have.milli_cpu, used.milli_cpu) {
            reasons.push("Insufficient cpu".into());
        }
        if lacks(want.memory_bytes, have.memory_bytes, used.memory_bytes) {
            reasons.push("Insufficient memory".into());
        }
        if lacks(
            want.ephemeral_storage_bytes,
            have.ephemeral_storage_bytes,
            used.ephemeral_storage_bytes,
        ) {
            reasons.push("Insufficient ephemeral-storage".into());
        }
        for (name, want) in &want.scalars {
            if !self.ignores(name) && !is_device(name) && lacks(*want, have.get(name), used.get(name)) {
                reasons.push(format!("Insufficient {name}").into());
            }
        }
        match reasons.is_empty() {
            true => Ok(()),
            false => Err(Rejection {
                code,
                plugin: NAME,
                reasons,
            }),
        }
    }
}

/// `part` of `whole` in percent, rounded down.
pub(super) fn percent(part: i64, whole: i64) -> i64 {
    match part.checked_mul(NODE_SCORE_MAX) {
        Some(scaled) => scaled / whole,
        None => (i128::from(part) * i128::from(NODE_SCORE_MAX) / i128::from(whole)) as i64,
    }
}

/// The score of a resource by how full it is, on the broken line through `shape`.
pub(super) fn on_line(shape: &[Point], utilization: i64) -> i64 {
    let score = |p: &Point| p.score * 10;
    let Some(at) = shape.iter().position(|p| utilization <= p.utilization) else {
        return shape.last().map_or(0, score);
    };
    match (at.checked_sub(1).and_then(|i| shape.get(i)), shape.get(at)) {
        (Some(a), Some(b)) => {
            score(a) + (score(b) - score(a)) * (utilization - a.utilization) / (b.utilization - a.utilization)
        }
        (_, b) => b.map_or(0, score),
    }
}

impl Plugin for NodeResourcesFit {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        let is_device = |name: &str| {
            self.extended_resources
                .iter()
                .any(|resources| resources.class_name(name).is_some())
        };
        let fits_empty = |node| self.fits(pod, node, 0, &Resources::default(), is_device).is_ok();
        match event {
            ClusterEvent::NodeAdded(node) => fits_empty(node),
            ClusterEvent::NodeUpdated { old, new } => old.allocatable != new.allocatable && fits_empty(new),
            // A pod that left freed at least its place among the node's pods.
            ClusterEvent::AssignedPodRemoved(_) => true,
            ClusterEvent::AssignedPodUpdated { old, new } => old.class.requests != new.class.requests,
            _ => ExtendedResources::may_help(pod, event),
        }
    }

    fn filter(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        self.fits(pod, &node.node, node.pods.len(), &node.requested, |name| {
            DeviceResources::provides(state, name, &node.node)
        })
    }

    fn locality(&self) -> Locality {
        Locality::Node
    }

    fn score(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> i64 {
        let (mut sum, mut weights) = (0, 0);
        for r in &self.args.resources {
            // Containers that request no CPU or memory are taken to use some all the same.
            let (used, want) = match r.name.as_str() {
                "cpu" | "memory" => (
                    &node.scored_requested,
                    pod.class
                        .scored_containers
                        .as_deref()
                        .unwrap_or(&pod.class.scored_requests),
                ),
                _ => (&node.requested, &pod.class.requests),
            };
            let want = want.get(&r.name);
            let (capacity, used) = match super::is_scalar(&r.name) {
                true if want == 0 => continue,
                true => DeviceResources::capacity_and_usage(state, &r.name, node),
                false => (node.node.allocatable.get(&r.name), used.get(&r.name)),
            };
            if capacity == 0 {
                continue;
            }
            let used = used.saturating_add(want);
            let score = match &self.args.strategy {
                Strategy::LeastAllocated => percent((capacity - used).max(0), capacity),
                Strategy::MostAllocated => percent(used.min(capacity), capacity),
                Strategy::RequestedToCapacityRatio(shape) => {
                    match on_line(shape, percent(used.min(capacity), capacity)) {
                        0 => continue,
                        score => score,
                    }
                }
            };
            sum += score * r.weight;
            weights += r.weight;
        }
        match (&self.args.strategy, weights) {
            (_, 0) => 0,
            (Strategy::RequestedToCapacityRatio(_), _) => (sum as f64 / weights as f64).round() as i64,
            _ => sum / weights,
        }
    }
}
