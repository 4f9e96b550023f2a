//! A profile: the plugins of one scheduler name, and the order in which they are called.
use super::{
    Candidates, Cluster, Code, CycleState, Extender, FailedAttempt, Feasible, NodeInfo, Nomination, Plugin, PodInfo,
    Point, PostFiltered, Rejection, Verdict,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The plugins of one scheduler name.
#[derive(Default)]
pub struct Profile {
    pub(crate) name: String,
    /// Share of the nodes that a search without the index looks for; 0 adapts to their number.
    pub(crate) percentage_of_nodes: usize,
    pub(crate) extenders: Vec<Arc<dyn Extender>>,
    /// By point, with weights.
    points: [Vec<(Arc<dyn Plugin>, i64)>; Point::PostBind as usize + 1],
}

/// The outcome of PreFilter: the filters that concern one pod.
#[derive(Default)]
pub struct Filters<'a> {
    pub(crate) plugins: Vec<&'a dyn Plugin>,
    /// Applies to all nodes.
    pub(crate) rejection: Option<Rejection>,
    pub(crate) only: Option<BTreeSet<String>>,
    /// The plugins that gave `only`.
    pub(crate) narrowed_by: BTreeSet<&'static str>,
}

impl Rejection {
    /// Names the plugin and the extension point in the message of an error.
    pub(crate) fn at(self, point: Point) -> Self {
        let (plugin, message) = (self.plugin, || self.message());
        let text = match (self.code, point) {
            (Code::Error, Point::Filter) => format!("running {plugin:?} filter plugin: {}", message()),
            (Code::Error, _) => format!("running {point:?} plugin {plugin:?}: {}", message()),
            _ => return self,
        };
        Rejection::new(Code::Error, plugin, text)
    }
}

impl Profile {
    pub(crate) fn add(&mut self, point: Point, plugin: Arc<dyn Plugin>, weight: i64) {
        self.points[point as usize].push((plugin, weight));
    }

    pub(crate) fn at(&self, point: Point) -> &[(Arc<dyn Plugin>, i64)] {
        &self.points[point as usize]
    }

    pub(crate) fn plugin(&self, name: &str) -> Option<Arc<dyn Plugin>> {
        self.points
            .iter()
            .flatten()
            .find(|(p, _)| p.name() == name)
            .map(|(p, _)| p.clone())
    }

    pub(crate) fn extenders_for(&self, pod: &PodInfo) -> Vec<&dyn Extender> {
        self.extenders
            .iter()
            .filter(|e| e.is_interested(pod))
            .map(|e| &**e)
            .collect()
    }

    pub(crate) fn pre_enqueue(&self, pod: &PodInfo) -> Verdict {
        self.at(Point::PreEnqueue)
            .iter()
            .try_for_each(|(p, _)| p.pre_enqueue(pod))
    }

