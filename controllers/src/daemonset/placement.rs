//! The pods of a DaemonSet: what they look like, and which nodes get one. Pure.
use crate::common::history::REVISION_LABEL;
use crate::common::pod_control::pod_from_template;
use crate::common::pods::node_name;
use k8s_openapi::api::apps::v1::{DaemonSet, DaemonSetSpec};
use k8s_openapi::api::core::v1::{
    Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodSpec, Toleration,
};
use keelson_client::ObjectExt;
use keelson_pods::affinity::NodeAffinity;
use keelson_pods::slim::SlimPod;
use keelson_pods::taints::{may_schedule, may_stay};

const GENERATION_LABEL: &str = "pod-template-generation";
const GENERATION_ANNOTATION: &str = "deprecated.daemonset.template.generation";
const NODE_NAME_FIELD: &str = "metadata.name";

/// Taints that every daemon tolerates: a node in trouble needs its daemons most.
const TOLERATED: [(&str, &str); 6] = [
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
];
const TOLERATED_ON_HOST_NETWORK: (&str, &str) = ("node.kubernetes.io/network-unavailable", "NoSchedule");

/// How a DaemonSet stands to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// The node should have a pod.
    Wanted,
    /// A pod that is there may stay, but no new one starts.
    KeepOnly,
    /// The node must have no pod.
    Unwanted,
}

/// A DaemonSet's current template, prepared for all nodes.
pub struct Template {
    pod: Pod,
    affinity: NodeAffinity,
    generation: Option<String>,
}

impl Template {
    /// Adds the daemons' tolerations and compiles the node affinity.
    pub fn new(set: &DaemonSet, spec: &DaemonSetSpec) -> Self {
        let mut pod = pod_from_template(set, &spec.template);
        add_tolerations(pod.spec.get_or_insert_default());
        Template {
            affinity: NodeAffinity::of(&pod),
            generation: set.annotation(GENERATION_ANNOTATION).map(str::to_owned),
            pod,
        }
    }

    /// Judges a node by its name, labels and taints. Resources and ports are left to the scheduler.
    pub fn fit(&self, node: &Node) -> Fit {
        let pinned = self
            .pod
            .spec
            .as_ref()
            .and_then(|spec| spec.node_name.as_deref())
            .unwrap_or_default();
        let elsewhere = !pinned.is_empty() && node.metadata.name.as_deref() != Some(pinned);
        if elsewhere || !self.affinity.allows(node) || !may_stay(&self.pod, node) {
            Fit::Unwanted
        } else if may_schedule(&self.pod, node) {
            Fit::Wanted
        } else {
            Fit::KeepOnly
        }
    }

    /// Whether `pod` was made from this template, whose revision has `hash`.
    pub fn is_current(&self, pod: &SlimPod, hash: &str) -> bool {
        let label = |key| pod.metadata.labels.as_ref()?.get(key);
        label(REVISION_LABEL).is_some_and(|h| h == hash)
            || (self.generation.is_some() && label(GENERATION_LABEL) == self.generation.as_ref())
    }

    /// The pod for a node. It is not bound: its affinity leaves the scheduler no other choice.
    pub fn pod_for(&self, node: &str, hash: &str) -> Pod {
        let mut pod = self.pod.clone();
        let labels = pod.metadata.labels.get_or_insert_default();
        labels.insert(REVISION_LABEL.into(), hash.into());
        labels.extend(
            self.generation
                .clone()
                .map(|generation| (GENERATION_LABEL.into(), generation)),
        );
        let term = NodeSelectorTerm {
            match_expressions: None,
            match_fields: Some(vec![NodeSelectorRequirement {
                key: NODE_NAME_FIELD.into(),
                operator: "In".into(),
                values: Some(vec![node.into()]),
            }]),
        };
        let affinity = pod.spec.get_or_insert_default().affinity.get_or_insert_default();
        let nodes = affinity.node_affinity.get_or_insert_default();
        nodes.required_during_scheduling_ignored_during_execution = Some(NodeSelector {
            node_selector_terms: vec![term],
        });
        pod
    }
}

/// The node to which a daemon pod is bound, or for which it was made.
pub fn target_node(pod: &SlimPod) -> Option<&str> {
    if !node_name(pod).is_empty() {
        return Some(node_name(pod));
    }
    let affinity = pod.spec.as_ref()?.affinity.as_ref()?.node_affinity.as_ref()?;
    let required = affinity.required_during_scheduling_ignored_during_execution.as_ref()?;
    let mut fields = required
        .node_selector_terms
        .iter()
        .flat_map(|term| term.match_fields.iter().flatten());
    match fields
        .find(|f| f.key == NODE_NAME_FIELD && f.operator == "In")?
        .values
        .as_deref()?
    {
        [name] => Some(name),
        _ => None,
    }
}

fn add_tolerations(spec: &mut PodSpec) {
    let network = (spec.host_network == Some(true)).then_some(TOLERATED_ON_HOST_NETWORK);
    let tolerations = spec.tolerations.get_or_insert_default();
    for (key, effect) in TOLERATED.into_iter().chain(network) {
        let unlimited = Toleration {
            key: Some(key.into()),
            operator: Some("Exists".into()),
            effect: Some(effect.into()),
            ..Toleration::default()
        };
        // The template's own toleration of this taint loses its time limit.
        for own in tolerations.iter_mut() {
            if (&own.key, &own.operator, &own.effect) == (&unlimited.key, &unlimited.operator, &unlimited.effect) {
                own.clone_from(&unlimited);
            }
        }
        if !tolerations.contains(&unlimited) {
            tolerations.push(unlimited);
        }
    }
}
