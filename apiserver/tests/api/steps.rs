//! Requests that are written down in YAML, and answers in a form that can be compared.
use super::harness::{Answer, JSON, User};
use serde_json::Value;

pub fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

/// Sends the request `do` with its `body`, as the user `as` or else as an administrator.
pub async fn send(admin: &User, step: &Value) -> Answer {
    let (verb, path) = step["do"].as_str().unwrap().split_once(' ').unwrap();
    let (method, content_type) = match verb {
        "APPLY" => ("PATCH", "application/apply-patch+yaml"),
        "PATCH" => ("PATCH", "application/merge-patch+json"),
        "STRATEGIC-PATCH" => ("PATCH", "application/strategic-merge-patch+json"),
        "JSON-PATCH" => ("PATCH", "application/json-patch+json"),
        other => (other, JSON),
    };
    let user = step["as"].as_str().unwrap_or("root");
    let group = match user {
        "root" => "system:masters",
        node if node.starts_with("system:node:") => "system:nodes",
        _ => "users",
    };
    let headers = [
        ("content-type", content_type),
        ("accept", step["accept"].as_str().unwrap_or(JSON)),
        ("user-agent", "test"),
        ("impersonate-user", user),
        ("impersonate-group", group),
    ];
    let body = step.get("body").map(Value::to_string).unwrap_or_default();
    admin.send(method.parse().unwrap(), path, &headers, body.into()).await
}

/// One line for each value, without those that differ from run to run.
pub fn flatten(value: &Value, path: &str, lines: &mut Vec<String>) {
    let name = path.rsplit('.').next().unwrap();
    match value {
        _ if ["uid", "resourceVersion", "time", "continue"].contains(&name) || name.ends_with("Timestamp") => {}
        // Their order depends on the second of each write.
        Value::Array(items) if name == "managedFields" => items
            .iter()
            .for_each(|item| flatten(item, &format!("{path}.{}", item["manager"]), lines)),
        Value::Object(members) if !members.is_empty() => members
            .iter()
            .for_each(|(key, member)| flatten(member, &format!("{path}.{key}"), lines)),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .for_each(|(i, item)| flatten(item, &format!("{path}.{i}"), lines)),
        Value::String(text) if text.is_empty() => {}
        Value::String(text) => lines.push(format!("{path}={text}")),
        other => lines.push(format!("{path}={other}")),
    }
}
