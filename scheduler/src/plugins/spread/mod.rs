//! PodTopologySpread: keeps the numbers of matching pods even across nodes, zones or other domains.
mod constraints;
mod defaults;

use super::memo::Memo;
use crate::cache::Counts;
use crate::config::args::{Args, Spread};
use crate::framework::{
    Candidates, Cluster, ClusterEvent, CycleState, Digest, Feasible, HOSTNAME, Handle, Locality, NODE_SCORE_MAX,
    NodeInfo, Plugin, PodInfo, Rejection, Verdict,
};
use ahash::AHashSet;
use constraints::{Constraint, Constraints};
use defaults::Workloads;
use std::hash::Hash;
use std::sync::Arc;

pub const NAME: &str = "PodTopologySpread";
const SKEWED: &str = "node(s) didn't match pod topology spread constraints";
const NO_LABEL: &str = "node(s) didn't match pod topology spread constraints (missing required label)";
/// The raw score of a node that lacks a topology key.
const IGNORED: i64 = -1;

struct PodTopologySpread {
    defaults: Spread,
    workloads: Workloads,
    compiled: Memo<Constraints>,
}

pub fn build(args: &Args, handle: &Handle) -> Arc<dyn Plugin> {
    Arc::new(PodTopologySpread {
        defaults: args.spread.clone(),
        workloads: Workloads::new(handle),
        compiled: Memo::default(),
    })
}

#[derive(Clone)]
struct State {
    constraints: Arc<Constraints>,
    hard: Vec<Counts>,
    soft: Vec<Counts>,
    /// Per soft constraint. A pod weighs more where there are more domains.
    weights: Vec<f64>,
}

impl State {
    fn ignores(&self, node: &NodeInfo) -> bool {
        self.constraints.needs_all_keys && self.soft.iter().any(|c| node.node.labels.get(&c.rule().key).is_none())
    }
}

impl PodTopologySpread {
    fn constraints(&self, pod: &PodInfo) -> Arc<Constraints> {
        self.compiled.get(pod, self.workloads.generation(), || {
            if !pod.class.spread.is_empty() {
                return Constraints::new(pod, &pod.class.spread, None, true);
            }
            match self.workloads.selector(pod) {
                selector if selector.is_empty() => Constraints::default(),
                selector => Constraints::new(pod, &self.defaults.constraints, Some(selector), !self.defaults.system),
            }
        })
    }

    /// Writes the state at the first call of a decision, so that all points see the same constraints.
    fn prepare<'s>(&self, state: &'s mut CycleState, pod: &PodInfo, cluster: &Cluster) -> Option<&'s mut State> {
        if state.read::<State>().is_none() {
            let constraints = self.constraints(pod);
            let count = |list: &[Constraint]| list.iter().map(|c| cluster.count(&c.rule)).collect();
            state.write_transient(State {
                hard: count(&constraints.hard),
                soft: count(&constraints.soft),
                weights: Vec::new(),
                constraints,
            });
        }
        state.modify()
    }
}

fn assume(state: &mut CycleState, pod: &PodInfo, other: &PodInfo, node: &NodeInfo, delta: i64) {
    let Some(state) = state.modify::<State>() else { return };
    for (constraint, counts) in state.constraints.hard.iter().zip(&mut state.hard) {
        if constraint.selects(pod, other) {
            counts.assume(node, delta);
        }
    }
}

