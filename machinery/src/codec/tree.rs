//! From a tree to JSON text, with the fields in the order of Go's types.
use super::{raw_json, text};
use crate::resources;
use crate::schema::{self, Field, JSON_SCHEMA_PROPS, Kind, Shape, Type};
use serde_json::{Map, Value};

/// The order of members where no type is known (a Table, the server's version); all others follow by name.
const FIRST: [&str; 7] = [
    "kind",
    "apiVersion",
    "metadata",
    "name",
    "type",
    "format",
    "description",
];

/// Any value. An object that says its kind is written as this kind.
pub(super) fn write(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Object(map) => match type_of(map) {
            Some(t) => message(t, map, out),
            None => untyped(map, out),
        },
        Value::Array(items) => list(items, out, write),
        Value::String(s) => text::put_string(s.as_bytes(), out),
        scalar => raw_json::put_canonical(scalar, out),
    }
}

fn type_of(map: &Map<String, Value>) -> Option<&'static Type> {
    let kind = map.get("kind")?.as_str()?;
    let api_version = map.get("apiVersion").and_then(Value::as_str).unwrap_or("");
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    resources::type_of(group, version, kind)
        .or_else(|| resources::type_of("meta.k8s.io", "v1", kind))
        .map(schema::get)
}

fn untyped(map: &Map<String, Value>, out: &mut Vec<u8>) {
    let rank = |name: &str| FIRST.iter().position(|f| *f == name).unwrap_or(FIRST.len());
    // An original without a value beside it is the field.
    let entries = map
        .iter()
        .filter_map(|(name, value)| match raw_json::original_of(name) {
            Some(field) if map.contains_key(field) => None,
            Some(field @ raw_json::FIELDS_V1) => Some((field, value, value.as_str())),
            _ => Some((name.as_str(), value, None)),
        });
    let mut entries: Vec<(&str, &Value, Option<&str>)> = entries.collect();
    entries.sort_by_key(|(name, ..)| (rank(name), *name));
    let mut members = Members::begin(out);
    for (name, value, text) in entries {
        match text {
            Some(text) => raw_json::put_original(text, members.next(name)),
            None => write(value, members.next(name)),
        }
    }
    members.end();
}

/// The members of an object that is being written.
struct Members<'o> {
    out: &'o mut Vec<u8>,
    count: usize,
}

impl<'o> Members<'o> {
    fn begin(out: &'o mut Vec<u8>) -> Self {
        out.push(b'{');
        Members { out, count: 0 }
    }
    /// Where the value of the next member goes.
    fn next(&mut self, name: &str) -> &mut Vec<u8> {
        if self.count > 0 {
            self.out.push(b',');
        }
        self.count += 1;
        text::put_string(name.as_bytes(), self.out);
        self.out.push(b':');
        self.out
    }
    fn end(self) {
        self.out.push(b'}');
    }
}

fn list(items: &[Value], out: &mut Vec<u8>, each: impl Fn(&Value, &mut Vec<u8>)) {
    out.push(b'[');
    for (i, item) in items.iter().enumerate() {
        if i > 0 {
            out.push(b',');
        }
        each(item, out);
    }
    out.push(b']');
}

fn message(t: &'static Type, map: &Map<String, Value>, out: &mut Vec<u8>) {
    let mut members = Members::begin(out);
    for name in ["kind", "apiVersion"] {
        if let (Some(value), None) = (map.get(name), t.field(name)) {
            write(value, members.next(name));
        }
    }
    fields(t, map, &mut members);
    let originals = map.keys().filter(|k| raw_json::is_original(k)).count();
    if members.count + originals < map.len() {
        let known = |name: &str| matches!(name, "kind" | "apiVersion") || t.field(name).is_some();
        for (name, value) in map.iter().filter(|(k, _)| !known(k) && !raw_json::is_original(k)) {
            write(value, members.next(name));
        }
    }
    members.end();
}

fn fields(t: &'static Type, map: &Map<String, Value>, members: &mut Members) {
    for field in t.fields {
        if let (true, Some(id)) = (field.is_inlined(), field.message()) {
            fields(schema::get(id), map, members);
        } else if let Some(text) = raw_json::lone_text(map, field) {
            raw_json::put_original(text, members.next(field.json));
        } else if let Some(value) = map.get(field.json) {
            field_value(field, map, value, members.next(field.json));
        }
    }
}

fn field_value(field: &'static Field, map: &Map<String, Value>, value: &Value, out: &mut Vec<u8>) {
    let raw = |item: Option<usize>, value: &Value, out: &mut Vec<u8>| {
        raw_json::put_compact(&raw_json::text_of(map, field, item, value), out);
    };
    match (field.shape, value) {
        (Shape::List, Value::Array(items)) if raw_json::is_raw(field.kind) => {
            out.push(b'[');
            for (i, item) in items.iter().enumerate() {
                if i > 0 {
                    out.push(b',');
                }
                raw(Some(i), item, out);
            }
            out.push(b']');
        }
        _ if raw_json::is_raw(field.kind) => raw(None, value, out),
        (Shape::List, Value::Array(items)) => list(items, out, |item, out| of_kind(field.kind, item, out)),
        (Shape::Map, Value::Object(entries)) => {
            let mut members = Members::begin(out);
            for (name, item) in entries {
                of_kind(field.kind, item, members.next(name));
            }
            members.end();
        }
        _ => of_kind(field.kind, value, out),
    }
}

fn of_kind(kind: Kind, value: &Value, out: &mut Vec<u8>) {
    match (kind, value) {
        (Kind::Message(id), Value::Object(map)) => message(schema::get(id), map, out),
        (Kind::SchemaOrArray | Kind::SchemaOrBool | Kind::SchemaOrStrings, Value::Object(map)) => {
            message(schema::get(JSON_SCHEMA_PROPS), map, out);
        }
        (Kind::SchemaOrArray, Value::Array(items)) => list(items, out, |item, out| of_kind(kind, item, out)),
        _ => write(value, out),
    }
}
