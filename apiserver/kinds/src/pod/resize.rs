//! Changed resources of a pod that exists (upstream: podResizeStrategy, ValidatePodResize).
use super::super::field::{Errors, Field};
use super::super::standard;
use super::annotations::MIRROR;
use keelson_machinery::tree::{self, items, same, text};
use keelson_pods::Qos;
use keelson_upstream::{Features, Gate};
use serde_json::Value;

/// Keeps everything but what a resize may change; other containers than the pod has stay, to be refused.
pub fn prepare(object: &mut Value, old: &Value, features: &Features) {
    let lists = ["containers", "initContainers"];
    let names = |v: &Value, list: &str| -> Vec<Value> {
        let containers = items(&v["spec"][list]).iter();
        containers.map(|c| c["name"].clone()).collect()
    };
    if lists.iter().any(|l| names(object, l).len() != names(old, l).len()) {
        return;
    }
    let mut spec = old["spec"].clone();
    if features.has(Gate::InPlacePodLevelResourcesVerticalScaling) {
        tree::keep(&mut spec, &object["spec"], "resources");
    }
    for list in lists {
        if names(object, list) != names(old, list) {
            tree::keep(&mut spec, &object["spec"], list);
            continue;
        }
        let containers = spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for (c, new) in containers.zip(items(&object["spec"][list])) {
            tree::keep(c, new, "resources");
            tree::keep(c, new, "resizePolicy");
        }
    }
    tree::keep(object, old, "status");
    standard::keep_metadata(object, old);
    if let Some(o) = object.as_object_mut() {
        o.insert("spec".into(), spec);
    }
    keelson_machinery::defaults::apply_pod_resources(object, features);
}

pub fn validate(root: &Field, old: &Value, features: &Features, e: &mut Errors) {
    if !old["metadata"]["annotations"][MIRROR].is_null() {
        return root.forbidden("static pods cannot be resized", e);
    }
    if text(&old["spec"]["os"]["name"]) == "windows" {
        return root.forbidden("windows pods cannot be resized", e);
    }
    super::validate(root, e);
    let (object, spec) = (root.value, root.at("spec"));
    if Qos::of(old) != Qos::for_new_pod(object, features) {
        let why = "Pod QOS Class may not change as a result of resizing";
        spec.invalid_as(&text(&object["status"]["qosClass"]).into(), why, e);
    }
    // A kubelet that can resize tells what it gave, where there was something to give.
    let running = items(&old["status"]["containerStatuses"])
        .iter()
        .find(|s| s["state"]["running"].is_object());
    let given = |s: &Value| {
        items(&old["spec"]["containers"])
            .iter()
            .any(|c| c["name"] == s["name"] && !tree::is_empty(&c["resources"]))
    };
    if running.is_some_and(|s| s["resources"].is_null() && given(s)) {
        spec.forbidden("Pod running on node without support for resize", e);
    }
    let as_a_whole = |v: &Value| {
        ["requests", "limits"]
            .iter()
            .any(|k| !tree::is_empty(&v["spec"]["resources"][*k]))
    };
    if as_a_whole(object) || as_a_whole(old) {
        if !features.has(Gate::InPlacePodLevelResourcesVerticalScaling) {
            let why = "resize of pods with pod-level resources is forbidden when \
                InPlacePodLevelResourcesVerticalScalingEnabled feature gate is disabled";
            return root.forbidden(why, e);
        }
        pod_level(&spec, &old["spec"], e);
    }
    if same_containers(&spec, &old["spec"], e) {
        containers(&spec, &old["spec"], e);
    }
}

fn pod_level(spec: &Field, old: &Value, errors: &mut Errors) {
    let resources = spec.at("resources");
    if !resources.is_set() {
        return resources.forbidden("pod-level resources cannot be removed", errors);
    }
    nothing_removed(&resources, &old["resources"], "pod-level resource", errors);
    if !changes_only_cpu_and_memory(resources.value, &old["resources"]) {
        spec.forbidden("only cpu and memory resources are mutable at pod-level", errors);
    }
}

fn nothing_removed(resources: &Field, old: &Value, subject: &str, errors: &mut Errors) {
    for side in ["requests", "limits"] {
        if tree::entries(&old[side]).any(|(name, _)| resources.value[side][name].is_null()) {
            resources
                .at(side)
                .forbidden(&format!("{subject} {side} cannot be removed"), errors);
        }
    }
}

fn same_containers(spec: &Field, old: &Value, errors: &mut Errors) -> bool {
    let before = errors.len();
    for name in ["containers", "initContainers"] {
        let (list, previous) = (spec.at(name), items(&old[name]));
        if list.len() != previous.len() {
            let why = format!("{name} may not be added or removed on resize");
            list.forbidden(&why, errors);
            continue;
        }
        for (c, was) in list.items().zip(previous) {
            if c.value["name"] != was["name"] {
                let why = format!("{name} may not be renamed or reordered on resize");
                c.at("name").forbidden(&why, errors);
            }
        }
    }
    errors.len() == before
}

fn containers(spec: &Field, old: &Value, errors: &mut Errors) {
    let resizes_init_containers = spec.has_gate(Gate::InPlacePodVerticalScalingInitContainers);
    for list in ["initContainers", "containers"] {
        for (container, previous) in spec.at(list).items().zip(items(&old[list])) {
            if same(container.value, previous) {
                continue;
            }
            let is_initial = list == "initContainers";
            let runs_once = is_initial && previous["restartPolicy"] != "Always";
            if runs_once && !resizes_init_containers {
                spec.forbidden("resources for non-sidecar init containers are immutable", errors);
                continue;
            }
            let resources = container.at("resources");
            let policies = &container.value["resizePolicy"];
            nothing_removed(&resources, &previous["resources"], "resource", errors);
            if !changes_only_cpu_and_memory(resources.value, &previous["resources"])
                || !same(policies, &previous["resizePolicy"])
            {
                if !is_initial {
                    spec.forbidden("only cpu and memory resources are mutable", errors);
                } else if resizes_init_containers {
                    container.forbidden(
                        "only cpu and memory resources for init or sidecar containers are mutable",
                        errors,
                    );
                } else {
                    spec.forbidden(
                        "only cpu and memory resources for sidecar containers are mutable",
                        errors,
                    );
                }
            }
            if runs_once
                && items(policies)
                    .iter()
                    .any(|policy| policy["restartPolicy"] == "RestartContainer")
            {
                let why = "non-sidecar init containers with a resize policy of RestartContainer cannot be resized";
                container.forbidden(why, errors);
            }
        }
    }
}

fn changes_only_cpu_and_memory(resources: &Value, old: &Value) -> bool {
    let is_side_unchanged = |side: &str| {
        let mut names = tree::entries(&resources[side]).chain(tree::entries(&old[side]));
        names.all(|(name, _)| name == "cpu" || name == "memory" || same(&resources[side][name], &old[side][name]))
    };
    same(&resources["claims"], &old["claims"]) && is_side_unchanged("requests") && is_side_unchanged("limits")
}
