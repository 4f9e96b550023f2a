//! A decision in full: the verdict and the scores of every node.
use super::Simulator;
use crate::Error;
use crate::decide::Failure;
use crate::framework::{Code, CycleState, Feasible, Nomination, PodInfo, Profile};
use futures::executor::block_on;
use serde::Serialize;
use std::collections::BTreeMap;

/// What the scheduler would do with a pod, and why.
#[derive(Debug, Default, PartialEq, Serialize)]
pub struct Explanation {
    /// Why the pod gets no node, in the words of its condition.
    pub message: Option<String>,
    /// Why the pod is not tried at all. The other fields say what would happen otherwise.
    pub gated: Option<String>,
    /// The feasible nodes of the highest total.
    pub best: Vec<String>,
    /// How the pod would make room for itself.
    pub preemption: Option<Preemption>,
    /// All nodes, ordered by name.
    pub nodes: Vec<NodeReport>,
}

/// The evaluation of one node.
#[derive(Debug, Default, PartialEq, Serialize)]
pub struct NodeReport {
    pub name: String,
    /// `None` if the pod fits.
    pub rejection: Option<NodeRejection>,
    /// Weighted scores by plugin. A plugin that skips the pod is absent.
    pub scores: BTreeMap<&'static str, i64>,
    pub total: i64,
}

/// The first plugin that rejects a node.
#[derive(Debug, PartialEq, Serialize)]
pub struct NodeRejection {
    pub code: Code,
    pub plugin: &'static str,
    pub reasons: Vec<String>,
}

/// The node that preemption would choose.
#[derive(Debug, PartialEq, Serialize)]
pub struct Preemption {
    pub node: String,
    /// As `namespace/name`, the most important first.
    pub victims: Vec<String>,
    /// Victims whose eviction violates a PodDisruptionBudget.
    pub violations: usize,
}

impl Simulator {
    /// Evaluates a pod without `spec.nodeName` on every node. If the cluster has the same pod, that one does not count.
    pub fn explain(&mut self, pod_json: &str) -> Result<Explanation, Error> {
        let pod = self.decode(pod_json)?;
        let profile = self.profile(&pod)?;
        let placed = self
            .cluster
            .pod(pod.id)
            .map(|(info, pod)| (info.node.name.clone(), pod.clone()));
        self.cluster.remove_pod(pod.id);
        let nominated = self.cluster.withdraw(pod.id);

        let nodes = self.evaluate(&profile, &pod);
        let feasible = nodes.iter().filter(|node| node.rejection.is_none());
        let top = feasible.clone().map(|node| node.total).max();
        let mut explanation = Explanation {
            gated: profile.pre_enqueue(&pod).err().map(|gate| gate.message()),
            best: feasible
                .filter(|node| Some(node.total) == top)
                .map(|node| node.name.clone())
                .collect(),
            nodes,
            ..Explanation::default()
        };
        if let Err(failure) = block_on(self.decider.decide(&profile, &self.cluster, &pod, pod.nominated_node())) {
            explanation.message = Some(failure.message());
            if let Failure::NoFit(_, Nomination::Preempt(chosen)) = failure {
                let victims = chosen.victims.iter().map(|victim| victim.key()).collect();
                explanation.preemption = Some(Preemption {
                    node: chosen.node.to_string(),
                    victims,
                    violations: chosen.violations,
                });
            }
        }

        if let Some((node, pod)) = placed {
            self.cluster.put_pod(pod, &node);
        }
        if let Some(node) = nominated {
            self.cluster.nominate(pod, &node);
        }
        Ok(explanation)
    }

    fn evaluate(&self, profile: &Profile, pod: &PodInfo) -> Vec<NodeReport> {
        let mut state = CycleState::default();
        let filters = profile.pre_filter(&mut state, pod, &self.cluster);
        let (mut reports, mut feasible) = (Vec::new(), Vec::new());
        for node in self.cluster.nodes() {
            let verdict = filters
                .as_ref()
                .map_err(Clone::clone)
                .and_then(|f| f.verdict(&state, pod, node));
            feasible.extend(verdict.is_ok().then_some(Feasible { node, count: 1 }));
            let rejection = verdict.err().map(|r| NodeRejection {
                code: r.code,
                plugin: r.plugin,
                reasons: r.reasons.into_iter().map(String::from).collect(),
            });
            reports.push(NodeReport {
                name: node.name().into(),
                rejection,
                ..NodeReport::default()
            });
        }
        profile.score(&mut state, pod, &self.cluster, &feasible, &mut |plugin, scores| {
            for (report, score) in reports.iter_mut().filter(|r| r.rejection.is_none()).zip(scores) {
                report.scores.insert(plugin, *score);
                report.total += score;
            }
        });
        reports.sort_by(|a, b| a.name.cmp(&b.name));
        reports
    }
}
