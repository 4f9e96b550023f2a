//! Custom resources as text: upstream holds them in maps, so that their keys are sorted, and not in the order of types.
use super::raw_json::{self, FIELDS_V1, FIELDS_V1_TEXT, put_canonical, put_string};
use serde_json::{Map, Value};

const VERSION: &str = "resourceVersion";

/// Appends the JSON of a custom resource.
pub fn custom_to_json(object: &Value, out: &mut Vec<u8>) {
    members(object, "", None, out, &mut plain);
}

/// As [`custom_to_json`] with an empty resourceVersion; returns the place of its digits in `out`. Copies of an object
/// that differ in their version alone are made by putting it there.
pub fn custom_to_json_with_gap(object: &Value, out: &mut Vec<u8>) -> usize {
    let mut gap = None;
    members(object, "", None, out, &mut |key, value, out| {
        if key != "metadata" {
            return plain(key, value, out);
        }
        members(value, key, Some(VERSION), out, &mut |key, value, out| {
            if key == VERSION {
                out.extend_from_slice(b"\"\"");
                gap = Some(out.len() - 1);
            } else {
                plain(key, value, out);
            }
        });
    });
    // An object without metadata is not stored; its end is as good as any place.
    gap.unwrap_or(out.len())
}

/// A value that stands under `key`, alone or in a list.
fn plain(key: &str, value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Array(items) => {
            out.push(b'[');
            for (i, item) in items.iter().enumerate() {
                if i > 0 {
                    out.push(b',');
                }
                plain(key, item, out);
            }
            out.push(b']');
        }
        Value::Object(_) => members(value, key, None, out, &mut plain),
        _ => put_canonical(value, out),
    }
}

/// The members of an object that stands under `key`, by name; `extra` is one that is there in any case. Only an entry of
/// `managedFields` has an original (see [`raw_json`]): elsewhere every name is the user's.
fn members(
    object: &Value,
    key: &str,
    extra: Option<&str>,
    out: &mut Vec<u8>,
    member: &mut dyn FnMut(&str, &Value, &mut Vec<u8>),
) {
    let nothing = Map::new();
    let map = object.as_object().unwrap_or(&nothing);
    let mut all: Vec<(&str, &Value, Option<&str>)> = Vec::with_capacity(map.len() + 1);
    for (name, value) in map {
        if key != "managedFields" || name != FIELDS_V1_TEXT {
            all.push((name, value, None));
        } else if !map.contains_key(FIELDS_V1) {
            all.push((FIELDS_V1, value, value.as_str()));
        }
    }
    if let Some(extra) = extra.filter(|e| !map.contains_key(*e)) {
        all.push((extra, &Value::Null, None));
    }
    all.sort_by_key(|m| m.0);
    out.push(b'{');
    for (i, (name, value, text)) in all.into_iter().enumerate() {
        if i > 0 {
            out.push(b',');
        }
        put_string(name, out);
        out.push(b':');
        match text {
            Some(text) => raw_json::put_original(text, out),
            None => member(name, value, out),
        }
    }
    out.push(b'}');
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_name_that_begins_with_nul_is_a_name() {
        let object = json!({"spec": {"\0a": "}", "\0b": 1, "b": 2, "\0fieldsV1": "1"}});
        let mut text = Vec::new();
        custom_to_json(&object, &mut text);
        assert_eq!(serde_json::from_slice::<Value>(&text).ok(), Some(object));
    }

    #[test]
    fn the_version_fits_into_its_place() {
        let object = json!({"apiVersion": "a.b/v1", "kind": "K", "data": {"resourceVersion": ""},
            "metadata": {"name": "n", "resourceVersion": "3", "uid": "u", "annotations": {"resourceVersion": "\"\""}}});
        let mut text = Vec::new();
        let at = custom_to_json_with_gap(&object, &mut text);
        text.splice(at..at, *b"42");
        let text = String::from_utf8(text).unwrap_or_default();
        let wanted = r#"{"apiVersion":"a.b/v1","data":{"resourceVersion":""},"kind":"K","metadata":{"annotations":{"resourceVersion":"\"\""},"name":"n","resourceVersion":"42","uid":"u"}}"#;
        assert_eq!(text, wanted);
    }
}
