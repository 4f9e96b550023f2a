//! Conditions of a definition (upstream: apiextensions-apiserver, pkg/apihelpers, pkg/controller).
use keelson_machinery::go_text::quote;
use keelson_machinery::meta;
use keelson_machinery::status::{FieldError, aggregate};
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};

/// One condition without its time.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    pub kind: &'static str,
    pub is_true: bool,
    pub reason: &'static str,
    pub message: String,
}

impl Condition {
    pub(super) fn new(kind: &'static str, is_true: bool, reason: &'static str, message: impl Into<String>) -> Self {
        Condition {
            kind,
            is_true,
            reason,
            message: message.into(),
        }
    }
}

/// Whether the condition is there and True.
pub fn is_true(definition: &Value, kind: &str) -> bool {
    let all = items(&definition["status"]["conditions"]);
    all.iter().any(|c| c["type"] == kind && c["status"] == "True")
}

/// Puts a condition into the status; `now` is the time in RFC 3339, which it gets where its status changes. False where
/// nothing changed.
pub fn set_condition(definition: &mut Value, condition: &Condition, now: &str) -> bool {
    let status = definition.as_object_mut().and_then(|d| meta::child_mut(d, "status"));
    let Some(status) = status else { return false };
    let all = status.entry("conditions").or_insert(Value::Null);
    if !all.is_array() {
        *all = json!([]);
    }
    let Some(all) = all.as_array_mut() else { return false };
    let state = if condition.is_true { "True" } else { "False" };
    let new = json!({
        "type": condition.kind, "status": state, "reason": condition.reason, "message": condition.message,
        "lastTransitionTime": now,
    });
    let Some(old) = all.iter_mut().find(|c| c["type"] == condition.kind) else {
        all.push(new);
        return true;
    };
    let is_same = ["status", "reason", "message"]
        .into_iter()
        .all(|key| old[key] == new[key]);
    if is_same {
        return false;
    }
    let time = if old["status"] == new["status"] {
        old["lastTransitionTime"].take()
    } else {
        Value::Null
    };
    *old = new;
    if !time.is_null() {
        old["lastTransitionTime"] = time;
    }
    true
}

/// False where there was none.
pub fn remove_condition(definition: &mut Value, kind: &str) -> bool {
    let all = definition
        .pointer_mut("/status/conditions")
        .and_then(Value::as_array_mut);
    let Some(all) = all else { return false };
    let before = all.len();
    all.retain(|c| c["type"] != kind);
    all.len() < before
}

const APPROVED: &str = "api-approved.kubernetes.io";
const POLICY: &str = "see https://github.com/kubernetes/enhancements/pull/1111";

/// Groups whose definitions need an approval: `k8s.io`, `kubernetes.io`, and those below them.
pub fn is_protected(group: &str) -> bool {
    ["k8s.io", "kubernetes.io"].iter().any(|g| {
        group
            .strip_suffix(g)
            .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    })
}

/// `KubernetesAPIApprovalPolicyConformant`, which only definitions of protected groups have.
pub fn approval(definition: &Value) -> Option<Condition> {
    const KIND: &str = "KubernetesAPIApprovalPolicyConformant";
    if !is_protected(text(&definition["spec"]["group"])) {
        return None;
    }
    let given = meta::annotation(definition, APPROVED).unwrap_or_default();
    let needed = format!("protected groups must have approval annotation {}", quote(APPROVED));
    let is_url = || {
        let host = given.split_once("://").filter(|(scheme, _)| !scheme.is_empty());
        let host = host.map(|(_, rest)| rest.split(['/', '?']).next().unwrap_or_default());
        host.is_some_and(|h| !h.is_empty()) && keelson_machinery::structural::is_request_uri(given)
    };
    Some(if given.is_empty() {
        Condition::new(KIND, false, "MissingAnnotation", format!("{needed}, {POLICY}"))
    } else if given.starts_with("unapproved") {
        Condition::new(
            KIND,
            false,
            "UnapprovedAnnotation",
            format!("not approved: {}", quote(given)),
        )
    } else if is_url() {
        Condition::new(KIND, true, "ApprovedAnnotation", format!("approved in {given}"))
    } else {
        let why = format!("{needed} with either a URL or a reason starting with \"unapproved\", {POLICY}");
        Condition::new(KIND, false, "InvalidAnnotation", why)
    })
}

