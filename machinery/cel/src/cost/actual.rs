//! What a call did cost, by its arguments and its result.
use super::range::scaled;
use super::{NEW_LIST, REGEX, TEXT};
use crate::value::{Error, Map, Value};
use crate::work;

/// Reads a part of something that is there already.
pub fn is_cheap(function: &str) -> bool {
    matches!(
        function,
        "masked"
            | "prefixLength"
            | "family"
            | "isUnspecified"
            | "isLoopback"
            | "isLinkLocalMulticast"
            | "isLinkLocalUnicast"
            | "isGlobalUnicast"
            | "format.named"
            | "sign"
            | "asInteger"
            | "isInteger"
            | "asApproximateFloat"
            | "isGreaterThan"
            | "isLessThan"
            | "compareTo"
            | "add"
            | "sub"
            | "major"
            | "minor"
            | "patch"
            | "getScheme"
            | "getHostname"
            | "getHost"
            | "getPort"
            | "getEscapedPath"
            | "getQuery"
    )
}

/// Comparisons of text, which may have to look at all of it.
pub fn is_comparison(id: &str) -> bool {
    matches!(
        id,
        "equals"
            | "not_equals"
            | "less_string"
            | "less_bytes"
            | "less_equals_string"
            | "less_equals_bytes"
            | "greater_string"
            | "greater_bytes"
            | "greater_equals_string"
            | "greater_equals_bytes"
    )
}

fn size(value: &Value) -> u64 {
    match value {
        Value::Optional(Some(inner)) => size(inner),
        value => value.size().unwrap_or(1),
    }
}
fn text(count: u64) -> u64 {
    scaled(count, TEXT)
}
fn regex(string: u64, pattern: u64) -> u64 {
    scaled(string + 1, TEXT).saturating_mul(scaled(pattern, REGEX))
}

/// Of `sort` and the like, which compare each item with each.
fn squared(list: &Value) -> u64 {
    let Value::List(items) = list else { return 1 };
    let is_text = matches!(items.get(0), Some(Ok(Value::String(_) | Value::Bytes(_))));
    let factor = if is_text { 2.0 + TEXT } else { 2.0 };
    let count = items.len() as u64;
    (count.saturating_mul(count) as f64 * factor) as u64 + 1 + NEW_LIST
}

/// Of functions that look at every part of a value.
fn traversal(value: &Value) -> u64 {
    if work::take(1).is_err() {
        return u64::MAX;
    }
    match value {
        Value::String(text) => (text.len() as f64 * TEXT) as u64,
        Value::Bytes(bytes) => (bytes.len() as f64 * TEXT) as u64,
        Value::List(list) => list
            .iter()
            .map(|item| item.map_or(1, |v| traversal(&v)))
            .fold(0, u64::saturating_add),
        Value::Map(map) => entries(map),
        _ => 1,
    }
}
fn entries(map: &Map) -> u64 {
    let value = |key: &Value| map.get(key).ok().flatten().map_or(1, |v| traversal(&v));
    map.keys()
        .iter()
        .map(|key| traversal(key).saturating_add(value(key)))
        .fold(0, u64::saturating_add)
}

/// What only depends on the arguments is known before the call, for which they may be taken away.
pub fn call_cost(function: &str, id: &str, args: &[Value]) -> Option<u64> {
    let of = |i: usize| args.get(i).map_or(1, size);
    Some(match (id, function) {
        ("list_slice" | "list_reverse", _) | (_, "join") => return None,
        ("lists_range", _) => match args {
            [Value::Int(count)] => (*count).max(0) as u64 + 1 + NEW_LIST,
            _ => 1,
        },
        ("list_flatten", _) => {
            let depth = match args.get(1) {
                Some(Value::Int(depth)) => *depth as f64,
                _ => 1.0,
            };
            (of(0) as f64 * depth) as u64 + 1 + NEW_LIST
        }
        ("list_distinct" | "list_sort" | "list_sort_text", _) => args.first().map_or(1, squared),
        ("list_sort_by" | "list_sort_by_text", _) => args.get(1).map_or(1, squared),
        ("list_sets_contains_list" | "list_sets_intersects_list", _) => 1 + of(0).saturating_mul(of(1)),
        ("list_sets_equivalent_list", _) => 1 + of(0).saturating_mul(of(1)).saturating_mul(2),
        (_, "isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf") => args.first().map_or(0, traversal),
        (_, "url" | "lowerAscii" | "upperAscii" | "substring" | "trim" | "jsonpatch.escapeKey") => text(of(0)),
        (_, "replace" | "split" | "ip.isCanonical") => scaled(of(0), 2.0 * TEXT),
        (_, "find" | "findAll") => regex(of(0), of(1)),
        // An expression can afford two access checks.
        (_, "check") => 350_000,
        (_, "fieldSelector" | "labelSelector") => {
            NEW_LIST + text(of(1)) + of(1).div_ceil(2) * (NEW_LIST + super::NEW_OBJECT)
        }
        ("cidr_ip", _) => 1,
        (_, "cidr" | "isIP" | "isCIDR" | "ip" | "quantity" | "isQuantity" | "semver" | "isSemver") => text(of(0)),
        (_, "containsIP" | "containsCIDR") => {
            let mut cost = text(2 * of(0));
            if function == "containsCIDR" {
                cost += text(of(0)) + 1;
            }
            if id.ends_with("_string") {
                cost += text(of(1));
            }
            cost
        }
        (_, "validate") => match args.first() {
            Some(Value::Format(format)) => regex(of(1), format.regex_chars),
            _ => 1,
        },
        (_, "_==_") if args.first().is_some_and(is_native) => 1,
        ("starts_with_string" | "ends_with_string" | "string_to_bytes" | "bytes_to_string", _) => text(of(0)),
        ("strings_quote" | "string_format", _) => text(of(0)),
        ("in_list", _) => of(1),
        (id, _) if is_comparison(id) => text(of(0).min(of(1))),
        ("add_string" | "add_bytes", _) => text(of(0) + of(1)),
        ("matches_string", _) => regex(of(0), of(1)),
        ("contains_string", _) => text(of(0)).saturating_mul(text(of(1))),
        _ => 1,
    })
}

/// What a call did cost that is known by its result. An error counts as one item, as upstream has it.
pub fn result_cost(function: &str, result: Result<&Value, &Error>) -> u64 {
    match (function, result) {
        ("join", Ok(text)) => scaled(size(text), 2.0 * TEXT),
        ("join", Err(_)) => 1,
        (_, result) => result.map_or(1, size) + 1 + NEW_LIST,
    }
}

fn is_native(value: &Value) -> bool {
    matches!(
        value,
        Value::Quantity(_) | Value::Ip(_) | Value::Cidr(..) | Value::Format(_) | Value::Url(_) | Value::Semver(_)
    )
}
