//! Node selectors: `spec.nodeSelector` and required node affinity, compiled once per pod.
use k8s_openapi::api::core::v1::{Node, NodeSelectorRequirement, NodeSelectorTerm, Pod};
use keelson_machinery::labels::{Operator, Requirement, Selector};
use std::collections::BTreeSet;

const NAME_FIELD: &str = "metadata.name";

/// One term: all of its label and field requirements must hold. A term with none matches nothing.
#[derive(Clone, Debug, PartialEq)]
pub struct Term {
    labels: Selector,
    fields: Selector,
}

fn compile_requirements(list: Option<&Vec<NodeSelectorRequirement>>) -> Option<Selector> {
    let mut requirements = Vec::new();
    for r in list.into_iter().flatten() {
        let operator = match r.operator.as_str() {
            "In" => Operator::In,
            "NotIn" => Operator::NotIn,
            "Exists" => Operator::Exists,
            "DoesNotExist" => Operator::DoesNotExist,
            "Gt" => Operator::Gt,
            "Lt" => Operator::Lt,
            _ => return None,
        };
        requirements.push(Requirement {
            key: r.key.clone(),
            operator,
            values: r.values.clone().unwrap_or_default(),
        });
    }
    Some(Selector { requirements })
}

impl Term {
    /// Compiles a term. An invalid one becomes empty.
    pub fn new(term: &NodeSelectorTerm) -> Self {
        let [labels, fields] = [&term.match_expressions, &term.match_fields].map(|l| compile_requirements(l.as_ref()));
        let (labels, fields) = labels.zip(fields).unwrap_or_default();
        Term { labels, fields }
    }

    /// The requirements on labels. `None` for an empty term.
    pub fn labels(&self) -> Option<&Selector> {
        (!self.labels.is_empty() || !self.fields.is_empty()).then_some(&self.labels)
    }

    /// Whether a node of this name meets the requirements on fields.
    pub fn matches_name(&self, name: &str) -> bool {
        self.fields.matches(|field| (field == NAME_FIELD).then_some(name))
    }

    /// Whether the node meets all requirements.
    pub fn matches(&self, node: &Node) -> bool {
        self.labels()
            .is_some_and(|selector| selector.matches_map(node.metadata.labels.as_ref()))
            && self.matches_name(node.metadata.name.as_deref().unwrap_or_default())
    }

    /// The node names to which the term is limited by `metadata.name In (…)`.
    pub fn names(&self) -> Option<BTreeSet<String>> {
        let requirements = self.fields.requirements.iter();
        let by_name = requirements.filter(|r| r.key == NAME_FIELD && r.operator == Operator::In);
        by_name
            .map(|r| r.values.iter().cloned().collect::<BTreeSet<_>>())
            .reduce(|a, b| &a & &b)
    }
}

/// What a pod demands of the node it goes to.
#[derive(Clone, Debug, Default)]
pub struct NodeAffinity {
    node_selector: Vec<(String, String)>,
    /// `None` when nothing is required; otherwise one of the terms must match.
    required: Option<Vec<Term>>,
}

impl NodeAffinity {
    /// Compiles the pod's node selector and node affinity.
    pub fn of(pod: &Pod) -> Self {
        let Some(spec) = &pod.spec else {
            return Self::default();
        };
        let affinity = spec.affinity.as_ref().and_then(|a| a.node_affinity.as_ref());
        let required = affinity.and_then(|a| a.required_during_scheduling_ignored_during_execution.as_ref());
        NodeAffinity {
            node_selector: spec.node_selector.clone().into_iter().flatten().collect(),
            required: required.map(|s| s.node_selector_terms.iter().map(Term::new).collect()),
        }
    }

    /// Whether the node matches the node selector and a required term.
    pub fn allows(&self, node: &Node) -> bool {
        let labels = node.metadata.labels.as_ref();
        self.node_selector
            .iter()
            .all(|(k, v)| labels.and_then(|l| l.get(k)) == Some(v))
            && self
                .required
                .as_ref()
                .is_none_or(|terms| terms.iter().any(|t| t.matches(node)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(v: serde_json::Value) -> Node {
        serde_json::from_value(serde_json::json!({"metadata": v})).unwrap()
    }
    fn affinity(v: serde_json::Value) -> NodeAffinity {
        NodeAffinity::of(&serde_json::from_value(serde_json::json!({"spec": v})).unwrap())
    }

    #[test]
    fn terms_are_alternatives_and_requirements_a_conjunction() {
        let a = affinity(serde_json::json!({"containers": [],
        "nodeSelector": {"os": "linux"},
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
            {"matchExpressions": [{"key": "zone", "operator": "In", "values": ["a", "b"]},
                                  {"key": "cores", "operator": "Gt", "values": ["3"]}]},
            {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n9"]}]},
            {}
        ]}}}}));
        let n = |name: &str, l: serde_json::Value| node(serde_json::json!({"name": name, "labels": l}));
        assert!(a.allows(&n("n1", serde_json::json!({"os": "linux", "zone": "a", "cores": "4"}))));
        assert!(!a.allows(&n("n1", serde_json::json!({"os": "linux", "zone": "a", "cores": "3"}))));
        assert!(!a.allows(&n("n1", serde_json::json!({"zone": "a", "cores": "4"}))));
        assert!(a.allows(&n("n9", serde_json::json!({"os": "linux"}))));
    }

    #[test]
    fn an_empty_term_matches_nothing() {
        let a = affinity(serde_json::json!({"containers": [],
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{}]}}}}));
        assert!(!a.allows(&node(serde_json::json!({"name": "x"}))));
    }
}
