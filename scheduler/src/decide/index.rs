//! The index: for each class of pods, the nodes grouped so that one node of each group decides for all.
//!
//! Two nodes share a cell if every plugin treats them alike, apart from the scores that depend on the node alone
//! (free resources). Those scores order the nodes within the cell. A search runs the ordinary plugins on the best node
//! of each cell, so the index holds no scheduling rule of its own. Cells hold the cache's groups of twins, so a new
//! class costs one evaluation per group, and a placement changes two groups.
use super::cells::{Address, Cells};
use super::plain::nodes_enough;
use super::{Found, Search, highest};
use crate::cache::{Group, GroupId, Twins, evict_oldest};
use crate::framework::{Code, CycleState, Feasible, Filters, Locality, NodeInfo, Plugin, PodInfo, Point, Slot, digest};
use ahash::AHashMap;
use rand::Rng;
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};

/// Classes times nodes that are kept, at up to 44 bytes each.
const PLACES_MAX: usize = 2_000_000;
/// A tie between more groups than this is broken within a random sample of this size.
const TIED_GROUPS_MAX: usize = 8;

/// The plugins that concern one pod, by the part that they play in a node's address.
#[derive(Default)]
struct Plan<'a> {
    /// Equal for pods that give every node the same address.
    id: u64,
    local_filters: Filters<'a>,
    has_other_filters: bool,
    local_scores: SmallVec<[(&'a dyn Plugin, i64); 4]>,
    normalized_scores: SmallVec<[&'a dyn Plugin; 4]>,
    signers: SmallVec<[&'a dyn Plugin; 4]>,
}

impl<'a> Plan<'a> {
    /// `None` if the pod needs the plain evaluator.
    fn new(search: &Search<'a, '_>, state: &mut CycleState) -> Option<Self> {
        let Search {
            profile,
            filters,
            pod,
            cluster,
        } = *search;
        if filters.only.is_some() || pod.class.node_affinity.reads_name() || !profile.extenders_for(pod).is_empty() {
            return None;
        }
        let mut plan = Plan::default();
        for plugin in filters.plugins.iter().copied() {
            match plugin.locality() {
                Locality::Opaque => return None,
                Locality::Signature => plan.signers.push(plugin),
                Locality::Node | Locality::NodeNormalized => plan.local_filters.plugins.push(plugin),
            }
        }
        plan.has_other_filters = !plan.signers.is_empty();
        for (plugin, weight) in profile.at(Point::Score) {
            match plugin.locality() {
                Locality::Signature if plan.signers.iter().any(|p| p.name() == plugin.name()) => {}
                Locality::Signature => plan.signers.push(&**plugin),
                _ if !plugin.pre_score(state, pod, cluster, &[]) => {}
                Locality::Opaque => return None,
                Locality::Node => plan.local_scores.push((&**plugin, *weight)),
                Locality::NodeNormalized => plan.normalized_scores.push(&**plugin),
            }
        }
        // The class includes the scheduler's name, and so the profile.
        let mut id = digest();
        (pod.class.id, plan.has_other_filters).hash(&mut id);
        for plugin in &plan.signers {
            plugin.name().hash(&mut id);
            plugin.pre_signature(state, pod, cluster, &mut id);
        }
        plan.id = id.finish();
        Some(plan)
    }

    fn address(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Address {
        let (mut cell, mut score) = (digest(), 0);
        let verdict = self.local_filters.run(state, pod, node);
        verdict.hash(&mut cell);
        if verdict.is_ok() {
            score = self
                .local_scores
                .iter()
                .map(|(p, weight)| p.score(state, pod, node) * weight)
                .sum();
            self.normalized_scores
                .iter()
                .for_each(|p| p.score(state, pod, node).hash(&mut cell));
        }
        // Another filter may come first in the profile, and so give the reason of a rejection.
        if verdict.is_ok() || self.has_other_filters {
            self.signers
                .iter()
                .for_each(|p| p.signature(state, pod, node, &mut cell));
        }
        // Signatures do not cover nominees, so a node with any stands for itself.
        (self.has_other_filters && !node.nominated.is_empty())
            .then_some(node.slot)
            .hash(&mut cell);
        Address {
            cell: cell.finish(),
            score,
        }
    }
}

/// The cells of one plan.
#[derive(Default)]
struct View {
    cells: Cells,
    /// The cluster's revision that the cells reflect; `None` before they are built.
    revision: Option<u64>,
    /// Nodes that the plain evaluator has visited in the view's place.
    credit: usize,
    used: u64,
}

impl View {
    /// Brings the cells up to date, once that costs no more than the plain searches that it would have saved.
    /// A class of a single pod is therefore never indexed in a large cluster whose nodes all differ.
    fn catch_up(&mut self, plan: &Plan, search: &Search, state: &CycleState, plain_cost: usize) -> bool {
        let (cluster, twins) = (search.cluster, &search.cluster.twins);
        let changes = self.revision.and_then(|revision| cluster.changes_since(revision));
        self.credit += plain_cost;
        if self.credit < changes.as_ref().map_or(usize::MAX, |c| c.len()).min(twins.len()) {
            return false;
        }
        let address = |group: &Group| Some(plan.address(state, search.pod, cluster.at(*group.slots.first()?)?));
        if let Some(changes) = changes {
            for id in changes.flat_map(|change| change.groups).flatten() {
                self.cells.put(id, twins.get(id), address);
            }
        } else {
            self.cells = Cells::default();
            twins.ids().for_each(|id| self.cells.put(id, twins.get(id), address));
        }
        (self.revision, self.credit) = (Some(cluster.revision()), 0);
        true
    }
}

/// A decision of the index.
pub(super) struct Answer<'c> {
    pub found: Found<'c>,
    /// One node of each feasible cell.
    pub feasible: Vec<Feasible<'c>>,
}

#[derive(Default)]
pub struct Index {
    views: AHashMap<u64, View>,
    searches: u64,
}

impl Index {
    /// Returns the number of classes that have cells.
    #[cfg(test)]
    pub(super) fn indexed_classes(&self) -> usize {
        self.views.values().filter(|view| view.cells.iter().len() > 0).count()
    }

    /// `None` if the plain evaluator is needed, or is cheaper.
    pub(super) fn find<'c>(&mut self, search: &Search<'_, 'c>, state: &mut CycleState) -> Option<Answer<'c>> {
        let Search {
            profile,
            filters,
            pod,
            cluster,
        } = *search;
        let plan = Plan::new(search, state)?;
        if !self.views.contains_key(&plan.id) {
            // Cells that the journal no longer reaches would be built afresh anyway, and their class may be gone.
            for view in self.views.values_mut() {
                if view
                    .revision
                    .take_if(|revision| cluster.changes_since(*revision).is_none())
                    .is_some()
                {
                    view.cells = Cells::default();
                }
            }
            evict_oldest(
                &mut self.views,
                (PLACES_MAX / (cluster.len() + 1)).clamp(16, 256),
                |view| view.used,
            );
        }
        let view = self.views.entry(plan.id).or_default();
        self.searches += 1;
        view.used = self.searches;
        let plain_cost = nodes_enough(cluster.len(), profile.percentage_of_nodes);
        if !view.catch_up(&plan, search, state, plain_cost) || view.cells.iter().len() > plain_cost {
            return None;
        }
        let (mut feasible, mut equals, mut rejected) = (Vec::new(), Vec::new(), Vec::new());
        for cell in view.cells.iter() {
            let node = cluster.at(*cluster.twins.get(*cell.best().first()?)?.slots.first()?)?;
            match filters.run(state, pod, node) {
                Ok(()) => {
                    feasible.push(Feasible {
                        node,
                        count: cell.nodes,
                    });
                    equals.push(cell.best());
                }
                Err(error) if error.code == Code::Error => return None,
                Err(rejection) => rejected.push((rejection, cell.nodes)),
            }
        }
        let best = match feasible.len() {
            0 => {
                let mut diagnosis = search.diagnosis();
                rejected
                    .iter()
                    .for_each(|(rejection, nodes)| diagnosis.count(rejection, *nodes));
                return Some(Answer {
                    found: Err(diagnosis),
                    feasible,
                });
            }
            1 => 0,
            _ => highest(&profile.score(state, pod, cluster, &feasible, &mut |_, _| {}))?,
        };
        let found = Ok(cluster.at(any_node(&cluster.twins, equals[best])?)?);
        Some(Answer { found, feasible })
    }
}

/// A random node of the groups. A group weighs as much as it has nodes: otherwise a node that has just got a pod, and
/// is alone in its group, would get the next one as often as all empty nodes together.
fn any_node(twins: &Twins, groups: &[GroupId]) -> Option<Slot> {
    let rng = &mut rand::rng();
    let sample: SmallVec<[GroupId; TIED_GROUPS_MAX]> = match groups.len() {
        ..=TIED_GROUPS_MAX => groups.into(),
        len => (0..TIED_GROUPS_MAX).map(|_| groups[rng.random_range(0..len)]).collect(),
    };
    let size = |id: &GroupId| twins.get(*id).map_or(0, |group| group.slots.len());
    let mut left = rng.random_range(0..sample.iter().map(size).sum::<usize>().max(1));
    sample.iter().filter_map(|id| twins.get(*id)).find_map(|group| {
        let slot = group.slots.get(left).copied();
        left = left.saturating_sub(group.slots.len());
        slot
    })
}
