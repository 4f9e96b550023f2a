//! Operators that are functions to the type checker. Those that do not need all of their operands, and access to fields
//! and items, are evaluated by the program itself.
use super::Row;
use crate::syntax::ast::operators as op;
use crate::value::{Error, Evaluated, Value, compare, equal};
use std::cmp::Ordering;

/// Numbers compare across their types.
const NUMBERS: &str = "(int, int) | (int, double) | (int, uint) | (uint, uint) | (uint, double) | (uint, int) | \
                       (double, double) | (double, int) | (double, uint) -> bool";

pub(super) const ROWS: &[Row] = &[
    (op::CONDITIONAL, "conditional", "(bool, A, A) -> A", elsewhere),
    (op::AND, "logical_and", "(bool, bool) -> bool", elsewhere),
    (op::OR, "logical_or", "(bool, bool) -> bool", elsewhere),
    (op::NOT, "logical_not", "(bool) -> bool", not),
    (
        op::NOT_STRICTLY_FALSE,
        "not_strictly_false",
        "(bool) -> bool",
        elsewhere,
    ),
    (op::EQUALS, "equals", "(A, A) -> bool", equals),
    (op::NOT_EQUALS, "not_equals", "(A, A) -> bool", differs),
    ("_<_", "", "(bool, bool) -> bool", less),
    ("_<_", "", NUMBERS, less),
    ("_<_", "less_string", "(string, string) -> bool", less),
    ("_<_", "less_bytes", "(bytes, bytes) -> bool", less),
    ("_<_", "", "(timestamp, timestamp) -> bool", less),
    ("_<_", "", "(duration, duration) -> bool", less),
    ("_<=_", "", "(bool, bool) -> bool", at_most),
    ("_<=_", "", NUMBERS, at_most),
    ("_<=_", "less_equals_string", "(string, string) -> bool", at_most),
    ("_<=_", "less_equals_bytes", "(bytes, bytes) -> bool", at_most),
    ("_<=_", "", "(timestamp, timestamp) -> bool", at_most),
    ("_<=_", "", "(duration, duration) -> bool", at_most),
    ("_>_", "", "(bool, bool) -> bool", greater),
    ("_>_", "", NUMBERS, greater),
    ("_>_", "greater_string", "(string, string) -> bool", greater),
    ("_>_", "greater_bytes", "(bytes, bytes) -> bool", greater),
    ("_>_", "", "(timestamp, timestamp) -> bool", greater),
    ("_>_", "", "(duration, duration) -> bool", greater),
    ("_>=_", "", "(bool, bool) -> bool", at_least),
    ("_>=_", "", NUMBERS, at_least),
    ("_>=_", "greater_equals_string", "(string, string) -> bool", at_least),
    ("_>=_", "greater_equals_bytes", "(bytes, bytes) -> bool", at_least),
    ("_>=_", "", "(timestamp, timestamp) -> bool", at_least),
    ("_>=_", "", "(duration, duration) -> bool", at_least),
    (op::INDEX, "index_list", "(list(A), int) -> A", elsewhere),
    (op::INDEX, "index_map", "(map(A, B), A) -> B", elsewhere),
    (
        op::INDEX,
        "optional_list_index_int",
        "(optional(list(V)), int) -> optional(V)",
        elsewhere,
    ),
    (
        op::INDEX,
        "optional_map_index_value",
        "(optional(map(K, V)), K) -> optional(V)",
        elsewhere,
    ),
    (
        op::OPTIONAL_INDEX,
        "list_optindex_optional_int",
        "(list(V), int) -> optional(V)",
        elsewhere,
    ),
    (
        op::OPTIONAL_INDEX,
        "optional_list_optindex_optional_int",
        "(optional(list(V)), int) -> optional(V)",
        elsewhere,
    ),
    (
        op::OPTIONAL_INDEX,
        "map_optindex_optional_value",
        "(map(K, V), K) -> optional(V)",
        elsewhere,
    ),
    (
        op::OPTIONAL_INDEX,
        "optional_map_optindex_optional_value",
        "(optional(map(K, V)), K) -> optional(V)",
        elsewhere,
    ),
    (op::IN, "in_list", "(A, list(A)) -> bool", within),
    (op::IN, "in_map", "(A, map(A, B)) -> bool", within),
    ("optional.of", "optional_of", "(V) -> optional(V)", some),
    (
        "optional.ofNonZeroValue",
        "optional_ofNonZeroValue",
        "(V) -> optional(V)",
        some_if_not_zero,
    ),
    ("optional.none", "optional_none", "() -> optional(V)", |_| {
        Ok(Value::NONE)
    }),
    ("value", "optional_value", ".(optional(V)) -> V", value),
    ("hasValue", "optional_hasValue", ".(optional(V)) -> bool", has_value),
    (
        "or",
        "optional_or_optional",
        ".(optional(V), optional(V)) -> optional(V)",
        elsewhere,
    ),
    ("orValue", "optional_orValue_value", ".(optional(V), V) -> V", elsewhere),
    ("last", "list_last", ".(list(V)) -> optional(V)", last),
    ("first", "list_first", ".(list(V)) -> optional(V)", first),
    (
        "optional.unwrap",
        "optional_unwrap",
        "(list(optional(V))) -> list(V)",
        unwrap,
    ),
    (
        "unwrapOpt",
        "optional_unwrapOpt",
        ".(list(optional(V))) -> list(V)",
        unwrap,
    ),
    (
        op::MAP_INSERT,
        "@mapInsert_map_key_value",
        "(map(K, V), K, V) -> map(K, V)",
        insert,
    ),
    (
        op::MAP_INSERT,
        "@mapInsert_map_map",
        "(map(K, V), map(K, V)) -> map(K, V)",
        insert_all,
    ),
];

