//! Values as messages have them (upstream: cel-go, common/types, `%v`).
use super::{Map, Value, duration_text};
use crate::work;
use keelson_machinery::go_text;
use keelson_machinery::quantity::Format as Suffixes;

/// How deep lists and maps are written.
const DEPTH_MAX: usize = 64;

pub fn show(value: &Value) -> String {
    at(value, 0)
}

fn at(value: &Value, depth: usize) -> String {
    if depth > DEPTH_MAX || work::take_bytes(value.text_bytes()).is_err() {
        return "…".into();
    }
    match value {
        Value::Null => "null".into(),
        Value::Bool(b) => b.to_string(),
        Value::Int(i) => i.to_string(),
        Value::Uint(u) => u.to_string(),
        Value::Double(f) => go_text::float(*f),
        Value::String(text) | Value::Type(text) => text.to_string(),
        Value::Bytes(bytes) => format!("{bytes:?}").replace(',', ""),
        Value::Duration(nanos) => duration_text(*nanos),
        Value::Timestamp(time) => time.to_string(),
        Value::List(list) => {
            let items = list
                .iter()
                .map(|item| item.map_or_else(|e| e.to_string(), |v| at(&v, depth + 1)));
            format!("[{}]", items.collect::<Vec<_>>().join(", "))
        }
        Value::Map(map) => entries(map, depth),
        Value::Optional(None) => "optional.none()".into(),
        Value::Optional(Some(inner)) => format!("optional({})", at(inner, depth + 1)),
        Value::Quantity(quantity) => quantity.to_text(Suffixes::DecimalSi),
        Value::Ip(ip) => ip.to_string(),
        Value::Cidr(ip, bits) => format!("{ip}/{bits}"),
        Value::Url(url) => url.to_string(),
        Value::Semver(version) => version.to_string(),
        Value::Format(format) => format.name.into(),
        Value::Check(..) | Value::Decision(_) => value.type_name().into(),
    }
}

fn entries(map: &Map, depth: usize) -> String {
    let entry = |key: Value| {
        let value = map.get(&key).ok().flatten();
        format!(
            "{}: {}",
            at(&key, depth + 1),
            value.map_or(String::new(), |v| at(&v, depth + 1))
        )
    };
    format!(
        "{{{}}}",
        map.keys().into_iter().map(entry).collect::<Vec<_>>().join(", ")
    )
}
