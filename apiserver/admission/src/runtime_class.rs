//! A pod gets what the class of its runtime costs, and goes where the class is (upstream:
//! plugin/pkg/admission/runtimeclass).
use super::{Operation, Plugin, Request, stored_object};
use keelson_kinds::objects::Objects;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, is_empty, items, same, set, text};
use serde_json::Value;
use std::collections::HashMap;
use std::sync::Arc;

/// Tolerations of one key and value that others are compared with. One that only a further one covers stays, to no effect.
const COMPARED_MAX: usize = 16;

pub struct RuntimeClass {
    objects: Arc<dyn Objects>,
}

impl RuntimeClass {
    pub fn new(objects: Arc<dyn Objects>) -> Self {
        RuntimeClass { objects }
    }

    /// Null for a pod that names none.
    async fn class(&self, r: &Request<'_>, pod: &Value) -> Result<Value, ApiError> {
        let Some(name) = pod["spec"]["runtimeClassName"].as_str() else {
            return Ok(Value::Null);
        };
        // Upstream's own client refuses to look these names up.
        let faults = keelson_machinery::names::path_segment(name, false);
        if name.is_empty() {
            return Err(ApiError::new(500, "", "resource name may not be empty"));
        } else if !faults.is_empty() {
            return Err(ApiError::new(
                500,
                "",
                format!("invalid resource name {name:?}: [{}]", faults.join(" ")),
            ));
        }
        let found = stored_object(&self.objects, "node.k8s.io", "runtimeclasses", "", name).await?;
        found.ok_or_else(|| r.forbidden(pod, &format!("pod rejected: RuntimeClass {name:?} not found")))
    }
}

fn is_new_pod(r: &Request<'_>) -> bool {
    r.is("", "pods", "") && r.operation == Operation::Create
}

fn select_nodes(r: &Request<'_>, pod: &mut Value, scheduling: &Value) -> Result<(), ApiError> {
    let mut selector = pod["spec"]["nodeSelector"].as_object().cloned().unwrap_or_default();
    for (key, value) in entries(&scheduling["nodeSelector"]) {
        if let Some(own) = selector.get(key).filter(|own| *own != value) {
            let why = format!(
                "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {}; pod.spec.nodeSelector[{key}] = {}",
                text(value),
                text(own)
            );
            return Err(r.forbidden(pod, &why));
        }
        selector.insert(key.clone(), value.clone());
    }
    if !selector.is_empty() {
        set(pod, "spec", "nodeSelector", selector.into());
    }
    Ok(())
}

/// Whether everything that `t` tolerates is tolerated by `wide` too.
fn covers(wide: &Value, t: &Value) -> bool {
    let (all_keys, operator) = (text(&wide["key"]).is_empty(), text(&wide["operator"]));
    if same(wide, t) {
        return true;
    }
    if text(&wide["key"]) != text(&t["key"]) && !(all_keys && operator == "Exists") {
        return false;
    }
    if !matches!(text(&wide["effect"]), effect if effect.is_empty() || effect == text(&t["effect"])) {
        return false;
    }
    let seconds = |t: &Value| t["tolerationSeconds"].as_i64().unwrap_or(i64::MAX);
    if text(&wide["effect"]) == "NoExecute" && seconds(t) > seconds(wide) {
        return false;
    }
    match operator {
        "Exists" => true,
        "" | "Equal" => text(&t["operator"]) == "Equal" && text(&t["value"]) == text(&wide["value"]),
        _ => false,
    }
}

/// Both lists without what another of their items covers.
fn merged(own: &[Value], of_class: &[Value]) -> Vec<Value> {
    let all: Vec<&Value> = own.iter().chain(of_class).collect();
    // The tolerations that can cover one: those of its key and value, of its key and any value, and of any key.
    let mut groups: HashMap<(&str, Option<&str>), Vec<usize>> = HashMap::new();
    for (i, t) in all.iter().enumerate() {
        let value = (t["operator"] != "Exists").then(|| text(&t["value"]));
        let group = groups.entry((text(&t["key"]), value)).or_default();
        if group.len() < COMPARED_MAX {
            group.push(i);
        }
    }
    let mut is_kept = vec![false; all.len()];
    for (i, t) in all.iter().enumerate() {
        let key = text(&t["key"]);
        let near = [(key, Some(text(&t["value"]))), (key, None), ("", None)];
        let mut others = near.iter().filter_map(|group| groups.get(group)).flatten();
        let counts = |j: usize| if j > i { !same(all[j], t) } else { is_kept[j] };
        let is_covered = others.any(|j| counts(*j) && covers(all[*j], t));
        is_kept[i] = !is_covered;
    }
    let kept = all.into_iter().zip(is_kept).filter(|(_, is_kept)| *is_kept);
    kept.map(|(t, _)| t.clone()).collect()
}

#[async_trait::async_trait]
impl Plugin for RuntimeClass {
    fn name(&self) -> &'static str {
        "RuntimeClass"
    }

    async fn mutate(&self, r: &Request<'_>, pod: &mut Value) -> Result<(), ApiError> {
        if !is_new_pod(r) {
            return Ok(());
        }
        let class = self.class(r, pod).await?;
        let (overhead, scheduling) = (&class["overhead"]["podFixed"], &class["scheduling"]);
        if !class["overhead"].is_null() {
            let own = &pod["spec"]["overhead"];
            if !is_empty(own) && !same(own, overhead) {
                let why = "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead";
                return Err(r.forbidden(pod, why));
            }
            set(pod, "spec", "overhead", overhead.clone());
        }
        if !scheduling.is_null() {
            select_nodes(r, pod, scheduling)?;
            let all = merged(items(&pod["spec"]["tolerations"]), items(&scheduling["tolerations"]));
            set(pod, "spec", "tolerations", all.into());
        }
        Ok(())
    }

    async fn validate(&self, r: &Request<'_>, pod: &Value) -> Result<(), ApiError> {
        if !is_new_pod(r) {
            return Ok(());
        }
        let class = self.class(r, pod).await?;
        let own = &pod["spec"]["overhead"];
        if class["overhead"].is_null() && !is_empty(own) {
            let why = "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead";
            return Err(r.forbidden(pod, why));
        }
        if !class["overhead"].is_null() && !same(own, &class["overhead"]["podFixed"]) {
            let why = "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead";
            return Err(r.forbidden(pod, why));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn tolerations_that_say_nothing_new_are_left_out() {
        let all = json!({"operator": "Exists"});
        let one = json!({"key": "a", "operator": "Exists", "effect": "NoSchedule"});
        let other = json!({"key": "b", "operator": "Equal", "value": "c"});
        let merge = |a: &[&Value], b: &[&Value]| {
            let list = |l: &[&Value]| l.iter().map(|v| (*v).clone()).collect::<Vec<_>>();
            merged(&list(a), &list(b))
        };
        assert_eq!(merge(&[&one], &[&one, &other]), [one.clone(), other.clone()]);
        assert_eq!(merge(&[&one], &[&all, &other]), std::slice::from_ref(&all));
    }
}
