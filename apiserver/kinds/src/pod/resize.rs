//! Changed resources of a pod that exists (upstream: podResizeStrategy, ValidatePodResize).
use super::super::field::{Errors, Field};
use super::super::standard;
use super::annotations::MIRROR;
use keelson_machinery::tree::{self, items, same, text};
use keelson_pods::Qos;
use serde_json::Value;

/// Keeps everything but what a resize may change; other containers than the pod has stay, to be refused.
pub fn prepare(object: &mut Value, old: &Value) {
    let lists = ["containers", "initContainers"];
    let names = |v: &Value, list: &str| -> Vec<Value> {
        let containers = items(&v["spec"][list]).iter();
        containers.map(|c| c["name"].clone()).collect()
    };
    if lists.iter().any(|l| names(object, l).len() != names(old, l).len()) {
        return;
    }
    let mut spec = old["spec"].clone();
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
}

pub fn validate(root: &Field, old: &Value, e: &mut Errors) {
    if !old["metadata"]["annotations"][MIRROR].is_null() {
        return root.forbidden("static pods cannot be resized", e);
    }
    if text(&old["spec"]["os"]["name"]) == "windows" {
        return root.forbidden("windows pods cannot be resized", e);
    }
    super::validate(root, e);
    let (object, spec) = (root.value, root.at("spec"));
    if Qos::of(old) != Qos::from_spec(object) {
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
        let why = "resize of pods with pod-level resources is forbidden when InPlacePodLevelResourcesVerticalScalingEnabled feature gate is disabled";
        root.forbidden(why, e);
    } else if same_containers(&spec, &old["spec"], e) {
        containers(&spec, &old["spec"], e);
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
    for name in ["initContainers", "containers"] {
        for (c, was) in spec.at(name).items().zip(items(&old[name])) {
            let initial = name == "initContainers";
            let runs_on = !initial || text(&was["restartPolicy"]) == "Always";
            for what in ["requests", "limits"] {
                let (given, previous) = (c.at("resources"), &was["resources"][what]);
                if runs_on && tree::entries(previous).any(|(k, _)| given.value[what][k].is_null()) {
                    let what_of = what.trim_end_matches('s');
                    let why = format!("resource {what_of}s cannot be removed");
                    given.at(what).forbidden(&why, errors);
                }
            }
            let mut compared = c.value.clone();
            if runs_on {
                keep_cpu_and_memory(&mut compared, was);
            }
            if !same(&compared, was) {
                let why = match (initial, runs_on) {
                    (false, _) => "only cpu and memory resources are mutable",
                    (true, true) => "only cpu and memory resources for sidecar containers are mutable",
                    (true, false) => "resources for non-sidecar init containers are immutable",
                };
                spec.forbidden(why, errors);
            }
        }
    }
}

/// Leaves in `container` the changes that no resize may make.
fn keep_cpu_and_memory(container: &mut Value, old: &Value) {
    tree::remove(container, "resources", "claims");
    for what in ["requests", "limits"] {
        for resource in ["cpu", "memory"] {
            let before = &old["resources"][what][resource];
            let Some(resources) = tree::child(container, "resources") else {
                return;
            };
            let list = resources
                .entry(what)
                .or_insert_with(|| Value::Object(Default::default()));
            if let Some(list) = list.as_object_mut() {
                match before {
                    Value::Null => list.remove(resource),
                    before => list.insert(resource.into(), before.clone()),
                };
            }
        }
    }
}
