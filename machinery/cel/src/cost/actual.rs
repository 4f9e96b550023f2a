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

/// The cost of a call by its arguments, which the call may take away. `None` if it depends on the result.
pub type Price = Option<fn(&[Value]) -> u64>;

/// The price of a function. `id` names the one signature that fits, and is empty if that is known only at the run.
pub fn price(function: &str, id: &str) -> Price {
    fn of(args: &[Value], index: usize) -> u64 {
        args.get(index).map_or(1, size)
    }
    fn comparison(args: &[Value]) -> u64 {
        text(of(args, 0).min(of(args, 1)))
    }
    fn contains_ip(args: &[Value]) -> u64 {
        text(2 * of(args, 0))
    }
    fn contains_cidr(args: &[Value]) -> u64 {
        contains_ip(args) + text(of(args, 0)) + 1
    }
    let of_text: fn(&[Value]) -> u64 = |args| text(of(args, 0));
    Some(match (id, function) {
        ("list_slice" | "list_reverse", _) | (_, "join") => return None,
        ("lists_range", _) => |args| match args {
            [Value::Int(count)] => (*count).max(0) as u64 + 1 + NEW_LIST,
            _ => 1,
        },
        ("list_flatten", _) => |args| {
            let depth = match args.get(1) {
                Some(Value::Int(depth)) => *depth as f64,
                _ => 1.0,
            };
            ((of(args, 0) as f64 * depth) as u64).saturating_add(1 + NEW_LIST)
        },
        ("list_distinct" | "list_sort" | "list_sort_text", _) => |args| args.first().map_or(1, squared),
        ("list_sort_by" | "list_sort_by_text", _) => |args| args.get(1).map_or(1, squared),
        ("list_sets_contains_list" | "list_sets_intersects_list", _) => {
            |args| 1 + of(args, 0).saturating_mul(of(args, 1))
        }
        ("list_sets_equivalent_list", _) => |args| 1 + of(args, 0).saturating_mul(of(args, 1)).saturating_mul(2),
        (_, "isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf") => |args| args.first().map_or(0, traversal),
        (_, "url" | "lowerAscii" | "upperAscii" | "substring" | "trim" | "jsonpatch.escapeKey") => of_text,
        (_, "replace" | "split" | "ip.isCanonical") => |args| scaled(of(args, 0), 2.0 * TEXT),
        ("matches_string", _) | (_, "find" | "findAll") => |args| regex(of(args, 0), of(args, 1)),
        // An expression can afford two access checks.
        (_, "check") => |_| 350_000,
        (_, "fieldSelector" | "labelSelector") => {
            |args| NEW_LIST + text(of(args, 1)) + of(args, 1).div_ceil(2) * (NEW_LIST + super::NEW_OBJECT)
        }
        ("cidr_ip", _) => |_| 1,
        (_, "cidr" | "isIP" | "isCIDR" | "ip" | "quantity" | "isQuantity" | "semver" | "isSemver") => of_text,
        (_, "containsIP") if id.ends_with("_string") => |args| contains_ip(args) + text(of(args, 1)),
        (_, "containsIP") => contains_ip,
        (_, "containsCIDR") if id.ends_with("_string") => |args| contains_cidr(args) + text(of(args, 1)),
        (_, "containsCIDR") => contains_cidr,
        (_, "validate") => |args| match args.first() {
            Some(Value::Format(format)) => regex(of(args, 1), format.regex_chars),
            _ => 1,
        },
        (_, "_==_") => |args| {
            if args.first().is_some_and(is_native) {
                1
            } else {
                comparison(args)
            }
        },
        ("starts_with_string" | "ends_with_string" | "string_to_bytes" | "bytes_to_string", _) => of_text,
        ("strings_quote" | "string_format", _) => of_text,
        ("in_list", _) => |args| of(args, 1),
        (id, _) if is_comparison(id) => comparison,
        ("add_string" | "add_bytes", _) => |args| text(of(args, 0) + of(args, 1)),
        ("contains_string", _) => |args| text(of(args, 0)).saturating_mul(text(of(args, 1))),
        _ => |_| 1,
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