/// The program never calls these.
fn elsewhere<'a>(_: &mut [Value<'a>]) -> Evaluated<'a> {
    Err(Error::NO_OVERLOAD)
}

fn not<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    match args {
        [Value::Bool(b)] => Ok(Value::Bool(!*b)),
        _ => Err(Error::NO_OVERLOAD),
    }
}
fn equals<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    match args {
        [a, b] => equal(a, b).map(Value::Bool),
        _ => Err(Error::NO_OVERLOAD),
    }
}
/// What cannot be compared is not the same.
fn differs<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    match args {
        [a, b] => Ok(Value::Bool(!equal(a, b).unwrap_or(false))),
        _ => Err(Error::NO_OVERLOAD),
    }
}

fn ordered<'a>(args: &[Value<'a>], is: fn(Ordering) -> bool) -> Evaluated<'a> {
    match args {
        [a, b] => compare(a, b).map(|order| Value::Bool(is(order))),
        _ => Err(Error::NO_OVERLOAD),
    }
}
fn less<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    ordered(args, Ordering::is_lt)
}
fn at_most<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    ordered(args, Ordering::is_le)
}
fn greater<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    ordered(args, Ordering::is_gt)
}
fn at_least<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    ordered(args, Ordering::is_ge)
}

fn within<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    match args {
        [value, Value::List(list)] => list.contains(value).map(Value::Bool),
        [key, Value::Map(map)] => map.contains(key).map(Value::Bool),
        _ => Err(Error::NO_OVERLOAD),
    }
}

fn some<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    let value = args.first_mut().map(std::mem::take);
    value.map(Value::some).ok_or(Error::NO_OVERLOAD)
}
fn some_if_not_zero<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    match args {
        [value] if value.is_zero() => Ok(Value::NONE),
        args => some(args),
    }
}
fn value<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    match args {
        [Value::Optional(Some(value))] => Ok((**value).clone()),
        [Value::Optional(None)] => Err(Error::new("optional.none() dereference")),
        _ => Err(Error::NO_OVERLOAD),
    }
}
fn has_value<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    match args {
        [Value::Optional(value)] => Ok(Value::Bool(value.is_some())),
        _ => Err(Error::NO_OVERLOAD),
    }
}
fn first<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    match args {
        [Value::List(list)] => list.get(0).map_or(Ok(Value::NONE), |v| v.map(Value::some)),
        _ => Err(Error::NO_OVERLOAD),
    }
}
fn last<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    match args {
        [Value::List(list)] => {
            let last = list.len().checked_sub(1).and_then(|i| list.get(i));
            last.map_or(Ok(Value::NONE), |v| v.map(Value::some))
        }
        _ => Err(Error::NO_OVERLOAD),
    }
}
fn unwrap<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    let [Value::List(list)] = args else {
        return Err(Error::NO_OVERLOAD);
    };
    let mut out = Vec::new();
    for item in list.iter() {
        match item? {
            Value::Optional(value) => out.extend(value.map(|v| (*v).clone())),
            other => {
                let shown = crate::value::show(&other);
                return Err(Error::new(format!("value {shown} is not optional")));
            }
        }
    }
    Ok(Value::list(out))
}

fn insert<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    match args {
        [map, key, value] => match std::mem::take(map) {
            Value::Map(map) => map.insert(key, std::mem::take(value)).map(Value::Map),
            _ => Err(Error::NO_OVERLOAD),
        },
        _ => Err(Error::NO_OVERLOAD),
    }
}
fn insert_all<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    let [map, Value::Map(other)] = args else {
        return Err(Error::NO_OVERLOAD);
    };
    let Value::Map(mut map) = std::mem::take(map) else {
        return Err(Error::NO_OVERLOAD);
    };
    for key in other.keys() {
        if let Some(value) = other.get(&key)? {
            map = map.insert(&key, value)?;
        }
    }
    Ok(Value::Map(map))
}
