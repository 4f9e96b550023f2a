//! The features that a node lists in `status.declaredFeatures`, and which of them a pod or an update needs.
use k8s_openapi::api::core::v1::PodSpec;
use keelson_machinery::tree::{items, same};
use keelson_upstream::{Features, Gate};
use serde_json::Value;

/// The action of a restart rule that starts the whole pod again.
pub const RESTART_ALL_CONTAINERS: &str = "RestartAllContainers";

/// The gates that a kubelet declares, ordered by name.
const DECLARABLE: [Gate; 4] = [
    Gate::ExtendWebSocketsToKubelet,
    Gate::InPlacePodLevelResourcesVerticalScaling,
    Gate::InPlacePodVerticalScalingInitContainers,
    Gate::RestartAllContainersOnContainerExits,
];

/// Returns what a kubelet with these features declares.
pub fn declared(features: &Features) -> Vec<&'static str> {
    let is_declared = |gate: &Gate| features.has(Gate::NodeDeclaredFeatures) && features.has(*gate);
    DECLARABLE.into_iter().filter(is_declared).map(Gate::name).collect()
}

/// Returns what a node must declare to run a pod.
pub fn needed_to_run(spec: &PodSpec) -> Vec<&'static str> {
    let containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
    let mut rules = containers.flat_map(|container| container.restart_policy_rules.iter().flatten());
    if rules.any(|rule| rule.action == RESTART_ALL_CONTAINERS) {
        return vec![Gate::RestartAllContainersOnContainerExits.name()];
    }
    Vec::new()
}

/// Returns what a node must declare to carry out a change of a pod's spec.
pub fn needed_to_update(old_spec: &Value, new_spec: &Value) -> Vec<&'static str> {
    let mut needed = Vec::new();
    if !same(&old_spec["resources"], &new_spec["resources"]) {
        needed.push(Gate::InPlacePodLevelResourcesVerticalScaling.name());
    }
    let mut pairs = items(&old_spec["initContainers"])
        .iter()
        .zip(items(&new_spec["initContainers"]));
    if pairs.any(|(old, new)| old["restartPolicy"] != "Always" && !same(&old["resources"], &new["resources"])) {
        needed.push(Gate::InPlacePodVerticalScalingInitContainers.name());
    }
    needed
}