impl Plugin for PodTopologySpread {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        let selects = |other: &PodInfo| {
            other.namespace() == pod.namespace() && self.constraints(pod).hard.iter().any(|c| c.selects(pod, other))
        };
        match event {
            ClusterEvent::NodeAdded(_) | ClusterEvent::NodeRemoved(_) => true,
            ClusterEvent::NodeUpdated { old, new } => old.labels != new.labels || old.taints != new.taints,
            ClusterEvent::AssignedPodAdded(other) | ClusterEvent::AssignedPodRemoved(other) => selects(other),
            ClusterEvent::AssignedPodUpdated { old, new } => selects(old) || selects(new),
            ClusterEvent::Object { kind, .. } => *kind == "Service" && pod.class.spread.is_empty(),
        }
    }

    fn pre_filter(&self, state: &mut CycleState, pod: &PodInfo, cluster: &Cluster) -> Result<Candidates, Rejection> {
        let filters = self.prepare(state, pod, cluster).is_some_and(|s| !s.hard.is_empty());
        Ok(if filters { Candidates::All } else { Candidates::Skip })
    }

    fn add_pod(&self, state: &mut CycleState, pod: &PodInfo, other: &PodInfo, node: &NodeInfo) {
        assume(state, pod, other, node, 1);
    }

    fn remove_pod(&self, state: &mut CycleState, pod: &PodInfo, other: &PodInfo, node: &NodeInfo) {
        assume(state, pod, other, node, -1);
    }

    fn filter(&self, state: &CycleState, _: &PodInfo, node: &NodeInfo) -> Verdict {
        let state = state.require::<State>(NAME)?;
        for (constraint, counts) in state.constraints.hard.iter().zip(&state.hard) {
            let here = counts
                .in_domain_of(node)
                .ok_or_else(|| Rejection::unresolvable(NAME, NO_LABEL))?;
            let skew = here + i64::from(constraint.matches_self) - counts.minimum(here, constraint.min_domains);
            if skew > constraint.max_skew {
                return Err(Rejection::unschedulable(NAME, SKEWED));
            }
        }
        Ok(())
    }

    fn pre_score(&self, state: &mut CycleState, pod: &PodInfo, cluster: &Cluster, nodes: &[Feasible]) -> bool {
        let Some(state) = self.prepare(state, pod, cluster) else {
            return false;
        };
        let weight = |counts: &Counts| {
            let nodes = nodes.iter().filter(|n| !state.ignores(n.node));
            let domains = match counts.rule().key.as_str() {
                HOSTNAME => nodes.map(|n| n.count).sum(),
                key => nodes
                    .map(|n| n.node.node.labels.get(key).unwrap_or_default())
                    .collect::<AHashSet<_>>()
                    .len(),
            };
            ((domains + 2) as f64).ln()
        };
        state.weights = state.soft.iter().map(weight).collect();
        !state.soft.is_empty()
    }

    fn score(&self, state: &CycleState, _: &PodInfo, node: &NodeInfo) -> i64 {
        let Some(state) = state.read::<State>().filter(|s| !s.ignores(node)) else {
            return IGNORED;
        };
        let mut score = 0.0;
        for ((constraint, counts), weight) in state.constraints.soft.iter().zip(&state.soft).zip(&state.weights) {
            let pods = match counts.rule().key.as_str() {
                HOSTNAME => counts.on(node),
                _ => counts.in_domain_of(node),
            };
            score += pods.map_or(0.0, |pods| pods as f64 * weight + (constraint.max_skew - 1) as f64);
        }
        score.round() as i64
    }

    fn normalize(&self, _: &CycleState, scores: &mut [i64]) {
        let counted = scores.iter().copied().filter(|score| *score != IGNORED);
        let (min, max) = (counted.clone().min().unwrap_or(0), counted.max().unwrap_or(0));
        for score in scores {
            *score = match *score {
                IGNORED => 0,
                _ if max == 0 => NODE_SCORE_MAX,
                raw => NODE_SCORE_MAX * (max + min - raw) / max,
            };
        }
    }

    fn locality(&self) -> Locality {
        Locality::Signature
    }

    fn pre_signature(&self, state: &mut CycleState, pod: &PodInfo, cluster: &Cluster, digest: &mut Digest) {
        if let Some(state) = self.prepare(state, pod, cluster) {
            state
                .hard
                .iter()
                .chain(&state.soft)
                .for_each(|counts| counts.identify(digest));
        }
    }

    fn signature(&self, state: &CycleState, _: &PodInfo, node: &NodeInfo, digest: &mut Digest) {
        let Some(state) = state.read::<State>() else { return };
        state.hard.iter().for_each(|counts| counts.sign(node, digest));
        for counts in &state.soft {
            match counts.rule().key.as_str() {
                HOSTNAME => counts.on(node).hash(digest),
                _ => counts.sign(node, digest),
            }
        }
    }
}
