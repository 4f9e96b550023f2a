//! The terms of pod affinity and anti-affinity.
use super::{PodLabels, digest_of};
use k8s_openapi::api::core::v1::{Affinity, PodAffinityTerm, WeightedPodAffinityTerm};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use keelson_machinery::labels::Selector;
use std::sync::Arc;

/// What a term asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TermKind {
    Affinity,
    AntiAffinity,
    /// A preference with its weight, which is negative for anti-affinity.
    Preferred(i64),
}

/// A compiled `PodAffinityTerm`.
#[derive(Debug)]
pub struct AffinityTerm {
    /// A digest of the other fields.
    pub id: u64,
    pub kind: TermKind,
    pub topology_key: String,
    /// `None` matches no pod.
    selector: Option<Selector>,
    namespaces: Vec<String>,
    namespace_selector: Option<Selector>,
}

impl AffinityTerm {
    /// All terms of a pod in `namespace`.
    pub(super) fn all(affinity: &Affinity, namespace: &str) -> Vec<Arc<Self>> {
        let mut terms = Vec::new();
        let mut add = |kind, sign: i64, required: &Option<Vec<_>>, preferred: &Option<Vec<WeightedPodAffinityTerm>>| {
            terms.extend(required.iter().flatten().map(|term| Self::new(kind, term, namespace)));
            for term in preferred.iter().flatten() {
                let kind = TermKind::Preferred(sign * i64::from(term.weight));
                terms.push(Self::new(kind, &term.pod_affinity_term, namespace));
            }
        };
        if let Some(a) = &affinity.pod_affinity {
            add(
                TermKind::Affinity,
                1,
                &a.required_during_scheduling_ignored_during_execution,
                &a.preferred_during_scheduling_ignored_during_execution,
            );
        }
        if let Some(a) = &affinity.pod_anti_affinity {
            add(
                TermKind::AntiAffinity,
                -1,
                &a.required_during_scheduling_ignored_during_execution,
                &a.preferred_during_scheduling_ignored_during_execution,
            );
        }
        terms
    }

    fn new(kind: TermKind, term: &PodAffinityTerm, namespace: &str) -> Arc<Self> {
        // The API server validates selectors; one that does not compile matches nothing.
        let compile = |selector: &Option<LabelSelector>| Selector::from_structured(selector.as_ref()?).ok();
        let (selector, namespace_selector) = (compile(&term.label_selector), compile(&term.namespace_selector));
        let mut namespaces = term.namespaces.clone().unwrap_or_default();
        if namespaces.is_empty() && term.namespace_selector.is_none() {
            namespaces.push(namespace.to_owned());
        }
        let texts = [&selector, &namespace_selector].map(|s| s.as_ref().map(Selector::to_string));
        Arc::new(AffinityTerm {
            id: digest_of((kind, &term.topology_key, texts, &namespaces)),
            kind,
            topology_key: term.topology_key.clone(),
            selector,
            namespaces,
            namespace_selector,
        })
    }

    /// Whether the term selects a pod. `namespace_matches` tests the labels of the pod's namespace.
    pub fn matches(&self, pod: &PodLabels, namespace_matches: impl FnOnce(&Selector) -> bool) -> bool {
        self.selector.as_ref().is_some_and(|s| pod.labels.satisfy(s))
            && (self.namespaces.iter().any(|name| **name == *pod.namespace)
                || self
                    .namespace_selector
                    .as_ref()
                    .is_some_and(|s| s.is_empty() || namespace_matches(s)))
    }

    /// Whether the labels of namespaces matter to the term.
    pub fn reads_namespace_labels(&self) -> bool {
        self.namespace_selector.as_ref().is_some_and(|s| !s.is_empty())
    }
}
