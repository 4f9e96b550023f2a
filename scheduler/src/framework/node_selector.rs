//! Node selectors, compiled for the scheduler's compact nodes.
use super::{Labels, Node};
use k8s_openapi::api::core::v1;
use keelson_machinery::labels::{Operator, Requirement, Selector};
use std::collections::BTreeSet;

const NAME_FIELD: &str = "metadata.name";

#[derive(Clone, Debug, PartialEq)]
struct Term {
    labels: Selector,
    fields: Selector,
}

fn compile(list: &Option<Vec<v1::NodeSelectorRequirement>>) -> Option<Selector> {
    let one = |r: &v1::NodeSelectorRequirement| {
        let operator = match r.operator.as_str() {
            "In" => Operator::In,
            "NotIn" => Operator::NotIn,
            "Exists" => Operator::Exists,
            "DoesNotExist" => Operator::DoesNotExist,
            "Gt" => Operator::Gt,
            "Lt" => Operator::Lt,
            _ => return None,
        };
        Some(Requirement {
            key: r.key.clone(),
            operator,
            values: r.values.clone().unwrap_or_default(),
        })
    };
    let requirements = list.iter().flatten().map(one).collect::<Option<_>>()?;
    Some(Selector { requirements })
}

impl Term {
    fn new(term: &v1::NodeSelectorTerm) -> Self {
        let compiled = compile(&term.match_expressions).zip(compile(&term.match_fields));
        let (labels, fields) = compiled.unwrap_or_default();
        Term { labels, fields }
    }

    /// An empty term matches nothing, and an invalid one was compiled as empty.
    fn matches_labels(&self, labels: &Labels) -> bool {
        !(self.labels.is_empty() && self.fields.is_empty()) && labels.satisfy(&self.labels)
    }

    fn matches(&self, node: &Node) -> bool {
        self.matches_labels(&node.labels)
            && self
                .fields
                .matches(|field| (field == NAME_FIELD).then_some(&*node.name))
    }

    fn names(&self) -> Option<BTreeSet<String>> {
        let by_name = self
            .fields
            .requirements
            .iter()
            .filter(|r| r.key == NAME_FIELD && r.operator == Operator::In);
        by_name
            .map(|r| r.values.iter().cloned().collect::<BTreeSet<_>>())
            .reduce(|a, b| &a & &b)
    }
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
        self.0.iter().any(|term| term.matches(node))
    }

    /// As [`NodeSelector::matches`], but ignores `matchFields`, as upstream does for volumes.
    pub fn matches_labels(&self, labels: &Labels) -> bool {
        self.0.iter().any(|term| term.matches_labels(labels))
    }
}

/// What a pod demands of and prefers in a node.
#[derive(Clone, Debug, Default)]
pub struct NodeAffinity {
    labels: Labels,
    required: Option<NodeSelector>,
    preferred: Vec<(i64, Term)>,
}

impl NodeAffinity {
    /// Compiles `nodeSelector` and `nodeAffinity`.
    pub fn new(labels: Labels, affinity: Option<&v1::NodeAffinity>) -> Self {
        let required = affinity.and_then(|a| a.required_during_scheduling_ignored_during_execution.as_ref());
        let preferred = affinity.and_then(|a| a.preferred_during_scheduling_ignored_during_execution.as_ref());
        let preferred = preferred.into_iter().flatten();
        NodeAffinity {
            labels,
            required: required.map(NodeSelector::new),
            preferred: preferred.map(|p| (p.weight.into(), Term::new(&p.preference))).collect(),
        }
    }

    /// Whether every node is allowed.
    pub fn is_unrestricted(&self) -> bool {
        self.labels.iter().next().is_none() && self.required.is_none()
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
            .filter(|(_, term)| term.matches(node))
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
