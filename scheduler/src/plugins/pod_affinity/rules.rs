//! Compiles the affinity terms of a pod, and those of other pods that select it, into counting rules.
use crate::cache::Rule;
use crate::config::args::PodAffinity;
use crate::framework::{AffinityTerm, Cluster, Kind, PodInfo, Store, TermKind, digest_of};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Deserialize, PartialEq)]
pub struct Namespace {
    metadata: Metadata,
}

#[derive(Deserialize, PartialEq)]
struct Metadata {
    labels: Option<BTreeMap<String, String>>,
}

impl Kind for Namespace {
    const KIND: &'static str = "Namespace";
    const PATH: &'static str = "/api/v1/namespaces";
}

/// Matches terms against pods, with the labels of their namespaces.
#[derive(Clone)]
pub struct Matcher(pub Store<Namespace>);

impl Matcher {
    pub fn matches(&self, term: &AffinityTerm, pod: &PodInfo) -> bool {
        term.matches(&pod.labels, |selector| {
            let namespace = self.0.get(pod.namespace());
            selector.matches_map(namespace.as_ref().and_then(|n| n.metadata.labels.as_ref()))
        })
    }

    /// The terms of one kind with which `pod` selects `other`.
    pub fn selecting<'a>(
        &self,
        kind: TermKind,
        pod: &'a PodInfo,
        other: &PodInfo,
    ) -> impl Iterator<Item = &'a Arc<AffinityTerm>> {
        terms(pod, kind).filter(move |term| self.matches(term, other))
    }

    /// Counts `weight` for each pod that matches all of the terms.
    fn matching(&self, key: &str, terms: Vec<Arc<AffinityTerm>>, weight: i64) -> Arc<Rule> {
        let ids: Vec<u64> = terms.iter().map(|term| term.id).collect();
        // When a namespace changes, the pods are counted again under a new id.
        let generation = terms
            .iter()
            .any(|t| t.reads_namespace_labels())
            .then(|| self.0.generation());
        let matcher = self.clone();
        rule(digest_of(("matching", key, ids, generation)), key, move |pod| {
            weight * i64::from(terms.iter().all(|term| matcher.matches(term, pod)))
        })
    }
}

fn terms(pod: &PodInfo, kind: TermKind) -> impl Iterator<Item = &Arc<AffinityTerm>> {
    pod.class.terms.iter().filter(move |term| term.kind == kind)
}

fn rule(id: u64, key: &str, weight: impl Fn(&PodInfo) -> i64 + Send + Sync + 'static) -> Arc<Rule> {
    Arc::new(Rule {
        namespace: None,
        id,
        key: key.to_owned(),
        admits: Box::new(|_| true),
        weight: Box::new(weight),
        needs_minimum: false,
    })
}

/// Counts the pods that have any of the terms, which are given as weights by id.
fn holding((key, weights): (&str, BTreeMap<u64, i64>)) -> Arc<Rule> {
    rule(digest_of(("holding", key, &weights)), key, move |pod| {
        pod.class.terms.iter().filter_map(|term| weights.get(&term.id)).sum()
    })
}

#[derive(Default)]
pub struct Rules {
    /// Each must count a pod in the node's domain.
    pub affinity: Vec<Arc<Rule>>,
    /// None may count a pod in the node's domain.
    pub anti_affinity: Vec<Arc<Rule>>,
    /// The same, from the terms of other pods.
    pub repelling: Vec<Arc<Rule>>,
    /// Their sum is the node's raw score.
    pub preferences: Vec<Arc<Rule>>,
}

impl Rules {
    pub fn new(pod: &PodInfo, cluster: &Cluster, matcher: &Matcher, args: &PodAffinity) -> Self {
        let mut rules = Rules::default();
        for term in &pod.class.terms {
            let (list, matched, weight) = match term.kind {
                TermKind::Affinity => (&mut rules.affinity, terms(pod, term.kind).cloned().collect(), 1),
                TermKind::AntiAffinity => (&mut rules.anti_affinity, vec![term.clone()], 1),
                TermKind::Preferred(weight) => (&mut rules.preferences, vec![term.clone()], weight),
            };
            list.push(matcher.matching(&term.topology_key, matched, weight));
        }
        let [mut repelling, mut preferring]: [BTreeMap<&str, BTreeMap<u64, i64>>; 2] = Default::default();
        // A key that no node has counts nothing. Other users choose the keys, and each would cost this pod a tally.
        let effective = cluster
            .summary
            .terms()
            .filter(|term| cluster.summary.has_label(&term.topology_key));
        for term in effective.filter(|term| matcher.matches(term, pod)) {
            let (by_key, weight) = match term.kind {
                TermKind::AntiAffinity => (&mut repelling, 1),
                TermKind::Affinity => (&mut preferring, args.hard_pod_affinity_weight),
                TermKind::Preferred(weight) => (&mut preferring, weight),
            };
            by_key.entry(&term.topology_key).or_default().insert(term.id, weight);
        }
        rules.repelling.extend(repelling.into_iter().map(holding));
        if !(args.ignore_preferred_terms_of_existing_pods && rules.preferences.is_empty()) {
            rules.preferences.extend(preferring.into_iter().map(holding));
        }
        rules
    }
}
