//! What the server itself writes into new pods (upstream: podStrategy.PrepareForCreate).
use super::annotations::APP_ARMOR;
use super::names;
use keelson_machinery::limits::MAPS_MAX;
use keelson_machinery::tree::{self, items, text};
use keelson_pods::Qos;
use keelson_upstream::Features;
use serde_json::{Value, json};
use std::collections::HashMap;

const LABEL_VALUE_BYTES_MAX: usize = 63;

pub fn create(object: &mut Value, features: &Features) {
    keelson_machinery::defaults::apply_pod_resources(object, features);
    grace_period(object);
    let mut status = json!({"phase": "Pending", "qosClass": Qos::for_new_pod(object, features).as_str()});
    if !tree::is_empty(&object["spec"]["schedulingGates"]) {
        status["conditions"] = json!([{
            "type": "PodScheduled", "status": "False", "reason": "SchedulingGated",
            "message": "Scheduling is blocked due to non-empty scheduling gates",
        }]);
    }
    tree::set(object, "metadata", "generation", 1.into());
    if let Some(o) = object.as_object_mut() {
        o.insert("status".into(), status);
    }
    align_account_names(object, None, &["spec"]);
    merge_label_keys(object);
    app_armor(object);
}

/// `serviceAccount` is an older name of `serviceAccountName`: both say the same.
fn one_account(spec: &mut Value, before: Option<&Value>) {
    let (name, older) = (text(&spec["serviceAccountName"]), text(&spec["serviceAccount"]));
    let name = if name.is_empty() { older } else { name }.to_owned();
    // What was written with one name stays so: it would count as a change.
    if before.is_some_and(|b| b["serviceAccount"].is_null() && text(&b["serviceAccountName"]) == name) {
        return;
    }
    if let Some(spec) = spec.as_object_mut().filter(|_| !name.is_empty()) {
        spec.insert("serviceAccount".into(), name.as_str().into());
        spec.insert("serviceAccountName".into(), name.into());
    }
}

/// A negative time to end is the shortest one.
pub fn grace_period(object: &mut Value) {
    if object["spec"]["terminationGracePeriodSeconds"]
        .as_i64()
        .is_some_and(|n| n < 0)
    {
        tree::set(object, "spec", "terminationGracePeriodSeconds", 1.into());
    }
}

/// Gives both names of the ServiceAccount in the pod spec at `at` the same value.
pub fn align_account_names(object: &mut Value, old: Option<&Value>, at: &[&str]) {
    let before = old.map(|old| at.iter().fold(old, |v, key| &v[*key]));
    let mut spec = Some(object);
    for key in at {
        spec = spec.and_then(|v| v.get_mut(*key));
    }
    let Some(spec) = spec else { return };
    one_account(spec, before);
}

/// Schedulers read only selectors: what `matchLabelKeys` and `mismatchLabelKeys` name is added to them.
fn merge_label_keys(pod: &mut Value) {
    let labels = pod["metadata"]["labels"].clone();
    let Some(spec) = pod.get_mut("spec") else { return };
    // Each key becomes a map. With more of them the pod is too large, and the registry refuses it.
    let left = &mut { MAPS_MAX };
    for constraint in list_mut(spec, &["topologySpreadConstraints"]) {
        select(constraint, &labels, left);
    }
    for kind in ["podAffinity", "podAntiAffinity"] {
        let at = |when| ["affinity", kind, when];
        for term in list_mut(spec, &at("requiredDuringSchedulingIgnoredDuringExecution")) {
            select(term, &labels, left);
        }
        for weighted in list_mut(spec, &at("preferredDuringSchedulingIgnoredDuringExecution")) {
            if let Some(term) = weighted.get_mut("podAffinityTerm") {
                select(term, &labels, left);
            }
        }
    }
}

fn list_mut<'a>(v: &'a mut Value, path: &[&str]) -> impl Iterator<Item = &'a mut Value> {
    let mut at = Some(v);
    for key in path {
        at = at.and_then(|v| v.get_mut(*key));
    }
    at.and_then(Value::as_array_mut).into_iter().flatten()
}

fn select(term: &mut Value, labels: &Value, left: &mut usize) {
    let mut added = Vec::new();
    for (keys, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        for key in items(&term[keys]) {
            if added.len() == *left {
                break;
            }
            // A longer value is refused with the labels, and would be copied for each key.
            if let Some(value) = labels
                .get(text(key))
                .filter(|value| text(value).len() <= LABEL_VALUE_BYTES_MAX)
            {
                added.push(json!({"key": key, "operator": operator, "values": [value]}));
            }
        }
    }
    if added.is_empty() || !term["labelSelector"].is_object() {
        return;
    }
    *left -= added.len();
    if let Some(selector) = tree::child(term, "labelSelector") {
        let expressions = selector.entry("matchExpressions").or_insert(Value::Null);
        match expressions.as_array_mut() {
            Some(list) => list.extend(added),
            None => *expressions = added.into(),
        }
    }
}

/// The profile that an AppArmor annotation of earlier versions names, as a field.
pub fn app_armor_profile(annotation: &str) -> Option<Value> {
    match annotation {
        "unconfined" => Some(json!({"type": "Unconfined"})),
        "runtime/default" => Some(json!({"type": "RuntimeDefault"})),
        _ => {
            let name = annotation.strip_prefix("localhost/").filter(|name| !name.is_empty())?;
            let fits = name.trim() == name && name.len() <= names::APP_ARMOR_PROFILE_LENGTH_MAX;
            fits.then(|| json!({"type": "Localhost", "localhostProfile": name}))
        }
    }
}

fn app_armor(pod: &mut Value) {
    let annotations = &pod["metadata"]["annotations"];
    let profiles: HashMap<String, Value> = tree::entries(annotations)
        .filter_map(|(key, value)| {
            let container = key.strip_prefix(APP_ARMOR)?;
            Some((container.to_owned(), app_armor_profile(text(value))?))
        })
        .collect();
    if profiles.is_empty() || text(&pod["spec"]["os"]["name"]) == "windows" {
        return;
    }
    let of_pod = pod["spec"]["securityContext"]["appArmorProfile"].clone();
    for list in ["initContainers", "containers", "ephemeralContainers"] {
        for container in list_mut(pod, &["spec", list]) {
            let named = container["name"].as_str().and_then(|name| profiles.get(name));
            let Some(profile) = named.filter(|profile| **profile != of_pod) else {
                continue;
            };
            if container["securityContext"]["appArmorProfile"].is_null() {
                tree::set(container, "securityContext", "appArmorProfile", profile.clone());
            }
        }
    }
}
