//! What may change in a pod that exists (upstream: ValidatePodUpdate, ValidatePodEphemeralContainersUpdate).
use super::super::field::{Errors, Field};
use super::super::{diff, internal};
use super::annotations::{self, MIRROR};
use keelson_machinery::tree::{self, items, same, text};
use serde_json::Value;
use std::collections::{HashMap, HashSet};

const UPDATABLE: &str = "`spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

pub fn main(root: &Field, old: &Value, e: &mut Errors) {
    super::validate(root, e);
    let (metadata, spec, before) = (root.at("metadata"), root.at("spec"), &old["spec"]);
    annotations::unchanged(&metadata.at("annotations"), &old["metadata"]["annotations"], e);
    for list in ["containers", "initContainers"] {
        let containers = spec.at(list);
        if containers.len() != items(&before[list]).len() {
            containers.forbidden("pod updates may not add or remove containers", e);
            return;
        }
    }
    let deadline = spec.at("activeDeadlineSeconds");
    match (deadline.int(), before["activeDeadlineSeconds"].as_i64()) {
        (Some(new), _) if !(0..=i64::from(i32::MAX)).contains(&new) => {
            deadline.within(0, i64::from(i32::MAX), e);
            return;
        }
        (Some(new), Some(old)) if new > old => {
            deadline.invalid("must be less than or equal to previous value", e);
            return;
        }
        (None, Some(_)) => deadline.invalid("must not update from a positive integer to nil value", e),
        _ => {}
    }
    only_added_tolerations(&spec.at("tolerations"), &before["tolerations"], e);
    only_removed_gates(&spec.at("schedulingGates"), &before["schedulingGates"], e);
    if spec.value == before {
        return;
    }
    let mut compared = spec.value.clone();
    for list in ["containers", "initContainers"] {
        let containers = compared
            .get_mut(list)
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten();
        for (c, b) in containers.zip(items(&before[list])) {
            tree::keep(c, b, "image");
        }
    }
    for key in ["activeDeadlineSeconds", "tolerations", "schedulingGates"] {
        tree::keep(&mut compared, before, key);
    }
    let grace = "terminationGracePeriodSeconds";
    if before[grace].as_i64().is_some_and(|n| n < 0) && compared[grace] == 1 {
        tree::keep(&mut compared, before, grace);
    }
    if !items(&before["schedulingGates"]).is_empty() {
        // Still gated: it may be directed to fewer nodes.
        only_added_selectors(&spec.at("nodeSelector"), &before["nodeSelector"], e);
        tree::keep(&mut compared, before, "nodeSelector");
        let affinity = spec.at("affinity");
        only_narrowed(&affinity.at("nodeAffinity"), &before["affinity"]["nodeAffinity"], e);
        tree::keep_in(&mut compared, before, "affinity", "nodeAffinity");
    }
    let diff = differences("core.v1.PodSpec", before, &compared);
    if !diff.is_empty() {
        let why = format!("pod updates may not change fields other than {UPDATABLE}\n{diff}");
        spec.forbidden(&why, e);
    }
}

/// Empty where there are none: an empty list is none, but a source or a hook that says nothing is one.
fn differences(kind: &str, old: &Value, new: &Value) -> String {
    let (old, new) = (internal::lines(kind, old), internal::lines(kind, new));
    let without_empty = |text: &str| text.replace("\": []", "\": null").replace("\": {}", "\": null");
    if without_empty(&old) == without_empty(&new) {
        return String::new();
    }
    diff::unified(&old, &new)
}

fn only_added_tolerations(list: &Field, old: &Value, errors: &mut Errors) {
    // The seconds of a toleration may change.
    fn fixed(toleration: &Value) -> [&str; 4] {
        ["key", "operator", "value", "effect"].map(|key| text(&toleration[key]))
    }
    let kept: HashSet<_> = items(list.value).iter().map(fixed).collect();
    if !items(old).iter().all(|t| kept.contains(&fixed(t))) {
        let why = "existing toleration can not be modified except its tolerationSeconds";
        list.forbidden(why, errors);
    }
}

fn only_removed_gates(list: &Field, old: &Value, errors: &mut Errors) {
    let before = tree::by_key(old, "name");
    // Of one that is there twice, upstream names the last.
    let names = items(list.value).iter().map(|gate| text(&gate["name"]));
    let last: HashMap<&str, usize> = names.zip(0..).collect();
    for (i, gate) in list.items().enumerate() {
        let name = gate.at("name");
        if last.get(name.text()) == Some(&i) && !before.contains_key(name.text()) {
            let name_text = name.text();
            let why = format!("only deletion is allowed, but found new scheduling gate '{name_text}'");
            name.forbidden(&why, errors);
        }
    }
}

fn only_added_selectors(selector: &Field, old: &Value, errors: &mut Errors) {
    if tree::entries(old).any(|(k, v)| selector.value[k] != *v) {
        let why = "only additions to spec.nodeSelector are allowed (no mutations or deletions)";
        selector.invalid(why, errors);
    }
}

fn only_narrowed(affinity: &Field, old: &Value, errors: &mut Errors) {
    let (required, before) = (affinity.at(REQUIRED), items(&old[REQUIRED]["nodeSelectorTerms"]));
    let terms = required.at("nodeSelectorTerms");
    if !before.is_empty() && before.len() != terms.len() {
        let why = "no additions/deletions to non-empty NodeSelectorTerms list are allowed";
        return terms.invalid(why, errors);
    }
    for (term, was) in terms.items().zip(before) {
        let lists = ["matchExpressions", "matchFields"];
        let selected_nothing = lists.iter().all(|l| items(&was[*l]).is_empty());
        let extends = |list: &&str| items(&term.value[*list]).starts_with(items(&was[*list]));
        let selects = lists.iter().any(|l| term.at(l).len() > 0);
        if (selected_nothing && selects) || !lists.iter().all(extends) {
            term.invalid("only additions are allowed (no mutations or deletions)", errors);
        }
    }
}

pub fn ephemeral(root: &Field, old: &Value, e: &mut Errors) {
    if !old["metadata"]["annotations"][MIRROR].is_null() {
        return root.forbidden("static pods do not support ephemeral containers", e);
    }
    super::validate(root, e);
    let spec = root.at("spec");
    let list = spec.at("ephemeralContainers");
    let named = tree::by_key(list.value, "name");
    for before in items(&old["spec"]["ephemeralContainers"]) {
        if e.is_full() {
            break;
        }
        let name = text(&before["name"]);
        match named.get(name) {
            None => {
                let why = format!("existing ephemeral containers {name:?} may not be removed\n");
                list.forbidden(&why, e);
            }
            Some(now) if !same(now, before) => {
                let diff = differences("core.v1.EphemeralContainer", before, now);
                let why = format!("existing ephemeral containers {name:?} may not be changed\n{diff}");
                list.forbidden(&why, e);
            }
            Some(_) => {}
        }
    }
}
