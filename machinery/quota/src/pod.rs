//! What a pod consumes. The API server holds pods as JSON trees and the controller as typed objects.
use crate::Footprint;
use crate::names::{COMPUTE, PODS, is_extended, is_standard};
use crate::scope::Traits;
use k8s_openapi::api::core::v1::Affinity;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use keelson_pods::slim::{SlimPod, status};
use keelson_pods::{Options, PodView, Qos, is_pod_level_resource};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// What matters of a pod beside its resources.
struct Facts<'a> {
    phase: &'a str,
    /// The deletion timestamp, and the grace period in seconds.
    deletion: Option<(Timestamp, i64)>,
    has_deadline: bool,
    has_cross_namespace_affinity: bool,
    priority_class: Option<&'a str>,
}

impl Footprint {
    /// The footprint of a typed pod.
    pub fn of_pod(pod: &SlimPod, now: Timestamp) -> Footprint {
        let spec = pod.spec.as_ref();
        let deleted_at = pod.metadata.deletion_timestamp.as_ref().map(|time| time.0);
        let facts = Facts {
            phase: status::phase(pod),
            deletion: deleted_at.zip(pod.metadata.deletion_grace_period_seconds),
            has_deadline: spec.is_some_and(|s| s.active_deadline_seconds.is_some()),
            has_cross_namespace_affinity: spec.and_then(|s| s.affinity.as_deref()).is_some_and(crosses_namespaces),
            priority_class: spec.and_then(|s| s.priority_class_name.as_deref()),
        };
        let mut footprint = Footprint::counted(PODS);
        footprint.add_pod(pod, facts, now);
        footprint
    }

    pub(crate) fn add_pod_tree(&mut self, pod: &Value, now: Timestamp) {
        let spec = &pod["spec"];
        let deleted_at = meta::deletion_timestamp(pod).and_then(|time| time.parse().ok());
        let facts = Facts {
            phase: text(&pod["status"]["phase"]),
            deletion: deleted_at.zip(pod["metadata"]["deletionGracePeriodSeconds"].as_i64()),
            has_deadline: spec["activeDeadlineSeconds"].is_number(),
            has_cross_namespace_affinity: tree_crosses_namespaces(&spec["affinity"]),
            priority_class: spec["priorityClassName"].as_str(),
        };
        self.add_pod(pod, facts, now);
    }

    fn add_pod(&mut self, pod: &impl PodView, facts: Facts, now: Timestamp) {
        self.traits = Traits::Pod {
            has_deadline: facts.has_deadline,
            is_best_effort: Qos::of(pod) == Qos::BestEffort,
            has_cross_namespace_affinity: facts.has_cross_namespace_affinity,
            priority_class: facts
                .priority_class
                .filter(|class| !class.is_empty())
                .map(str::to_owned),
        };
        // A pod on a lost node must not keep its replacement from being created.
        let expires = facts
            .deletion
            .and_then(|(at, grace)| at.checked_add(SignedDuration::from_secs(grace)).ok());
        if matches!(facts.phase, "Succeeded" | "Failed") || expires.is_some_and(|at| at <= now) {
            return;
        }
        self.expires = expires;
        self.usage.add_count(PODS, 1);
        let options = Options {
            use_status: true,
            ..Options::default()
        };
        for (name, amount) in keelson_pods::requests(pod, options) {
            if is_standard(name) {
                self.usage.add(name, amount);
            }
            if is_standard(name) || is_extended(name) {
                self.usage.add(&format!("requests.{name}"), amount);
            }
        }
        for (name, amount) in keelson_pods::limits(pod, options) {
            if COMPUTE.contains(&name) {
                self.usage.add(&format!("limits.{name}"), amount);
            }
        }
    }
}

fn crosses_namespaces(affinity: &Affinity) -> bool {
    let toward = affinity.pod_affinity.iter().map(|a| {
        (
            &a.required_during_scheduling_ignored_during_execution,
            &a.preferred_during_scheduling_ignored_during_execution,
        )
    });
    let away = affinity.pod_anti_affinity.iter().map(|a| {
        (
            &a.required_during_scheduling_ignored_during_execution,
            &a.preferred_during_scheduling_ignored_during_execution,
        )
    });
    toward.chain(away).any(|(required, preferred)| {
        let preferred = preferred.iter().flatten().map(|weighted| &weighted.pod_affinity_term);
        let mut terms = required.iter().flatten().chain(preferred);
        terms.any(|term| term.namespace_selector.is_some() || term.namespaces.as_ref().is_some_and(|n| !n.is_empty()))
    })
}

fn tree_crosses_namespaces(affinity: &Value) -> bool {
    [&affinity["podAffinity"], &affinity["podAntiAffinity"]]
        .iter()
        .any(|rules| {
            let required = items(&rules["requiredDuringSchedulingIgnoredDuringExecution"]).iter();
            let preferred = items(&rules["preferredDuringSchedulingIgnoredDuringExecution"]).iter();
            let mut terms = required.chain(preferred.map(|weighted| &weighted["podAffinityTerm"]));
            terms.any(|term| term["namespaceSelector"].is_object() || !items(&term["namespaces"]).is_empty())
        })
}

/// Containers by the name for which they state no amount.
pub type Unstated = BTreeMap<&'static str, BTreeSet<String>>;

/// A quota on CPU or memory requires every container to state its amount, unless the pod has resources as a whole.
pub fn unstated(pod: &Value) -> Unstated {
    const REQUIRED: [&str; 6] = [
        "cpu",
        "memory",
        "requests.cpu",
        "requests.memory",
        "limits.cpu",
        "limits.memory",
    ];
    let spec = &pod["spec"];
    let mut unstated = Unstated::new();
    let pod_level = ["requests", "limits"]
        .into_iter()
        .filter_map(|side| spec["resources"][side].as_object());
    if pod_level.flatten().any(|(name, _)| is_pod_level_resource(name)) {
        return unstated;
    }
    for container in items(&spec["containers"]).iter().chain(items(&spec["initContainers"])) {
        for name in REQUIRED {
            let (side, resource) = name.split_once('.').unwrap_or(("requests", name));
            if container["resources"][side][resource].is_null() {
                unstated
                    .entry(name)
                    .or_default()
                    .insert(text(&container["name"]).to_owned());
            }
        }
    }
    unstated
}
