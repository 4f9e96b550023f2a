//! DefaultPreemption: finds a node on which the pod fits once pods of lower priority are gone.
//!
//! The plugin only chooses. The scheduler nominates the pod and evicts the victims in the background.
mod budgets;
mod victims;

use crate::config::args::{Args, Preemption};
use crate::framework::{
    Candidate, Code, Diagnosis, FailedAttempt, Handle, NodeInfo, Nomination, Plugin, PostFiltered, Rejection, Store,
};
use async_trait::async_trait;
use budgets::{Budget, Budgets};
use std::sync::Arc;

pub const NAME: &str = "DefaultPreemption";
const NOT_HELPFUL: &str = "Preemption is not helpful for scheduling";
const NO_VICTIMS: &str = "No preemption victims found for incoming pod";

struct DefaultPreemption {
    args: Preemption,
    budgets: Store<Budget>,
}

pub fn build(args: &Args, handle: &Handle) -> Arc<dyn Plugin> {
    Arc::new(DefaultPreemption {
        args: args.preemption.clone(),
        budgets: handle.store(),
    })
}

/// Whether removing pods from the node might help.
fn is_resolvable(attempt: &FailedAttempt, node: &NodeInfo) -> bool {
    let by_plugins = || {
        attempt
            .filters
            .verdict(attempt.state, attempt.pod, node)
            .err()
            .map(|r| r.code)
    };
    attempt
        .diagnosis
        .by_extenders
        .get(&node.slot)
        .copied()
        .or_else(by_plugins)
        == Some(Code::Unschedulable)
}

/// Whether the victims of an earlier preemption are still leaving the pod's nominated node.
fn awaits_victims(attempt: &FailedAttempt) -> bool {
    let FailedAttempt {
        pod,
        cluster,
        nominated,
        ..
    } = *attempt;
    nominated.and_then(|name| cluster.node(name)).is_some_and(|node| {
        let mut lower = node.pods.iter().filter(|other| other.priority() < pod.priority());
        lower.any(|p| (p.terminating && p.preempted) || cluster.victims.contains(&p.id)) && is_resolvable(attempt, node)
    })
}

impl DefaultPreemption {
    /// The candidates, or the message that says why there are none.
    fn candidates(&self, attempt: &FailedAttempt) -> Result<Vec<Candidate>, String> {
        let FailedAttempt {
            pod,
            cluster,
            diagnosis,
            filters,
            ..
        } = *attempt;
        let share = diagnosis.resolvable * self.args.min_candidate_nodes_percentage as usize / 100;
        let wanted = share.max(self.args.min_candidate_nodes_absolute as usize);
        let nodes: Box<dyn Iterator<Item = &NodeInfo>> = match &filters.only {
            _ if diagnosis.resolvable == 0 || !cluster.summary.has_pod_below(pod.priority()) => {
                Box::new(std::iter::empty())
            }
            Some(names) => Box::new(names.iter().filter_map(|name| cluster.node(name))),
            None => Box::new(cluster.nodes_scattered()),
        };
        let mut budgets = Budgets::new(&self.budgets);
        let mut why = Diagnosis {
            nodes_total: cluster.len(),
            ..Diagnosis::default()
        };
        let (mut candidates, mut untried, mut within_budgets) = (Vec::new(), diagnosis.resolvable, false);
        for node in nodes {
            if node.pods.iter().all(|other| other.priority() >= pod.priority()) || !is_resolvable(attempt, node) {
                continue;
            }
            untried = untried.saturating_sub(1);
            match victims::select(attempt, node, &mut budgets) {
                Ok(candidate) => {
                    within_budgets |= candidate.violations == 0;
                    candidates.push(candidate);
                }
                Err(rejection) => why.count(&rejection, 1),
            }
            if within_budgets && candidates.len() >= wanted {
                break;
            }
        }
        if !candidates.is_empty() {
            return Ok(candidates);
        }
        why.count(&Rejection::unresolvable(NAME, NO_VICTIMS), untried);
        why.count(
            &Rejection::unresolvable(NAME, NOT_HELPFUL),
            cluster.len() - diagnosis.resolvable,
        );
        Err(why.message())
    }
}

#[async_trait]
impl Plugin for DefaultPreemption {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn post_filter(&self, attempt: &FailedAttempt<'_>) -> Result<PostFiltered, Rejection> {
        let fail = |why: &str, nomination| {
            Ok(PostFiltered {
                message: format!("preemption: {why}"),
                nomination,
            })
        };
        if !attempt.pod.class.may_preempt {
            return fail("not eligible due to preemptionPolicy=Never.", Nomination::Keep);
        }
        if awaits_victims(attempt) {
            return fail(
                "not eligible due to a terminating pod on the nominated node.",
                Nomination::Keep,
            );
        }
        let mut candidates = match self.candidates(attempt) {
            Ok(candidates) => candidates,
            Err(why) => return fail(&why, Nomination::Clear),
        };
        for extender in attempt.profile.extenders_for(attempt.pod) {
            match extender.preempt(attempt.pod, &candidates, attempt.cluster).await {
                Ok(accepted) => candidates = accepted,
                Err(error) if extender.is_ignorable() => {
                    tracing::warn!(extender = extender.name(), error, "an ignorable extender is skipped");
                }
                Err(error) => return Err(Rejection::new(Code::Error, NAME, format!("preemption: {error}"))),
            }
            candidates.retain(|candidate| !candidate.victims.is_empty());
            if candidates.is_empty() {
                break;
            }
        }
        match candidates.into_iter().min_by_key(victims::cost) {
            Some(best) => Ok(PostFiltered {
                message: String::new(),
                nomination: Nomination::Preempt(best),
            }),
            None => fail("no candidate node for preemption", Nomination::Keep),
        }
    }
}
