//! LimitRanger: containers get the default resources of their namespace, and pods and claims must be within its bounds.
mod bounds;

use super::policies::Policies;
use super::{Operation, Plugin, Request};
use keelson_kinds::objects::Objects;
use keelson_machinery::limits::CAUSES_MAX;
use keelson_machinery::size::Size;
use keelson_machinery::status::{ApiError, aggregate};
use keelson_machinery::tree::{child, entries, items, text};
use keelson_machinery::{meta, work};
use serde_json::Value;
use std::sync::Arc;

pub struct LimitRanger {
    ranges: Policies,
}

impl LimitRanger {
    pub fn new(objects: Arc<dyn Objects>) -> Self {
        LimitRanger {
            ranges: Policies::new(objects, "limitranges"),
        }
    }

    /// An object in deletion is exempt, so that a newer LimitRange cannot block the removal of its finalizers.
    async fn ranges(&self, r: &Request<'_>, object: &Value) -> Result<Vec<Value>, ApiError> {
        match r.old.and_then(meta::deletion_timestamp) {
            Some(_) => Ok(Vec::new()),
            None => self.ranges.of(meta::namespace(object)).await,
        }
    }
}

fn sets_pod_resources(r: &Request<'_>) -> bool {
    (r.operation == Operation::Create && r.is("", "pods", "")) || r.is("", "pods", "resize")
}

/// Fills in what the containers do not state, and records it in an annotation. `added` counts over all ranges.
fn apply_defaults(range: &Value, pod: &mut Value, added: &mut Size) -> Result<(), ApiError> {
    let Some(item) = items(&range["spec"]["limits"])
        .iter()
        .find(|item| item["type"] == "Container")
    else {
        return Ok(());
    };
    let mut notes = Vec::new();
    for (list, role) in [
        ("/spec/containers", "container"),
        ("/spec/initContainers", "init container"),
    ] {
        for container in pod
            .pointer_mut(list)
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            for (defaults, side, word) in [
                ("defaultRequest", "requests", "request"),
                ("default", "limits", "limit"),
            ] {
                let filled = fill(container, side, &item[defaults]).join(", ");
                if !filled.is_empty() {
                    added.include(Size::of(&item[defaults]));
                    added.text_bytes += text(&container["name"]).len();
                    added.check()?;
                    notes.push(format!("{filled} {word} for {role} {}", text(&container["name"])));
                }
            }
        }
    }
    if !notes.is_empty() {
        let note = format!("LimitRanger plugin set: {}", notes.join("; "));
        meta::set_annotation(pod, "kubernetes.io/limit-ranger", &note);
    }
    Ok(())
}

/// Returns the sorted names of the resources that were missing.
fn fill<'a>(container: &mut Value, side: &str, defaults: &'a Value) -> Vec<&'a str> {
    let mut filled = Vec::new();
    work::step(1);
    for (name, amount) in entries(defaults) {
        let list = child(container, "resources").and_then(|resources| meta::child_mut(resources, side));
        if let Some(list) = list.filter(|list| !list.contains_key(name)) {
            list.insert(name.clone(), amount.clone());
            filled.push(name.as_str());
        }
    }
    filled.sort_unstable();
    filled
}

#[async_trait::async_trait]
impl Plugin for LimitRanger {
    fn name(&self) -> &'static str {
        "LimitRanger"
    }

    async fn mutate(&self, r: &Request<'_>, object: &mut Value) -> Result<(), ApiError> {
        if sets_pod_resources(r) {
            let mut added = Size::default();
            for range in self.ranges(r, object).await? {
                apply_defaults(&range, object, &mut added)?;
            }
        }
        Ok(())
    }

    async fn validate(&self, r: &Request<'_>, object: &Value) -> Result<(), ApiError> {
        let violations = if sets_pod_resources(r) {
            bounds::pod_violations
        } else if r.operation != Operation::Delete && r.is("", "persistentvolumeclaims", "") {
            bounds::claim_violations
        } else {
            return Ok(());
        };
        for range in self.ranges(r, object).await? {
            let mut found: Vec<String> = items(&range["spec"]["limits"])
                .iter()
                .flat_map(|item| violations(item, object))
                .take(CAUSES_MAX)
                .collect();
            let mut seen = std::collections::HashSet::new();
            found.retain(|violation| seen.insert(violation.clone()));
            if let Some(why) = aggregate(&found) {
                return Err(r.forbidden(object, &why));
            }
        }
        Ok(())
    }
}
