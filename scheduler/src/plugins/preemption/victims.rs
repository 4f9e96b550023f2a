//! The pods that must leave one node, and the node on which that costs least.
use super::NAME;
use super::budgets::Budgets;
use crate::framework::{Candidate, FailedAttempt, NodeInfo, PodInfo, Rejection};
use smallvec::SmallVec;
use std::cmp::Reverse;

/// Higher priority comes first, then the pod that has run longer.
fn importance(pod: &PodInfo) -> (Reverse<i32>, i64) {
    (Reverse(pod.priority()), pod.started_s)
}

/// Removes all pods of lower priority, then puts back as many as possible: first those that a budget protects.
pub fn select(attempt: &FailedAttempt, node: &NodeInfo, budgets: &mut Budgets) -> Result<Candidate, Rejection> {
    let FailedAttempt { pod, filters, .. } = *attempt;
    let (mut state, mut trial) = (attempt.state.clone(), node.clone());
    let lower = node.pods.iter().filter(|other| other.priority() < pod.priority());
    let mut lower: SmallVec<[_; 16]> = lower.map(|other| (other, false)).collect();
    for (other, _) in lower.iter().rev() {
        filters.remove_pod(&mut state, pod, other, &mut trial);
    }
    filters.run(&state, pod, &trial)?;
    // Among equals, the victims of an earlier preemption are chosen again, so that no more pods leave than needed.
    lower.sort_by_key(|(other, _)| (importance(other), attempt.cluster.victims.contains(&other.id)));
    budgets.reset();
    for (other, protected) in &mut lower {
        *protected = budgets.charge(other);
    }
    lower.sort_by_key(|(_, protected)| !protected);
    let (mut victims, mut violations) = (Vec::new(), 0);
    for (other, protected) in lower {
        filters.add_pod(&mut state, pod, other, &mut trial);
        if filters.run(&state, pod, &trial).is_err() {
            filters.remove_pod(&mut state, pod, other, &mut trial);
            victims.push(other.clone());
            violations += usize::from(protected);
        }
    }
    if victims.is_empty() {
        return Err(Rejection::unresolvable(NAME, super::NO_VICTIMS));
    }
    victims.sort_by_key(|victim| importance(victim));
    Ok(Candidate {
        node: node.node.name.clone(),
        victims,
        violations,
    })
}

/// The candidate of the lowest cost is chosen.
pub fn cost(candidate: &Candidate) -> impl Ord + use<> {
    let victims = &candidate.victims;
    let (priority, started) = victims
        .iter()
        .map(|v| importance(v))
        .min()
        .map(|(p, s)| (p.0, s))
        .unzip();
    // The offset keeps many victims of negative priority from costing less than few.
    let priorities: i64 = victims.iter().map(|v| i64::from(v.priority()) + (1 << 31)).sum();
    (
        candidate.violations,
        priority,
        priorities,
        victims.len(),
        Reverse(started),
    )
}
