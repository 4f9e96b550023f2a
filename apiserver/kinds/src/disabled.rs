//! Drops the fields of features that this version ships disabled, so that every accepted field has an effect.
use keelson_machinery::tree::items;
use serde_json::{Map, Value};

/// Removes each dotted path from `object`, unless `old` uses it. `*` stands for every item of a list or a map.
pub fn drop_fields(object: &mut Value, old: Option<&Value>, paths: &[&str]) {
    for path in paths {
        if has(object, path) && !old.is_some_and(|old| has(old, path)) {
            remove(object, path);
        }
    }
}

fn has(value: &Value, path: &str) -> bool {
    match (path.split_once('.'), value) {
        (_, Value::Null) => false,
        (None, _) => !value[path].is_null(),
        (Some(("*", rest)), Value::Object(map)) => map.values().any(|item| has(item, rest)),
        (Some(("*", rest)), _) => items(value).iter().any(|item| has(item, rest)),
        (Some((key, rest)), _) => has(&value[key], rest),
    }
}

fn remove(value: &mut Value, path: &str) {
    match (path.split_once('.'), value) {
        (None, Value::Object(map)) => drop(map.remove(path)),
        (Some(("*", rest)), Value::Array(list)) => list.iter_mut().for_each(|item| remove(item, rest)),
        (Some(("*", rest)), Value::Object(map)) => map.values_mut().for_each(|item| remove(item, rest)),
        (Some((key, rest)), Value::Object(map)) => {
            let Some(inner) = map.get_mut(key) else { return };
            remove(inner, rest);
            // Upstream drops a lifecycle that has become empty.
            if key == "lifecycle" && inner.as_object().is_some_and(Map::is_empty) {
                map.remove(key);
            }
        }
        _ => {}
    }
}