    /// Fails only with [`Code::Error`].
    pub(crate) fn pre_filter(
        &self,
        state: &mut CycleState,
        pod: &PodInfo,
        cluster: &Cluster,
    ) -> Result<Filters<'_>, Rejection> {
        let mut filters = Filters {
            plugins: self.at(Point::Filter).iter().map(|(p, _)| &**p).collect(),
            ..Filters::default()
        };
        if let Err(rejection) = crate::limits::check(pod) {
            filters.rejection = Some(rejection);
            return Ok(filters);
        }
        for (plugin, _) in self.at(Point::PreFilter) {
            match plugin.pre_filter(state, pod, cluster) {
                Ok(Candidates::All) => {}
                Ok(Candidates::Skip) => filters.plugins.retain(|p| !std::ptr::addr_eq(*p, Arc::as_ptr(plugin))),
                Ok(Candidates::Only(names)) => filters.narrow(plugin.name(), names),
                Err(r) if r.code == Code::Error => return Err(r.at(Point::PreFilter)),
                Err(r) => filters.rejection = Some(r),
            }
            // After a resolvable rejection the other plugins go on, because preemption needs their state.
            if filters
                .rejection
                .as_ref()
                .is_some_and(|r| r.code != Code::Unschedulable)
            {
                break;
            }
        }
        Ok(filters)
    }

    pub(crate) async fn post_filter(&self, attempt: &FailedAttempt<'_>) -> PostFiltered {
        if crate::limits::check(attempt.pod).is_err() {
            return PostFiltered::default();
        }
        let (mut messages, mut nomination) = (Vec::new(), Nomination::Keep);
        for (plugin, _) in self.at(Point::PostFilter) {
            let result = match plugin.post_filter(attempt).await {
                Ok(result) => result,
                Err(r) => {
                    return PostFiltered {
                        message: r.message(),
                        nomination: Nomination::Keep,
                    };
                }
            };
            match result.nomination {
                Nomination::Preempt(_) => return result,
                Nomination::Clear => nomination = Nomination::Clear,
                Nomination::Keep => {}
            }
            messages.extend(Some(result.message).filter(|m| !m.is_empty()));
        }
        PostFiltered {
            message: messages.join(", "),
            nomination,
        }
    }

    /// The total score of each node. `observe` gets each plugin's weighted scores.
    pub(crate) fn score(
        &self,
        state: &mut CycleState,
        pod: &PodInfo,
        cluster: &Cluster,
        nodes: &[Feasible],
        observe: &mut dyn FnMut(&'static str, &[i64]),
    ) -> Vec<i64> {
        let (mut totals, mut scores) = (vec![0; nodes.len()], Vec::with_capacity(nodes.len()));
        for (plugin, weight) in self.at(Point::Score) {
            if !plugin.pre_score(state, pod, cluster, nodes) {
                continue;
            }
            scores.clear();
            scores.extend(nodes.iter().map(|n| plugin.score(state, pod, n.node)));
            plugin.normalize(state, &mut scores);
            for (total, score) in totals.iter_mut().zip(&mut scores) {
                *score *= weight;
                *total += *score;
            }
            observe(plugin.name(), &scores);
        }
        totals
    }

    pub(crate) fn reserve(&self, state: &mut CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        let mut plugins = self.at(Point::Reserve).iter();
        plugins.try_for_each(|(p, _)| p.reserve(state, pod, node).map_err(|r| r.at(Point::Reserve)))
    }

    pub(crate) async fn unreserve(&self, state: &mut CycleState, pod: &PodInfo, node: &str) {
        for (plugin, _) in self.at(Point::Reserve).iter().rev() {
            plugin.unreserve(state, pod, node).await;
        }
    }
}

impl Filters<'_> {
    fn narrow(&mut self, plugin: &'static str, mut names: BTreeSet<String>) {
        self.narrowed_by.insert(plugin);
        names.retain(|name| self.only.as_ref().is_none_or(|only| only.contains(name)));
        if names.is_empty() {
            let why = match self.narrowed_by.len() {
                1 => format!("node(s) didn't satisfy plugin {plugin}"),
                _ => format!("{} simultaneously", self.left_out().message()),
            };
            self.rejection = Some(Rejection::unresolvable(plugin, why));
        }
        self.only = Some(names);
    }

    /// The rejection of the nodes that PreFilter did not name.
    pub(crate) fn left_out(&self) -> Rejection {
        let plugins: Vec<&str> = self.narrowed_by.iter().copied().collect();
        let why = format!("node(s) didn't satisfy plugin(s) [{}]", plugins.join(" "));
        Rejection::unresolvable(plugins.first().copied().unwrap_or_default(), why)
    }

    /// The verdict of PreFilter and Filter on any node.
    pub fn verdict(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        match (&self.rejection, &self.only) {
            (Some(rejection), _) => Err(rejection.clone()),
            (_, Some(only)) if !only.contains(node.name()) => Err(self.left_out()),
            _ => self.run(state, pod, node),
        }
    }

    /// Runs Filter. The pod must fit both with and without the node's nominees of equal or higher priority.
    pub fn run(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        let mut nominees = node
            .nominated
            .iter()
            .filter(|n| n.priority() >= pod.priority())
            .peekable();
        if nominees.peek().is_some() {
            let (mut state, mut node) = (state.clone(), node.clone());
            nominees.for_each(|nominee| self.add_pod(&mut state, pod, nominee, &mut node));
            self.run_once(&state, pod, &node)?;
        }
        self.run_once(state, pod, node)
    }

    fn run_once(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        self.plugins.iter().try_for_each(|p| p.filter(state, pod, node))
    }

    /// Adds `other` to copies of a node and of the state.
    pub fn add_pod(&self, state: &mut CycleState, pod: &PodInfo, other: &Arc<PodInfo>, node: &mut NodeInfo) {
        node.add_pod(other.clone());
        self.plugins.iter().for_each(|p| p.add_pod(state, pod, other, node));
    }

    /// Removes `other` from copies of a node and of the state.
    pub fn remove_pod(&self, state: &mut CycleState, pod: &PodInfo, other: &Arc<PodInfo>, node: &mut NodeInfo) {
        node.remove_pod(other);
        self.plugins.iter().for_each(|p| p.remove_pod(state, pod, other, node));
    }
}
