//! Lists that are sets or maps hold each thing once (upstream: pkg/apiserver/schema/listtype).
use super::path::Path;
use super::{Additional, Schema};
use crate::go_text::shown;
use crate::schema::ListType;
use crate::status::{FieldError, FieldErrors};
use crate::work;
use serde_json::{Map, Value};
use std::collections::HashMap;

/// Items of set and map lists that are there twice; of each thing the second one is told. On an update upstream asks
/// this only where the old object had none.
pub fn duplicates(schema: &Schema, object: &Value) -> Vec<FieldError> {
    let mut errors = FieldErrors::new();
    within(schema, object, &Path::Root, &mut errors);
    errors.into_iter().collect()
}

fn within(schema: &Schema, value: &Value, path: &Path, errors: &mut FieldErrors) {
    if schema.lacks.unique_lists {
        return;
    }
    match value {
        Value::Object(map) => {
            for (name, value) in map {
                if let Some(below) = schema.properties.get(name) {
                    within(below, value, &Path::Key(path, name), errors);
                } else if let Additional::Of(below) = &schema.additional {
                    within(below, value, &Path::InMap(path, name), errors);
                }
            }
        }
        Value::Array(items) => {
            match schema.list_type {
                Some(ListType::Set) => twice(items, Value::clone, path, errors),
                Some(ListType::Map) => by_keys(schema, items, path, errors),
                _ => {}
            }
            if let Some(below) = schema.items.as_deref() {
                for (i, item) in items.iter().enumerate() {
                    within(below, item, &Path::Index(path, i), errors);
                }
            }
        }
        _ => {}
    }
}

/// `what` is the part of an item by which it counts as the same.
fn twice(items: &[Value], what: impl Fn(&Value) -> Value, path: &Path, errors: &mut FieldErrors) {
    if items.len() < 2 {
        return;
    }
    let mut seen: HashMap<String, usize> = HashMap::with_capacity(items.len());
    for (i, item) in items.iter().enumerate() {
        let what = what(item);
        let count = seen.entry(what.to_string()).or_default();
        *count += 1;
        if *count == 2 {
            errors.push_with(|| FieldError {
                field: Path::Index(path, i).to_string(),
                reason: "FieldValueDuplicate",
                message: format!("Duplicate value: {}", shown(&what)),
            });
        }
    }
}

fn by_keys(schema: &Schema, items: &[Value], path: &Path, errors: &mut FieldErrors) {
    let mut others = items.iter().enumerate();
    if let Some((i, item)) = others.find(|(_, item)| !(item.is_object() || item.is_null())) {
        errors.push_with(|| FieldError {
            field: Path::Index(path, i).to_string(),
            reason: "FieldValueInvalid",
            message: format!(
                "Invalid value: {}: must be an object for an array of list-type map",
                shown(item)
            ),
        });
        return;
    }
    // Items without a key are the same in that.
    let keys = |item: &Value| {
        work::step(schema.list_keys.len());
        let keys = schema.list_keys.iter();
        let found = keys.filter_map(|key| item.get(key).map(|value| (key.clone(), value.clone())));
        Value::Object(Map::from_iter(found))
    };
    twice(items, keys, path, errors);
}
