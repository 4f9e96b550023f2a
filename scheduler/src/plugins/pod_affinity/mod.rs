//! InterPodAffinity: places a pod near or away from other pods, by its own terms and by theirs.
mod rules;

use super::memo::Memo;
use crate::cache::{Counts, Rule};
use crate::config::args::{Args, PodAffinity};
use crate::framework::TermKind::{Affinity, AntiAffinity};
use crate::framework::{
    Candidates, Cluster, ClusterEvent, CycleState, Digest, Feasible, Handle, Locality, NODE_SCORE_MAX, NodeInfo,
    Plugin, PodInfo, Rejection, Verdict,
};
use rules::{Matcher, Namespace, Rules};
use std::sync::Arc;

pub const NAME: &str = "InterPodAffinity";

struct InterPodAffinity {
    args: PodAffinity,
    matcher: Matcher,
    compiled: Memo<Rules>,
}

pub fn build(args: &Args, handle: &Handle) -> Arc<dyn Plugin> {
    Arc::new(InterPodAffinity {
        args: args.pod_affinity.clone(),
        matcher: Matcher(handle.store()),
        compiled: Memo::default(),
    })
}

/// The counts under each of the [`Rules`].
#[derive(Clone)]
struct State {
    affinity: Vec<Counts>,
    anti_affinity: Vec<Counts>,
    repelling: Vec<Counts>,
    preferences: Vec<Counts>,
    /// Repelling terms that a dry run has added. A nominee's terms may be in no rule.
    repelling_assumed: i64,
}

fn sum(counts: &[Counts], node: &NodeInfo) -> i64 {
    counts.iter().filter_map(|c| c.in_domain_of(node)).sum()
}

impl State {
    fn all(&self) -> impl Iterator<Item = &Counts> {
        [&self.affinity, &self.anti_affinity, &self.repelling, &self.preferences]
            .into_iter()
            .flatten()
    }

    fn satisfies_affinity(&self, pod: &PodInfo, node: &NodeInfo) -> bool {
        // The first pod of a group that has affinity to itself may go to any domain.
        let is_first = || {
            self.affinity
                .iter()
                .all(|c| c.total() == 0 && (c.rule().weight)(pod) > 0)
        };
        self.affinity
            .iter()
            .all(|c| c.in_domain_of(node).is_some_and(|pods| pods > 0 || is_first()))
    }
}

impl InterPodAffinity {
    /// Writes the state at the first call of a decision. There is none if no pod has terms.
    fn prepare<'s>(&self, state: &'s mut CycleState, pod: &PodInfo, cluster: &Cluster) -> Option<&'s State> {
        if pod.class.terms.len() + cluster.summary.terms().len() > 0 && state.read::<State>().is_none() {
            let generation = cluster.summary.terms_generation + self.matcher.0.generation();
            let rules = self
                .compiled
                .get(pod, generation, || Rules::new(pod, cluster, &self.matcher, &self.args));
            let count = |rules: &[Arc<Rule>]| rules.iter().map(|rule| cluster.count(rule)).collect();
            state.write_transient(State {
                affinity: count(&rules.affinity),
                anti_affinity: count(&rules.anti_affinity),
                repelling: count(&rules.repelling),
                preferences: count(&rules.preferences),
                repelling_assumed: 0,
            });
        }
        state.read()
    }

    fn assume(&self, state: &mut CycleState, pod: &PodInfo, other: &PodInfo, node: &NodeInfo, sign: i64) {
        let Some(state) = state.modify::<State>() else { return };
        for counts in state.affinity.iter_mut().chain(&mut state.anti_affinity) {
            counts.assume(node, sign * (counts.rule().weight)(other));
        }
        let repelling = self.matcher.selecting(AntiAffinity, other, pod);
        state.repelling_assumed +=
            sign * repelling.filter_map(|t| node.node.labels.get(&t.topology_key)).count() as i64;
    }
}

