//! Reads API objects as JSON. The API server has validated them, so a missing field reads as empty.

use k8s_openapi::api::core::v1::ObjectReference;
use keelson_client::DynamicObject;
use keelson_machinery::tree;
use serde_json::Value;

/// Typed access to the fields of a JSON object.
pub trait Fields {
    /// A string, or `default` if the field is absent.
    fn text_or<'a>(&'a self, field: &str, default: &'a str) -> &'a str;
    /// The items of a list.
    fn list(&self, field: &str) -> &[Value];
    /// The fields that are strings.
    fn entries(&self) -> impl Iterator<Item = (&str, &str)>;
    /// A port or a status code.
    fn number(&self, field: &str) -> Option<u16>;
    /// A string.
    fn text(&self, field: &str) -> &str {
        self.text_or(field, "")
    }
    /// The items of a list of strings.
    fn texts(&self, field: &str) -> Vec<&str> {
        self.list(field).iter().filter_map(Value::as_str).collect()
    }
}

impl Fields for Value {
    fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        tree::entries(self).filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)))
    }
    fn text_or<'a>(&'a self, field: &str, default: &'a str) -> &'a str {
        self[field].as_str().unwrap_or(default)
    }
    fn list(&self, field: &str) -> &[Value] {
        tree::items(&self[field])
    }
    fn number(&self, field: &str) -> Option<u16> {
        self[field].as_u64()?.try_into().ok()
    }
}

/// The parts that all objects have.
pub trait Parts {
    /// `metadata.name`.
    fn name(&self) -> &str;
    /// Empty for a cluster-scoped object.
    fn namespace(&self) -> &str;
    /// A top-level field, or null.
    fn part(&self, field: &str) -> &Value;
    /// The object as the subject of an Event.
    fn reference(&self) -> ObjectReference;
    /// `spec`, or null.
    fn spec(&self) -> &Value {
        self.part("spec")
    }
}

impl Parts for DynamicObject {
    fn name(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }
    fn namespace(&self) -> &str {
        self.metadata.namespace.as_deref().unwrap_or_default()
    }
    fn part(&self, field: &str) -> &Value {
        self.data.get(field).unwrap_or(&Value::Null)
    }
    fn reference(&self) -> ObjectReference {
        ObjectReference {
            api_version: Some(self.api_version.clone()),
            kind: Some(self.kind.clone()),
            name: self.metadata.name.clone(),
            namespace: self.metadata.namespace.clone(),
            uid: self.metadata.uid.clone(),
            ..Default::default()
        }
    }
}

/// Whether `actual` has everything that `wanted` has. It may have more fields, such as the server's defaults.
pub fn is_applied(wanted: &Value, actual: &Value) -> bool {
    match wanted {
        Value::Object(fields) => fields.iter().all(|(name, value)| is_applied(value, &actual[name])),
        Value::Array(items) => {
            let actual = tree::items(actual);
            items.len() == actual.len()
                && items
                    .iter()
                    .zip(actual)
                    .all(|(wanted, actual)| is_applied(wanted, actual))
        }
        _ => wanted == actual,
    }
}
