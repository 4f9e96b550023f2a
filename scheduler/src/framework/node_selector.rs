//! Node selectors, compiled for the scheduler's compact nodes.
use super::{HOSTNAME, Labels, Node};
use k8s_openapi::api::core::v1;
use keelson_pods::affinity::Term;
use std::collections::BTreeSet;

fn matches_labels(term: &Term, labels: &Labels) -> bool {
    term.labels().is_some_and(|selector| labels.satisfy(selector))
}

fn matches(term: &Term, node: &Node) -> bool {
    matches_labels(term, &node.labels) && term.matches_name(&node.name)
}

fn reads_name(term: &v1::NodeSelectorTerm) -> bool {
    term.match_fields.iter().flatten().next().is_some()
        || term.match_expressions.iter().flatten().any(|r| r.key == HOSTNAME)
}

/// Terms of which one must match.
#[derive(Clone, Debug, PartialEq, serde::Deserialize)]
#[serde(from = "v1::NodeSelector")]
pub struct NodeSelector(Vec<Term>);

impl From<v1::NodeSelector> for NodeSelector {
    fn from(selector: v1::NodeSelector) -> Self {
        Self::new(&selector)
    }
}

impl NodeSelector {
    /// Compiles a selector.
    pub fn new(selector: &v1::NodeSelector) -> Self {
        NodeSelector(selector.node_selector_terms.iter().map(Term::new).collect())
    }

    /// Whether a term matches the node.
    pub fn matches(&self, node: &Node) -> bool {
        self.0.iter().any(|term| matches(term, node))
    }
}

/// What a pod demands of and prefers in a node.
#[derive(Clone, Debug, Default)]
pub struct NodeAffinity {
    labels: Labels,
    required: Option<NodeSelector>,
    preferred: Vec<(i64, Term)>,
    reads_name: bool,
}

impl NodeAffinity {
    /// Compiles `nodeSelector` and `nodeAffinity`.
    pub fn new(labels: Labels, affinity: Option<&v1::NodeAffinity>) -> Self {
        let required = affinity.and_then(|a| a.required_during_scheduling_ignored_during_execution.as_ref());
        let preferred = affinity.and_then(|a| a.preferred_during_scheduling_ignored_during_execution.as_ref());
        let preferred = preferred.into_iter().flatten();
        let terms = required.into_iter().flat_map(|selector| &selector.node_selector_terms);
        let mut terms = terms.chain(preferred.clone().map(|p| &p.preference));
        NodeAffinity {
            reads_name: labels.get(HOSTNAME).is_some() || terms.any(reads_name),
            labels,
            required: required.map(NodeSelector::new),
            preferred: preferred.map(|p| (p.weight.into(), Term::new(&p.preference))).collect(),
        }
    }

    /// Whether every node is allowed.
    pub fn is_unrestricted(&self) -> bool {
        self.labels.iter().next().is_none() && self.required.is_none()
    }

    /// Whether it can tell nodes apart by their name or hostname.
    pub fn reads_name(&self) -> bool {
        self.reads_name
    }

    /// Whether there are preferred terms.
    pub fn has_preferences(&self) -> bool {
        !self.preferred.is_empty()
    }

    /// Whether the node has the labels and matches a required term.
    pub fn allows(&self, node: &Node) -> bool {
        self.labels
            .iter()
            .all(|(key, value)| node.labels.get(key) == Some(value))
            && self.required.as_ref().is_none_or(|selector| selector.matches(node))
    }

    /// The sum of the weights of the preferred terms that the node matches.
    pub fn preference(&self, node: &Node) -> i64 {
        self.preferred
            .iter()
            .filter(|(_, term)| matches(term, node))
            .map(|(weight, _)| weight)
            .sum()
    }

    /// The only nodes that can match, if every required term names its nodes.
    pub fn node_names(&self) -> Option<BTreeSet<String>> {
        self.required
            .as_ref()?
            .0
            .iter()
            .map(Term::names)
            .reduce(|a, b| Some(&a? | &b?))?
    }
}
