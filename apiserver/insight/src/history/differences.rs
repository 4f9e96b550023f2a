//! How two versions of an object differ.

use crate::excerpt;
use keelson_machinery::{codec, meta, tree};
use serde_json::Value;

const FIELDS_NAMED_MAX: usize = 3;

/// An object without what only servers read.
pub fn for_reading(mut object: Value) -> Value {
    if object.is_null() {
        return object;
    }
    meta::unset(&mut object, "managedFields");
    meta::unset(&mut object, "resourceVersion");
    // Embedded JSON stands twice in a tree, and once in its text.
    let mut text = Vec::new();
    codec::value_to_json(&object, &mut text);
    // A tree can take fifty times the memory of its text.
    drop(object);
    serde_json::from_slice(&text).unwrap_or_else(|_| codec::parse_tree(&text).unwrap_or_default())
}

/// Leaves out what follows from any other change.
fn essence(object: &Value) -> Value {
    let mut object = object.clone();
    if let Some(metadata) = object.get_mut("metadata") {
        tree::remove(
            metadata,
            "annotations",
            "kubectl.kubernetes.io/last-applied-configuration",
        );
        if let Some(fields) = metadata.as_object_mut() {
            fields.retain(|key, value| key != "generation" && !tree::is_empty(value));
        }
    }
    object
}

/// As `diff -u` of their YAML. `null` is no object.
pub fn unified(before: &Value, after: &Value) -> String {
    let [before, after] = [before, after].map(|object| match object {
        Value::Null => String::new(),
        object => keelson_yaml::to_string(&essence(object)).unwrap_or_default(),
    });
    keelson_kinds::diff::unified(&before, &after)
}

/// The first changed fields, on one line.
pub fn summary(before: &Value, after: &Value) -> String {
    let (mut fields, mut count) = (Vec::new(), 0);
    walk("", &essence(before), &essence(after), &mut |path, old, new| {
        count += 1;
        if count <= FIELDS_NAMED_MAX {
            fields.push(describe(&excerpt(path.trim_start_matches('.'), 120), old, new));
        }
    });
    fields.extend((count > FIELDS_NAMED_MAX).then(|| format!("{} more", count - FIELDS_NAMED_MAX)));
    fields.join("; ")
}

fn describe(path: &str, old: &Value, new: &Value) -> String {
    let show = |value: &Value| excerpt(&value.as_str().map_or_else(|| value.to_string(), str::to_owned), 60);
    match (old, new) {
        (Value::Null, _) => format!("{path}: {} (added)", show(new)),
        (_, Value::Null) => format!("{path} removed"),
        _ if show(old) == show(new) || old == "(hidden)" => format!("{path} changed"),
        _ => format!("{path}: {} -> {}", show(old), show(new)),
    }
}

fn walk(path: &str, old: &Value, new: &Value, found: &mut dyn FnMut(&str, &Value, &Value)) {
    keelson_machinery::work::step(1 + path.len() / 64);
    match (old, new) {
        _ if old == new => {}
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null)
            if !tree::is_empty(old) || !tree::is_empty(new) =>
        {
            let removed = tree::entries(old).filter(|(key, _)| new.get(key).is_none());
            for (key, _) in tree::entries(new).chain(removed) {
                walk(&format!("{path}.{key:.100}"), &old[key], &new[key], found);
            }
        }
        (Value::Array(a), Value::Array(b)) => {
            (0..a.len().max(b.len())).for_each(|at| walk(&format!("{path}[{at}]"), &old[at], &new[at], found))
        }
        _ => found(path, old, new),
    }
}
