//! Reads and sets the standard conditions in a status that is handled as JSON.

use keelson_machinery::tree::items;
use serde_json::{Value, json};

/// Returns the condition of a type, or null.
pub fn find<'a>(status: &'a Value, kind: &str) -> &'a Value {
    let mut conditions = items(&status["conditions"]).iter();
    conditions
        .find(|condition| condition["type"] == kind)
        .unwrap_or(&Value::Null)
}

/// Returns a condition without its time.
pub fn new(kind: &str, holds: bool, reason: &str, message: &str) -> Value {
    json!({"type": kind, "status": if holds { "True" } else { "False" }, "reason": reason, "message": message})
}

/// Adds a condition, or replaces the one of its type. Its time changes only with its status.
pub fn set(status: &mut Value, mut condition: Value) {
    let mut conditions = items(&status["conditions"]).to_vec();
    let old = conditions.iter_mut().find(|old| old["type"] == condition["type"]);
    condition["lastTransitionTime"] = match &old {
        Some(old) if old["status"] == condition["status"] => old["lastTransitionTime"].clone(),
        _ => json!(super::time::now()),
    };
    match old {
        Some(old) => *old = condition,
        None => conditions.push(condition),
    }
    status["conditions"] = conditions.into();
}
