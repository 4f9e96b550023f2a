//! Annotations of pods that mean something (upstream: ValidatePodSpecificAnnotations).
use super::super::field::{Errors, Field};
use super::super::meta::ANNOTATIONS_BYTES_MAX;
use super::spec::tolerations;
use keelson_machinery::status::FieldError;
use keelson_machinery::tree::text;
use serde_json::Value;
use std::cell::LazyCell;
use std::collections::HashSet;

pub const MIRROR: &str = "kubernetes.io/config.mirror";
const TOLERATIONS: &str = "scheduler.alpha.kubernetes.io/tolerations";
const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";
pub const SECCOMP: &str = "seccomp.security.alpha.kubernetes.io/pod";
pub const SECCOMP_OF_CONTAINER: &str = "container.seccomp.security.alpha.kubernetes.io/";
pub const APP_ARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";

/// `containers` are all of the pod, of each sort.
pub fn check(annotations: &Field, spec: &Field, containers: &[Field], errors: &mut Errors) {
    if annotations.key(MIRROR).is_set() && spec.at("nodeName").text().is_empty() {
        let why = "must set spec.nodeName if mirror pod annotation is set";
        annotations.key(MIRROR).invalid(why, errors);
    }
    let old_tolerations = annotations.key(TOLERATIONS).text();
    // A longer one is refused with all annotations.
    if (1..=ANNOTATIONS_BYTES_MAX).contains(&old_tolerations.len()) {
        match serde_json::from_str::<Value>(old_tolerations) {
            Ok(list) => tolerations(&Field::root(&list), errors),
            Err(why) => annotations.invalid_as(&TOLERATIONS.into(), &why.to_string(), errors),
        }
    }
    let cost = annotations.key(DELETION_COST);
    let is_cost = |text: &str| {
        let first = text.starts_with('-') || text == "0" || text.starts_with(|c| matches!(c, '1'..='9'));
        first && text.parse::<i32>().is_ok()
    };
    if cost.is_set() && !is_cost(cost.text()) {
        cost.invalid("must be a 32bit integer", errors);
    }
    let names: LazyCell<HashSet<&str>, _> =
        LazyCell::new(|| containers.iter().map(|c| text(&c.value["name"])).collect());
    for (key, value) in annotations.entries() {
        if key == SECCOMP || key.starts_with(SECCOMP_OF_CONTAINER) {
            seccomp(annotations, key, value.text(), errors);
        }
        if let Some(name) = key.strip_prefix(APP_ARMOR) {
            if !names.contains(name) {
                value.invalid_as(&name.into(), "container not found", errors);
            }
            let profile = value.text();
            if !matches!(profile, "" | "runtime/default" | "unconfined") && !profile.starts_with("localhost/") {
                value.invalid(&format!("invalid AppArmor profile name: {profile:?}"), errors);
            }
        }
    }
}

fn seccomp(annotations: &Field, key: &str, profile: &str, errors: &mut Errors) {
    let why = match profile {
        "runtime/default" | "docker/default" | "unconfined" => return,
        _ => match profile.strip_prefix("localhost/") {
            None => "must be a valid seccomp profile",
            Some(path) if path.starts_with('/') => "must be a relative path",
            Some(path) if path.split('/').any(|part| part == "..") => "must not contain '..'",
            Some(_) => return,
        },
    };
    let at = format!("{annotations}.{key}");
    errors.push(FieldError::invalid(at, &profile.into(), why));
}

/// Seccomp and AppArmor profiles may be said twice, by an annotation and by a field, but then alike.
pub fn agree_with_fields(annotations: &Field, spec: &Field, containers: &[Field], errors: &mut Errors) {
    let of_pod = spec.at("securityContext");
    agree("seccomp", SECCOMP, annotations, &of_pod.at("seccompProfile"), errors);
    for container in containers {
        let (name, sc) = (container.at("name").text(), container.at("securityContext"));
        let key = format!("{SECCOMP_OF_CONTAINER}{name}");
        agree("seccomp", &key, annotations, &sc.at("seccompProfile"), errors);
        let own = sc.at("appArmorProfile");
        let inherited = own.with(&of_pod.value["appArmorProfile"]);
        let profile = if own.is_set() { own } else { inherited };
        agree("apparmor", &format!("{APP_ARMOR}{name}"), annotations, &profile, errors);
    }
}

fn agree(what: &str, key: &str, annotations: &Field, profile: &Field, errors: &mut Errors) {
    let annotation = annotations.key(key);
    if !profile.is_set() || !annotation.is_set() {
        return;
    }
    let said = annotation.text();
    let local = said.strip_prefix("localhost/");
    let same = match profile.at("type").text() {
        "Unconfined" => said == "unconfined",
        "RuntimeDefault" => said == "runtime/default" || (what == "seccomp" && said == "docker/default"),
        "Localhost" => local.is_some(),
        _ => return,
    };
    if !same {
        let why = format!("{what} type in annotation and field must match");
        profile.at("type").forbidden(&why, errors);
    } else if local.is_some_and(|path| path != profile.at("localhostProfile").text()) {
        let why = format!("{what} profile in annotation and field must match");
        profile.at("localhostProfile").forbidden(&why, errors);
    }
}

/// Annotations that an update may not touch.
pub fn unchanged(annotations: &Field, old: &Value, errors: &mut Errors) {
    let fixed = |key: &str| match key {
        MIRROR => Some("mirror pod annotation"),
        _ if key.starts_with(APP_ARMOR) => Some("AppArmor annotations"),
        _ => None,
    };
    for (key, before) in old.as_object().into_iter().flatten() {
        if let (Some(what), true) = (fixed(key), annotations.key(key).value != before) {
            let why = format!("may not remove or update {what}");
            annotations.key(key).forbidden(&why, errors);
        }
    }
    for (key, value) in annotations.entries() {
        if let (Some(what), true) = (fixed(key), old[key].is_null()) {
            value.forbidden(&format!("may not add {what}"), errors);
        }
    }
}
