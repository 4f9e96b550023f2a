//! Rules on metadata that hold for every kind (upstream: apimachinery/pkg/api/validation/objectmeta.go).
use super::Kind;
use super::field::{Errors, Field};
use super::names::{self, Rule};
use keelson_machinery::tree::{items, same, text, text_set};
use serde_json::Value;

/// All annotations of an object, keys and values.
pub const ANNOTATIONS_BYTES_MAX: usize = 256 * 1024;

pub fn validate(resource: &Kind, rule: Rule, object: &Value) -> Errors {
    let mut errors = Errors::new();
    let (root, e) = (Field::root(object), &mut errors);
    let m = root.at("metadata");
    of_new(resource.namespaced, rule, &m, e);
    standard_finalizers(resource, &m.at("finalizers"), e);
    errors
}

/// What holds for the metadata `m` of every new object, custom and embedded ones too.
pub fn of_new(namespaced: bool, rule: Rule, m: &Field, e: &mut Errors) {
    let prefix = m.at("generateName");
    if !prefix.text().is_empty() {
        prefix.each(rule.check(prefix.text(), true), e);
    }
    let name = m.at("name");
    if name.text().is_empty() {
        name.required("name or generateName is required", e);
    } else {
        name.each(rule.check(name.text(), false), e);
    }
    let namespace = m.at("namespace");
    match (namespaced, namespace.text().is_empty()) {
        (true, true) => namespace.required("", e),
        (true, false) => namespace.valid(names::dns_label, e),
        (false, false) => namespace.forbidden("not allowed on this type", e),
        (false, true) => {}
    }
    common(m, e);
    finalizers(&m.at("finalizers"), e);
}

pub fn validate_update(resource: &Kind, _rule: Rule, object: &Value, old: &Value) -> Errors {
    let mut errors = Errors::new();
    let (root, e) = (Field::root(object), &mut errors);
    let (m, o) = (root.at("metadata"), &old["metadata"]);
    of_changed(&m, o, e);
    if !same(&m.value["finalizers"], &o["finalizers"]) {
        standard_finalizers(resource, &m.at("finalizers"), e);
    }
    errors
}

/// What holds for the metadata `m` of every changed object; `o` is what it was.
pub fn of_changed(m: &Field, o: &Value, e: &mut Errors) {
    if !o["deletionTimestamp"].is_null() {
        let new = items(&m.value["finalizers"]).iter();
        let before = text_set(&o["finalizers"]);
        let mut extra: Vec<&str> = new.map(text).filter(|f| !before.contains(f)).collect();
        extra.sort_unstable();
        if !extra.is_empty() {
            let list = extra.iter().map(|f| format!("{f:?}")).collect::<Vec<_>>().join(", ");
            let why = "no new finalizers can be added if the object is being deleted, found new finalizers";
            m.at("finalizers").forbidden(&format!("{why} []string{{{list}}}"), e);
        }
    }
    let version = m.at("resourceVersion");
    if version.text().is_empty() {
        version.invalid_as(&"".into(), "must be specified for an update", e);
    }
    let generation = m.at("generation").int().unwrap_or(0);
    if generation < o["generation"].as_i64().unwrap_or(0) {
        m.at("generation")
            .invalid_as(&generation.into(), "must not be decremented", e);
    }
    for key in [
        "name",
        "namespace",
        "uid",
        "creationTimestamp",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
    ] {
        m.at(key).immutable(&o[key], e);
    }
    common(m, e);
    if !same(&m.value["finalizers"], &o["finalizers"]) {
        finalizers(&m.at("finalizers"), e);
    }
}

fn common(m: &Field, errors: &mut Errors) {
    m.at("generation").not_negative(errors);
    labels(&m.at("labels"), errors);
    annotations(&m.at("annotations"), errors);
    owners(&m.at("ownerReferences"), errors);
}

pub fn label_key(key: &Field, errors: &mut Errors) {
    key.valid(names::qualified_name, errors);
}

/// Validates only the labels and annotations of an object.
pub fn labels_and_annotations(object: &Value) -> Errors {
    let (root, mut errors) = (Field::root(object), Errors::new());
    labels(&root.at("metadata").at("labels"), &mut errors);
    annotations(&root.at("metadata").at("annotations"), &mut errors);
    errors
}

