//! The plain evaluator: upstream's search, node by node, with extenders.
use super::{Answer, Failure, Found, Search, highest};
use crate::framework::{Code, CycleState, Diagnosis, Feasible, NodeInfo, Point, Rejection};

/// From this many nodes on, a search stops once it has found enough that fit.
const FEASIBLE_NODES_MIN: usize = 100;
/// Least share of nodes to find, in percent.
const FEASIBLE_PERCENT_MIN: usize = 5;

/// How many feasible nodes are enough; a `percentage` of 0 adapts to the total.
pub(super) fn nodes_enough(total: usize, percentage: usize) -> usize {
    let percent = match percentage {
        0 => 50usize.saturating_sub(total / 125).max(FEASIBLE_PERCENT_MIN),
        given => given,
    };
    (total * percent / 100).max(FEASIBLE_NODES_MIN)
}

impl<'c> Search<'_, 'c> {
    pub(super) fn diagnosis(&self) -> Box<Diagnosis> {
        Box::new(Diagnosis {
            nodes_total: self.cluster.len(),
            plugins: self.filters.narrowed_by.clone(),
            ..Diagnosis::default()
        })
    }

    pub(super) async fn find(&self, state: &mut CycleState) -> Result<Found<'c>, Failure> {
        let mut diagnosis = self.diagnosis();
        let enough = nodes_enough(self.cluster.len(), self.profile.percentage_of_nodes);
        let mut nodes = self.filter(state, enough, &mut diagnosis)?;
        self.filter_by_extenders(&mut nodes, &mut diagnosis).await?;
        if nodes.len() <= 1 {
            return Ok(nodes.pop().ok_or(diagnosis));
        }
        let mut totals = self.score(state, &nodes);
        let mut calls = Vec::new();
        for extender in self.profile.extenders_for(self.pod) {
            calls.push(extender.prioritize(self.pod, &nodes));
        }
        for answer in futures::future::join_all(calls).await {
            match answer {
                Ok(scores) => totals
                    .iter_mut()
                    .zip(scores)
                    .for_each(|(t, s)| *t = t.saturating_add(s)),
                Err(error) => tracing::warn!(error, "an extender's scores are left out"),
            }
        }
        Ok(highest(&totals).map(|best| nodes[best]).ok_or(diagnosis))
    }

    /// Whether filters and extenders accept one node. An error shows in the full search that follows.
    pub(super) async fn accepts(&self, state: &CycleState, node: &'c NodeInfo) -> bool {
        let mut nodes = vec![node];
        self.filters.verdict(state, self.pod, node).is_ok()
            && self
                .filter_by_extenders(&mut nodes, &mut Diagnosis::default())
                .await
                .is_ok()
            && !nodes.is_empty()
    }

    /// Whether an evaluation of every node could give this answer.
    pub(super) fn confirms(&self, state: &mut CycleState, found: &Found) -> bool {
        let mut diagnosis = self.diagnosis();
        match (self.filter(state, usize::MAX, &mut diagnosis), found) {
            (Ok(nodes), Ok(chosen)) => {
                let totals = self.score(state, &nodes);
                let position = nodes.iter().position(|node| node.slot == chosen.slot);
                position.is_some_and(|at| totals.get(at) == totals.iter().max())
            }
            (Ok(nodes), Err(given)) => nodes.is_empty() && diagnosis == *given,
            (Err(_), _) => false,
        }
    }

    /// Whether no node of a sample contradicts the answer. The index's feasible nodes are scored along, because scores
    /// are normalized over all that fit.
    pub(super) fn sample_confirms(&self, state: &mut CycleState, answer: &Answer, len: usize) -> bool {
        let fits = |node: &&NodeInfo| self.filters.run(state, self.pod, node).is_ok();
        let mut sample = self.cluster.nodes_sampled(len).filter(fits);
        let Ok(chosen) = answer.found else {
            return sample.next().is_none();
        };
        if !fits(&chosen) {
            return false;
        }
        let added = [chosen]
            .into_iter()
            .chain(sample)
            .map(|node| Feasible { node, count: 0 });
        let nodes: Vec<_> = added.chain(answer.feasible.iter().copied()).collect();
        let totals = self
            .profile
            .score(state, self.pod, self.cluster, &nodes, &mut |_, _| {});
        totals.first() == totals.iter().max()
    }

    fn filter(
        &self,
        state: &CycleState,
        enough: usize,
        diagnosis: &mut Diagnosis,
    ) -> Result<Vec<&'c NodeInfo>, Rejection> {
        let cluster = self.cluster;
        let nodes: Box<dyn Iterator<Item = &'c NodeInfo>> = match &self.filters.only {
            None if enough >= cluster.len() => Box::new(cluster.nodes()),
            None => Box::new(cluster.nodes_scattered()),
            Some(names) => {
                let named: Vec<_> = names.iter().filter_map(|name| cluster.node(name)).collect();
                diagnosis.count(&self.filters.left_out(), cluster.len() - named.len());
                Box::new(named.into_iter())
            }
        };
        let mut feasible = Vec::new();
        for node in nodes {
            match self.filters.run(state, self.pod, node) {
                Ok(()) => feasible.push(node),
                Err(error) if error.code == Code::Error => return Err(error.at(Point::Filter)),
                Err(rejection) => diagnosis.count(&rejection, 1),
            }
            if feasible.len() >= enough {
                break;
            }
        }
        Ok(feasible)
    }

    async fn filter_by_extenders(
        &self,
        nodes: &mut Vec<&'c NodeInfo>,
        diagnosis: &mut Diagnosis,
    ) -> Result<(), Failure> {
        for extender in self.profile.extenders_for(self.pod) {
            if nodes.is_empty() {
                break;
            }
            let verdicts = match extender.filter(self.pod, nodes).await {
                Ok(verdicts) => verdicts,
                Err(error) if extender.is_ignorable() => {
                    tracing::warn!(extender = extender.name(), error, "an ignorable extender is skipped");
                    continue;
                }
                Err(error) => return Err(Failure::Error(error)),
            };
            for (node, verdict) in std::mem::take(nodes).into_iter().zip(verdicts) {
                match verdict {
                    Ok(()) => nodes.push(node),
                    Err(rejection) => {
                        diagnosis.count(&rejection, 1);
                        diagnosis.by_extenders.insert(node.slot, rejection.code);
                    }
                }
            }
        }
        Ok(())
    }

    fn score(&self, state: &mut CycleState, nodes: &[&NodeInfo]) -> Vec<i64> {
        let nodes: Vec<_> = nodes.iter().map(|node| Feasible { node, count: 1 }).collect();
        self.profile
            .score(state, self.pod, self.cluster, &nodes, &mut |_, _| {})
    }
}
