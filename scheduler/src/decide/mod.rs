//! One decision: a node for a pod, or the reason why there is none.
//!
//! There are two ways to it. [`plain`] follows upstream node by node. [`index`] gives the same answer for most pods in
//! time that does not depend on the number of nodes, and a sample of its answers is checked against the plain way.
mod cells;
mod index;
mod plain;
#[cfg(test)]
mod tests;

use crate::framework::{
    Cluster, CycleState, Diagnosis, FailedAttempt, Filters, NodeInfo, Nomination, PodInfo, Profile, Rejection,
};
use index::{Answer, Index};
use keelson_metrics::{Counter, Registry};
use std::sync::Arc;

/// One of this many answers of the index is checked.
const CHECK_PERIOD: usize = 1000;
/// A check evaluates at most this many nodes. In a larger cluster they are a sample.
const CHECK_NODES_MAX: usize = 500;

/// Why a decision ended without a node.
#[derive(Debug)]
pub enum Failure {
    NoNodes,
    NoFit(Box<Diagnosis>, Nomination),
    Error(String),
}

impl From<Rejection> for Failure {
    fn from(error: Rejection) -> Self {
        Failure::Error(error.message())
    }
}

impl Failure {
    pub fn message(&self) -> String {
        match self {
            Failure::NoNodes => "no nodes available to schedule pods".to_owned(),
            Failure::NoFit(diagnosis, _) => diagnosis.message(),
            Failure::Error(message) => message.clone(),
        }
    }
}

/// What a search reads.
struct Search<'a, 'c> {
    profile: &'a Profile,
    filters: &'a Filters<'a>,
    pod: &'a PodInfo,
    cluster: &'c Cluster,
}

/// A node of the highest score, or why none is feasible.
type Found<'c> = Result<&'c NodeInfo, Box<Diagnosis>>;

pub struct Decider {
    index: Index,
    /// Answers of the index until the next check.
    unchecked: usize,
    by_index: Arc<Counter>,
    by_plain: Arc<Counter>,
    equal: Arc<Counter>,
    different: Arc<Counter>,
}

impl Decider {
    pub fn new(metrics: &Registry) -> Self {
        let searches = metrics.counters("scheduler_node_searches_total", "Searches for a node.", &["method"]);
        let help = "Answers of the index that were compared with an evaluation node by node.";
        let checks = metrics.counters("scheduler_index_checks_total", help, &["result"]);
        Decider {
            index: Index::default(),
            unchecked: 0,
            by_index: searches.with(&["index"]),
            by_plain: searches.with(&["plain"]),
            equal: checks.with(&["equal"]),
            different: checks.with(&["different"]),
        }
    }

    /// Chooses a node. The caller has withdrawn the pod's own nomination from the cluster, and passes it as `nominated`.
    pub async fn decide<'c>(
        &mut self,
        profile: &Profile,
        cluster: &'c Cluster,
        pod: &PodInfo,
        nominated: Option<&str>,
    ) -> Result<(&'c NodeInfo, CycleState), Failure> {
        if cluster.is_empty() {
            return Err(Failure::NoNodes);
        }
        let mut state = CycleState::default();
        let filters = &profile.pre_filter(&mut state, pod, cluster)?;
        let search = Search {
            profile,
            filters,
            pod,
            cluster,
        };
        match self.find(&search, &mut state, nominated).await? {
            Ok(node) => {
                state.drop_transient();
                Ok((node, state))
            }
            Err(mut diagnosis) => {
                let attempt = FailedAttempt {
                    pod,
                    state: &state,
                    cluster,
                    diagnosis: &diagnosis,
                    profile,
                    filters,
                    nominated,
                };
                let result = profile.post_filter(&attempt).await;
                diagnosis.post_filter = result.message;
                Err(Failure::NoFit(diagnosis, result.nomination))
            }
        }
    }

    async fn find<'c>(
        &mut self,
        search: &Search<'_, 'c>,
        state: &mut CycleState,
        nominated: Option<&str>,
    ) -> Result<Found<'c>, Failure> {
        if let Some(rejection) = &search.filters.rejection {
            let mut diagnosis = search.diagnosis();
            diagnosis.count(rejection, search.cluster.len());
            diagnosis.pre_filter = Some(rejection.clone());
            return Ok(Err(diagnosis));
        }
        if let Some(node) = nominated.and_then(|name| search.cluster.node(name))
            && search.accepts(state, node).await
        {
            return Ok(Ok(node));
        }
        if let Some(answer) = self.index.find(search, state)
            && self.passes_check(search, state, &answer)
        {
            self.by_index.inc();
            return Ok(answer.found);
        }
        self.by_plain.inc();
        search.find(state).await
    }

    fn passes_check(&mut self, search: &Search, state: &mut CycleState, answer: &Answer) -> bool {
        if self.unchecked > 0 {
            self.unchecked -= 1;
            return true;
        }
        let is_right = match search.cluster.len() {
            ..=CHECK_NODES_MAX => search.confirms(state, &answer.found),
            _ => search.sample_confirms(state, answer, CHECK_NODES_MAX),
        };
        if is_right {
            self.equal.inc();
            self.unchecked = CHECK_PERIOD - 1;
            return true;
        }
        self.different.inc();
        tracing::error!(
            pod = search.pod.key(),
            "the index gave a wrong answer; it is discarded and rebuilt"
        );
        self.index = Index::default();
        false
    }
}

/// The position of a highest total. A tie is broken at random, so that equal nodes share the load.
fn highest(totals: &[i64]) -> Option<usize> {
    let top = totals.iter().max()?;
    let mut tied = totals.iter().enumerate().filter(|(_, total)| *total == top);
    let pick = rand::random_range(0..tied.clone().count());
    tied.nth(pick).map(|(position, _)| position)
}
