//! Kinds that keep pods running by a template (upstream: pkg/apis/apps/validation, pkg/registry/apps).
use super::field::{Errors, Field};
use super::{Context, meta, names, pod, standard};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use keelson_machinery::labels::Selector;
use keelson_machinery::tree::{self, same};
use serde_json::Value;

mod daemonset;
mod deployment;
mod replicationcontroller;
mod revision;
mod statefulset;

pub use daemonset::DaemonSet;
pub use deployment::{Deployment, ReplicaSet};
pub use replicationcontroller::ReplicationController;
pub use revision::ControllerRevision;
pub use statefulset::StatefulSet;

/// Where the pod's spec stands in most of these kinds.
const POD_SPEC: [&str; 3] = ["spec", "template", "spec"];

/// Keeps of the template's fields those that have an effect.
fn prepare_for_create(c: &Context<'_>, object: &mut Value) {
    standard::prepare_for_create(c, object);
    pod::prepare::align_account_names(object, None, &POD_SPEC);
}

fn prepare_for_update(c: &Context<'_>, object: &mut Value, old: &Value) {
    if c.subresource.is_empty() {
        pod::prepare::align_account_names(object, Some(old), &POD_SPEC);
    }
    standard::prepare_for_update(c, object, old);
}

/// What `labels` a selector must match; a selector that is absent selects nothing.
pub(super) fn selects(selector: &Value, labels: &Value) -> Option<bool> {
    if selector.is_null() {
        return Some(false);
    }
    let parsed = serde_json::from_value::<LabelSelector>(selector.clone()).ok()?;
    let parsed = Selector::from_structured(&parsed).ok()?;
    Some(parsed.is_empty() || parsed.matches(|k| labels[k].as_str()))
}

/// Whether the selector is there, says something, and selects the template's pods.
fn selector(spec: &Field, what: &str, errors: &mut Errors) {
    let s = spec.at("selector");
    if s.is_set() {
        meta::label_selector(&s, errors);
        if tree::is_empty(s.value) {
            s.invalid(&format!("empty selector is invalid for {what}"), errors);
        }
    } else {
        s.required("", errors);
    }
    let template = spec.at("template");
    match selects(s.value, &template.value["metadata"]["labels"]) {
        None if what == "statefulset" => s.wrong(&s.value.to_string(), errors),
        None => s.invalid("invalid label selector", errors),
        Some(true) => {}
        Some(false) => selects_others(&template, errors),
    }
}

pub(super) fn selects_others(template: &Field, errors: &mut Errors) {
    let metadata = template.at("metadata");
    let why = "`selector` does not match template `labels`";
    metadata.at("labels").invalid(why, errors);
}

/// Only Jobs let their pods end.
fn always_restarts(template: &Field, kind: &str, errors: &mut Errors) {
    let spec = template.at("spec");
    spec.at("restartPolicy").supported(&["Always"], errors);
    let deadline = spec.at("activeDeadlineSeconds");
    if deadline.is_set() {
        let why = format!("activeDeadlineSeconds in {kind} is not Supported");
        deadline.forbidden(&why, errors);
    }
}

/// A count or a percentage; returns the number.
pub(super) fn count_or_percent(field: &Field, errors: &mut Errors) -> i64 {
    match field.value {
        Value::String(text) => match names::percent(text) {
            Ok(percent) => percent,
            Err(why) => {
                field.invalid(why, errors);
                text.parse().unwrap_or(0)
            }
        },
        _ => {
            field.not_negative(errors);
            field.int().unwrap_or(0)
        }
    }
}

pub(super) fn at_most_100_percent(field: &Field, errors: &mut Errors) {
    if names::percent(field.text()).is_ok_and(|percent| percent > 100) {
        field.invalid("must not be greater than 100%", errors);
    }
}

/// Counts of a status that are part of another one.
fn parts_of(status: &Field, whole: &str, shown: &str, parts: &[&str], errors: &mut Errors) {
    let total = status.at(whole).int().unwrap_or(0);
    for part in parts {
        let count = status.at(part).int().unwrap_or(0);
        if count > total {
            let why = format!("cannot be greater than {shown}");
            status.at(part).invalid_as(&count.into(), &why, errors);
        }
    }
}

fn collisions(status: &Field, old: &Value, errors: &mut Errors) {
    let count = status.at("collisionCount");
    let now = count.int().unwrap_or(0);
    if old["status"]["collisionCount"]
        .as_i64()
        .is_some_and(|before| now < before)
    {
        count.invalid_as(&now.into(), "cannot be decremented", errors);
    }
}

fn immutable_selector(spec: &Field, old: &Value, errors: &mut Errors) {
    spec.at("selector").immutable(&old["spec"]["selector"], errors);
}

/// The name becomes part of the pods' names and hostnames.
pub(super) fn name_warning(object: &Value, found: &mut Vec<String>) {
    let wrong = names::dns_label(tree::text(&object["metadata"]["name"]));
    if !wrong.is_empty() {
        found.push(format!(
            "metadata.name: this is used in Pod names and hostnames, which can result in surprising behavior; a DNS label is recommended: [{}]",
            wrong.join(" ")
        ));
    }
}

/// Whether the writer is to be warned of the template: a new one, or one of a changed object.
pub(super) fn is_news(c: &Context<'_>, object: &Value, old: Option<&Value>) -> bool {
    let generation = |v: &Value| v["metadata"]["generation"].clone();
    c.subresource.is_empty() && old.is_none_or(|old| !same(&generation(object), &generation(old)))
}

fn template_warnings(c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
    let mut found = Vec::new();
    if is_news(c, object, old) {
        let root = Field::root(object);
        pod::warnings::of_spec(&root.at("spec").at("template"), &mut found);
    }
    found
}

/// Runs `change` on all of an object but the status of a StatefulSet's claim templates. Upstream drops no field there, so a
/// disabled one still counts as a change of the immutable templates.
pub(crate) fn keep_status_of_claim_templates(object: &mut Value, change: impl FnOnce(&mut Value)) {
    let templates = keelson_machinery::tree::items(&object["spec"]["volumeClaimTemplates"]);
    let statuses: Vec<_> = templates.iter().map(|template| template["status"].clone()).collect();
    change(object);
    for (index, status) in statuses.into_iter().enumerate() {
        if let Some(place) = object.pointer_mut(&format!("/spec/volumeClaimTemplates/{index}/status")) {
            *place = status;
        }
    }
}
