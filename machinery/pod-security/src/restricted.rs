//! The checks that the level `restricted` adds to `baseline`.

use crate::pod::{Pod, items, joined, named, quoted, uses, violation};
use crate::{Violation, baseline};
use keelson_machinery::tree::text;
use serde_json::Value;
use std::collections::BTreeSet;

const VOLUME_TYPES: [&str; 9] = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

/// The complaint about containers that neither set a field nor inherit it from the pod.
fn unset(pod: &Pod<'_>, field: &str, wanted: &str) -> Option<String> {
    if !pod.spec["securityContext"][field].is_null() {
        return None;
    }
    let who = pod.containers_where(field, &Value::is_null).subject()?;
    Some(format!("pod or {who} must set securityContext.{field}{wanted}"))
}

pub fn privilege_escalation(pod: &Pod<'_>) -> Option<Violation> {
    if pod.is_windows() {
        return None;
    }
    let who = pod
        .containers_where("allowPrivilegeEscalation", &|value| value != false)
        .subject()?;
    violation(
        "allowPrivilegeEscalation != false",
        format!("{who} must set securityContext.allowPrivilegeEscalation=false"),
    )
}

pub fn capabilities(pod: &Pod<'_>) -> Option<Violation> {
    if pod.is_windows() {
        return None;
    }
    let keeping = pod.containers_where("capabilities", &|value| {
        !items(&value["drop"]).any(|name| name == "ALL")
    });
    let kept = keeping
        .subject()
        .map(|who| format!(r#"{who} must set securityContext.capabilities.drop=["ALL"]"#));
    let added = baseline::added_capabilities(pod, &["NET_BIND_SERVICE"]);
    violation("unrestricted capabilities", joined(kept.into_iter().chain(added), "; "))
}

pub fn proc_mount(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.find_in_contexts("procMount", &|value| {
        (value != "Default").then(|| text(value).to_owned())
    });
    let (who, values) = (found.subject()?, quoted(&found.values));
    violation(
        "procMount",
        format!("{who} must not set securityContext.procMount to {values}"),
    )
}

pub fn volumes(pod: &Pod<'_>) -> Option<Violation> {
    let (mut names, mut types) = (Vec::new(), BTreeSet::new());
    for volume in items(&pod.spec["volumes"]) {
        let source = volume
            .as_object()
            .into_iter()
            .flatten()
            .find(|(_, source)| source.is_object());
        let kind = source.map_or("unknown", |(kind, _)| kind);
        if !VOLUME_TYPES.contains(&kind) {
            names.push(text(&volume["name"]));
            types.insert(kind);
        }
    }
    if names.is_empty() {
        return None;
    }
    let (who, what) = (named("volume", &names), named("restricted volume type", types));
    violation("restricted volume types", format!("{who} {} {what}", uses(names.len())))
}

pub fn run_as_non_root(pod: &Pod<'_>) -> Option<Violation> {
    if pod.has_user_namespace() {
        return None;
    }
    let detail = match pod.contexts_where("runAsNonRoot", &|value| value == false).subject() {
        Some(who) => format!("{who} must not set securityContext.runAsNonRoot=false"),
        None => unset(pod, "runAsNonRoot", "=true")?,
    };
    violation("runAsNonRoot != true", detail)
}

pub fn run_as_user(pod: &Pod<'_>) -> Option<Violation> {
    if pod.has_user_namespace() {
        return None;
    }
    let who = pod
        .contexts_where("runAsUser", &|value| value.as_f64() == Some(0.0))
        .subject()?;
    violation("runAsUser=0", format!("{who} must not set runAsUser=0"))
}

pub fn seccomp(pod: &Pod<'_>) -> Option<Violation> {
    const WANTED: &str = r#".type to "RuntimeDefault" or "Localhost""#;
    if pod.is_windows() {
        return None;
    }
    baseline::seccomp(pod).or_else(|| violation("seccompProfile", unset(pod, "seccompProfile", WANTED)?))
}