impl Plugin for InterPodAffinity {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        let selects = |kind, a: &PodInfo, b: &PodInfo| self.matcher.selecting(kind, a, b).next().is_some();
        // When the last pod that attracts it goes, the pod may be the first of its group.
        let hindered = |other| {
            selects(AntiAffinity, pod, other) || selects(AntiAffinity, other, pod) || selects(Affinity, pod, other)
        };
        match event {
            ClusterEvent::NodeAdded(_) | ClusterEvent::NodeRemoved(_) => true,
            ClusterEvent::NodeUpdated { old, new } => old.labels != new.labels,
            ClusterEvent::AssignedPodAdded(other) => selects(Affinity, pod, other),
            ClusterEvent::AssignedPodRemoved(other) => hindered(other),
            ClusterEvent::AssignedPodUpdated { old, new } => {
                old.labels.id != new.labels.id && (hindered(old) || selects(Affinity, pod, new))
            }
            ClusterEvent::Object { .. } => event.object::<Namespace>().is_some(),
        }
    }

    fn pre_filter(&self, state: &mut CycleState, pod: &PodInfo, cluster: &Cluster) -> Result<Candidates, Rejection> {
        let filters = self.prepare(state, pod, cluster).is_some_and(|s| {
            !s.affinity.is_empty() || !s.anti_affinity.is_empty() || s.repelling.iter().any(|c| c.total() > 0)
        });
        Ok(if filters { Candidates::All } else { Candidates::Skip })
    }

    fn add_pod(&self, state: &mut CycleState, pod: &PodInfo, other: &PodInfo, node: &NodeInfo) {
        self.assume(state, pod, other, node, 1);
    }

    fn remove_pod(&self, state: &mut CycleState, pod: &PodInfo, other: &PodInfo, node: &NodeInfo) {
        self.assume(state, pod, other, node, -1);
    }

    fn filter(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        let state = state.require::<State>(NAME)?;
        if !state.satisfies_affinity(pod, node) {
            Err(Rejection::unresolvable(NAME, "node(s) didn't match pod affinity rules"))
        } else if sum(&state.anti_affinity, node) > 0 {
            Err(Rejection::unschedulable(
                NAME,
                "node(s) didn't match pod anti-affinity rules",
            ))
        } else if sum(&state.repelling, node) + state.repelling_assumed > 0 {
            Err(Rejection::unschedulable(
                NAME,
                "node(s) didn't satisfy existing pods anti-affinity rules",
            ))
        } else {
            Ok(())
        }
    }

    fn pre_score(&self, state: &mut CycleState, pod: &PodInfo, cluster: &Cluster, _: &[Feasible]) -> bool {
        self.prepare(state, pod, cluster)
            .is_some_and(|s| !s.preferences.is_empty())
    }

    fn score(&self, state: &CycleState, _: &PodInfo, node: &NodeInfo) -> i64 {
        state.read::<State>().map_or(0, |s| sum(&s.preferences, node))
    }

    fn normalize(&self, _: &CycleState, scores: &mut [i64]) {
        let min = scores.iter().copied().min().unwrap_or(0);
        let range = (scores.iter().copied().max().unwrap_or(0) - min).max(1);
        for score in scores {
            // Upstream computes this in floating point, which sometimes gives one less than integers would.
            *score = (NODE_SCORE_MAX as f64 * ((*score - min) as f64 / range as f64)) as i64;
        }
    }

    fn locality(&self) -> Locality {
        Locality::Signature
    }

    fn pre_signature(&self, state: &mut CycleState, pod: &PodInfo, cluster: &Cluster, digest: &mut Digest) {
        if let Some(state) = self.prepare(state, pod, cluster) {
            state.all().for_each(|counts| counts.identify(digest));
        }
    }

    fn signature(&self, state: &CycleState, _: &PodInfo, node: &NodeInfo, digest: &mut Digest) {
        if let Some(state) = state.read::<State>() {
            state.all().for_each(|counts| counts.sign(node, digest));
        }
    }
}