pub fn labels(map: &Field, errors: &mut Errors) {
    for (key, value) in map.entries() {
        for why in names::qualified_name(key) {
            map.invalid_as(&key.into(), &why, errors);
        }
        for why in names::label_value(value.text()) {
            map.invalid_as(&value.text().into(), &why, errors);
        }
    }
}

pub fn label_selector(selector: &Field, errors: &mut Errors) {
    labels(&selector.at("matchLabels"), errors);
    for r in selector.at("matchExpressions").items() {
        let values = r.at("values");
        match r.at("operator").text() {
            "In" | "NotIn" if values.len() == 0 => {
                values.required("must be specified when `operator` is 'In' or 'NotIn'", errors);
            }
            "Exists" | "DoesNotExist" if values.len() > 0 => {
                let why = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
                values.forbidden(why, errors);
            }
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            other => r
                .at("operator")
                .invalid_as(&other.into(), "not a valid selector operator", errors),
        }
        label_key(&r.at("key"), errors);
        for value in values.items() {
            value.valid(names::label_value, errors);
        }
    }
}

pub fn annotations(map: &Field, errors: &mut Errors) {
    let mut size = 0;
    for (key, value) in map.entries() {
        for why in names::qualified_name(&key.to_lowercase()) {
            map.invalid_as(&key.into(), &why, errors);
        }
        size += key.len() + value.text().len();
    }
    if size > ANNOTATIONS_BYTES_MAX {
        map.too_long(ANNOTATIONS_BYTES_MAX, errors);
    }
}

fn owners(list: &Field, errors: &mut Errors) {
    let mut controller: Option<String> = None;
    for r in list.value.as_array().into_iter().flatten() {
        // Upstream says the list, and not which of its items.
        let r = list.with(r);
        let version = r.at("apiVersion");
        if version.text().is_empty() || version.text().ends_with('/') {
            version.invalid_as(&version.text().into(), "version must not be empty", errors);
        }
        for key in ["kind", "name", "uid"] {
            if r.at(key).text().is_empty() {
                r.at(key).invalid_as(&"".into(), "must not be empty", errors);
            }
        }
        let kind = r.at("kind").text();
        if version.text() == "v1" && kind == "Event" {
            r.invalid("/v1, Kind=Event is disallowed from being an owner", errors);
        }
        if r.at("controller").is_true() {
            let this = format!("{kind}/{}", r.at("name").text());
            match &controller {
                None => controller = Some(this),
                Some(_) if errors.is_full() => {}
                Some(first) => list.invalid(
                    &format!("Only one reference can have Controller set to true. Found \"true\" in references for {first} and {this}"),
                    errors,
                ),
            }
        }
    }
}

fn finalizers(list: &Field, errors: &mut Errors) {
    let names = items(list.value);
    for f in names {
        for why in names::qualified_name(text(f)) {
            list.invalid_as(f, &why, errors);
        }
    }
    let has = |name: &str| names.iter().any(|f| f == name);
    if has("orphan") && has("foregroundDeletion") {
        let why = "finalizer orphan and foregroundDeletion cannot be both set";
        list.invalid(why, errors);
    }
}

/// The name of a finalizer says whose it is, but for the few of the API itself.
pub fn finalizer_name(f: &Field, errors: &mut Errors) {
    let name = f.text();
    if !name.contains('/') && !matches!(name, "kubernetes" | "orphan" | "foregroundDeletion") {
        let why = "name is neither a standard finalizer name nor is it fully qualified";
        f.invalid(why, errors);
    }
}

fn standard_finalizers(resource: &Kind, list: &Field, errors: &mut Errors) {
    // The groups that upstream keeps apart from its core do not ask this.
    let apart = matches!(
        &*resource.group,
        "coordination.k8s.io"
            | "node.k8s.io"
            | "policy"
            | "apiextensions.k8s.io"
            | "apiregistration.k8s.io"
            | "admissionregistration.k8s.io"
    );
    if !apart && !resource.is("", "events") {
        list.items().for_each(|f| finalizer_name(&f, errors));
    }
}
