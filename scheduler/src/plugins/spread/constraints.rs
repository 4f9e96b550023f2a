//! Compiles a pod's spread constraints into counting rules.
use super::defaults::equals;
use crate::cache::Rule;
use crate::framework::{PodInfo, digest_of};
use k8s_openapi::api::core::v1::TopologySpreadConstraint;
use keelson_machinery::labels::Selector;
use std::sync::Arc;

pub struct Constraint {
    pub rule: Arc<Rule>,
    pub max_skew: i64,
    pub min_domains: usize,
    /// `None` matches no pod.
    selector: Option<Selector>,
    /// Whether the pod counts towards its own constraint.
    pub matches_self: bool,
}

#[derive(Default)]
pub struct Constraints {
    /// DoNotSchedule.
    pub hard: Vec<Constraint>,
    /// ScheduleAnyway.
    pub soft: Vec<Constraint>,
    /// Whether a node must have the keys of all constraints. The system defaults also work without zones.
    pub needs_all_keys: bool,
}

impl Constraints {
    /// `selector` replaces the selectors of `given`.
    pub fn new(
        pod: &PodInfo,
        given: &[TopologySpreadConstraint],
        selector: Option<Selector>,
        needs_all_keys: bool,
    ) -> Self {
        let compile = |action: &str| {
            let chosen = given.iter().filter(|c| c.when_unsatisfiable == action);
            let keys: Vec<_> = chosen
                .clone()
                .filter(|_| needs_all_keys)
                .map(|c| c.topology_key.clone())
                .collect();
            chosen
                .map(|c| Constraint::new(pod, c, selector.clone().or_else(|| own_selector(pod, c)), keys.clone()))
                .collect()
        };
        Constraints {
            hard: compile("DoNotSchedule"),
            soft: compile("ScheduleAnyway"),
            needs_all_keys,
        }
    }
}

fn own_selector(pod: &PodInfo, constraint: &TopologySpreadConstraint) -> Option<Selector> {
    let mut selector = Selector::from_structured(constraint.label_selector.as_ref()?).ok()?;
    let keys = constraint.match_label_keys.iter().flatten();
    selector
        .requirements
        .extend(keys.filter_map(|key| Some(equals(key, pod.labels.labels.get(key)?))));
    Some(selector)
}

impl Constraint {
    fn new(pod: &PodInfo, given: &TopologySpreadConstraint, selector: Option<Selector>, keys: Vec<String>) -> Self {
        let (class, namespace) = (pod.class.clone(), pod.labels.namespace.clone());
        let by_affinity =
            given.node_affinity_policy.as_deref() != Some("Ignore") && !class.node_affinity.is_unrestricted();
        let by_taints = given.node_taints_policy.as_deref() == Some("Honor");
        let needs_minimum = given.when_unsatisfiable == "DoNotSchedule";
        // An empty selector counts no pod, although it matches all.
        let counted = selector.clone().filter(|s| !s.is_empty());
        let nodes = (
            &given.topology_key,
            &keys,
            by_affinity.then_some(class.id),
            by_taints.then_some(class.id),
        );
        let rule = Rule {
            namespace: Some(pod.namespace().to_owned()),
            id: digest_of((
                super::NAME,
                nodes,
                needs_minimum,
                &namespace,
                counted.as_ref().map(Selector::to_string),
            )),
            key: given.topology_key.clone(),
            admits: Box::new(move |node| {
                keys.iter().all(|key| node.labels.get(key).is_some())
                    && (!by_affinity || class.node_affinity.allows(node))
                    && (!by_taints || class.tolerates_all(&node.taints))
            }),
            weight: Box::new(move |other| i64::from(!other.terminating && selects(&counted, &namespace, other))),
            needs_minimum,
        };
        Constraint {
            rule: Arc::new(rule),
            max_skew: given.max_skew.into(),
            min_domains: given.min_domains.unwrap_or(1).max(1) as usize,
            matches_self: selects(&selector, pod.namespace(), pod),
            selector,
        }
    }

    /// Whether this constraint of `pod` selects `other`.
    pub fn selects(&self, pod: &PodInfo, other: &PodInfo) -> bool {
        selects(&self.selector, pod.namespace(), other)
    }
}

fn selects(selector: &Option<Selector>, namespace: &str, pod: &PodInfo) -> bool {
    pod.namespace() == namespace && selector.as_ref().is_some_and(|s| pod.labels.labels.satisfy(s))
}