/// `NonStructuralSchema`, from what is wrong with the schemas of a stored definition; `None` where nothing is, and the
/// condition goes. New definitions with such schemas are refused.
pub fn non_structural(violations: &[FieldError]) -> Option<Condition> {
    let all: Vec<String> = violations.iter().map(ToString::to_string).collect();
    let message = aggregate(&all)?;
    Some(Condition::new("NonStructuralSchema", true, "Violations", message))
}

/// Where the deletion of a definition stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// The first DELETE came.
    Pending,
    InProgress,
    /// With the error that came first.
    ListFailed(String),
    DeleteFailed(String),
    /// Some objects are still there after the wait.
    NotConfirmed(String),
    Completed,
    /// It never had objects.
    NeverEstablished,
}

/// `Terminating`, as the deletion goes on.
pub fn terminating(stage: &Deletion) -> Condition {
    let (is_true, reason, message) = match stage {
        Deletion::Pending => (
            true,
            "InstanceDeletionPending",
            "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon".into(),
        ),
        Deletion::InProgress => (
            true,
            "InstanceDeletionInProgress",
            "CustomResource deletion is in progress".into(),
        ),
        Deletion::ListFailed(why) => (
            true,
            "InstanceDeletionFailed",
            format!("could not list instances: {why}"),
        ),
        Deletion::DeleteFailed(why) => (
            true,
            "InstanceDeletionFailed",
            format!("could not issue all deletes: {why}"),
        ),
        Deletion::NotConfirmed(why) => (
            true,
            "InstanceDeletionCheck",
            format!("could not confirm zero CustomResources remaining: {why}"),
        ),
        Deletion::Completed => (false, "InstanceDeletionCompleted", "removed all instances".into()),
        Deletion::NeverEstablished => (false, "NeverEstablished", "resource was never established".into()),
    };
    Condition::new("Terminating", is_true, reason, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_keeps_its_time_until_its_status_changes() {
        let mut d = json!({});
        let mut c = terminating(&Deletion::Pending);
        assert!(set_condition(&mut d, &c, "1"));
        assert!(!set_condition(&mut d, &c, "2"));
        c.reason = "Other";
        assert!(set_condition(&mut d, &c, "3"));
        assert_eq!(d["status"]["conditions"][0]["lastTransitionTime"], "1");
        assert!(is_true(&d, "Terminating"));
        assert!(set_condition(&mut d, &terminating(&Deletion::Completed), "4"));
        assert_eq!(d["status"]["conditions"][0]["lastTransitionTime"], "4");
        assert!(remove_condition(&mut d, "Terminating") && !remove_condition(&mut d, "Terminating"));
    }

    #[test]
    fn protected_groups_need_an_approval() {
        let told = |group: &str, value: &str| {
            let d = json!({"spec": {"group": group}, "metadata": {"annotations": {APPROVED: value}}});
            approval(&d).map(|c| (c.is_true, c.reason))
        };
        assert_eq!(told("example.com", ""), None);
        assert_eq!(told("notk8s.io", ""), None);
        assert_eq!(told("x.k8s.io", ""), Some((false, "MissingAnnotation")));
        assert_eq!(
            told("kubernetes.io", "unapproved, an experiment"),
            Some((false, "UnapprovedAnnotation"))
        );
        assert_eq!(
            told("k8s.io", "https://github.com/x"),
            Some((true, "ApprovedAnnotation"))
        );
        assert_eq!(told("k8s.io", "github.com/x"), Some((false, "InvalidAnnotation")));
        assert_eq!(told("k8s.io", "https:///x"), Some((false, "InvalidAnnotation")));
    }

    #[test]
    fn violations_are_told_together() {
        let one = FieldError::required("spec.a", "must not be empty");
        assert_eq!(non_structural(&[]), None);
        let said = |all: &[FieldError]| non_structural(all).map(|c| c.message).unwrap_or_default();
        assert_eq!(
            said(std::slice::from_ref(&one)),
            "spec.a: Required value: must not be empty"
        );
        assert_eq!(
            said(&[one.clone(), one]),
            "[spec.a: Required value: must not be empty, spec.a: Required value: must not be empty]"
        );
    }
}
