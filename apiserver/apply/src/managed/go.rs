//! Objects as upstream's Go types show them. A field without `omitempty` is there even when nobody set it, one with
//! it is gone when it is empty, and quantities and times have one form each. Trees that come from clients differ in
//! all of this without meaning anything else.
use crate::schema_cursor::{List, SchemaCursor};
use keelson_machinery::codec::{proto_to_value, time};
use keelson_machinery::quantity;
use keelson_machinery::schema::{self, Field, Kind, Shape, TypeId};
use keelson_stdx::duration;
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::{LazyLock, OnceLock};

pub(super) type Object = Map<String, Value>;

/// What Go writes of a struct that nobody filled.
pub(super) fn zero(id: TypeId) -> &'static Object {
    static EMPTY: LazyLock<Object> = LazyLock::new(Object::new);
    static ZEROS: LazyLock<Vec<OnceLock<Object>>> =
        LazyLock::new(|| schema::types().iter().map(|_| OnceLock::new()).collect());
    let Some(slot) = ZEROS.get(usize::from(id.0)) else {
        return &EMPTY;
    };
    slot.get_or_init(|| match proto_to_value(id, &[]) {
        Ok(Value::Object(map)) => map,
        _ => Object::new(),
    })
}

/// Whether objects of the type can have items without any key, which do not merge: all other keys have defaults.
pub(super) fn may_lack_keys(id: TypeId) -> bool {
    static TYPES: LazyLock<BTreeSet<TypeId>> = LazyLock::new(|| {
        let all = || schema::types().iter().filter_map(|t| schema::by_name(t.name));
        let lacks = |id: &TypeId| {
            let lists = schema::get(*id)
                .flat_fields()
                .into_iter()
                .filter_map(|f| SchemaCursor::of_type(*id).field(f.json));
            lists.into_iter().any(|list| match (list.list(), list.item()) {
                (Some(List::Map(keys)), Some(item)) => keys.iter().all(|key| item.default_of(key).is_none()),
                _ => false,
            })
        };
        let mut found: BTreeSet<TypeId> = all().filter(lacks).collect();
        // Types hold each other in circles, so repeat until nothing is added.
        loop {
            let holds = |id: &TypeId| {
                schema::get(*id)
                    .fields
                    .iter()
                    .filter_map(|f| f.message())
                    .any(|m| found.contains(&m))
            };
            let more: Vec<TypeId> = all().filter(|id| !found.contains(id) && holds(id)).collect();
            if more.is_empty() {
                return found;
            }
            found.extend(more);
        }
    });
    TYPES.contains(&id)
}

/// Whether Go takes the value for absent.
fn is_omitted(field: &Field, value: &Value) -> bool {
    match (field.shape, value) {
        (_, Value::Null) => true,
        (Shape::List, Value::Array(items)) => field.omit_empty && items.is_empty(),
        (Shape::Map, Value::Object(map)) => field.omit_empty && map.is_empty(),
        _ => keelson_machinery::strict::is_forgotten(field, value),
    }
}

/// The field of a struct that is there, as Go shows it.
pub(super) fn field<'a>(id: TypeId, name: &str, value: Option<&'a Value>) -> Option<&'a Value> {
    let field = schema::get(id).field(name);
    match value.filter(|v| !field.is_some_and(|f| is_omitted(f, v))) {
        None => zero(id).get(name),
        there => there,
    }
}

/// What an empty list or map is beside `null`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Empty {
    /// Another value, as to structured-merge-diff.
    Differs,
    /// The same, as to the store and to upstream's semantic equality.
    IsNull,
}

/// Whether two values are the same to Go.
pub(super) fn same(node: Option<SchemaCursor>, a: &Value, b: &Value, empty: Empty) -> bool {
    if a == b {
        return true;
    }
    let scalar = node.and_then(SchemaCursor::kind);
    match (a, b) {
        (Value::Object(a), Value::Object(b)) => match node.and_then(SchemaCursor::type_id) {
            Some(id) => {
                let names = a.keys().chain(b.keys().filter(|k| !a.contains_key(*k)));
                let names = names.filter(|k| !keelson_machinery::codec::is_original(k));
                names.into_iter().all(|name| {
                    let below = node.and_then(|n| n.field(name));
                    match (field(id, name, a.get(name)), field(id, name, b.get(name))) {
                        (Some(a), Some(b)) => same(below, a, b, empty),
                        (a, b) => a.is_none() && b.is_none(),
                    }
                })
            }
            None => {
                let below = node.and_then(SchemaCursor::value);
                a.len() == b.len()
                    && a.iter()
                        .all(|(k, v)| b.get(k).is_some_and(|w| same(below, v, w, empty)))
            }
        },
        (Value::Array(a), Value::Array(b)) => {
            let below = node.and_then(SchemaCursor::item);
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(below, a, b, empty))
        }
        (Value::Null, Value::Array(items)) | (Value::Array(items), Value::Null) => {
            empty == Empty::IsNull && items.is_empty()
        }
        (Value::Number(a), Value::Number(b)) => a.as_f64() == b.as_f64(),
        _ => scalar.is_some_and(|kind| canonical(kind, a) == canonical(kind, b)),
    }
}

/// The one form in which Go writes a value that has several.
fn canonical(kind: Kind, value: &Value) -> Cow<'_, Value> {
    let text = match value {
        Value::String(s) => Cow::Borrowed(s.as_str()),
        Value::Number(n) if kind == Kind::Quantity => Cow::Owned(n.to_string()),
        _ => return Cow::Borrowed(value),
    };
    let written = match kind {
        Kind::Quantity => quantity::canonicalize(text.trim()).ok(),
        Kind::Time => time::parse(&text).map(|(seconds, _)| seconds.to_string()),
        Kind::MicroTime => time::parse(&text).map(|(seconds, nanos)| format!("{seconds}.{}", nanos / 1_000)),
        Kind::Duration => duration::parse_nanos(&text).ok().map(|nanos| nanos.to_string()),
        _ => None,
    };
    written.map_or(Cow::Borrowed(value), |w| Cow::Owned(Value::String(w)))
}
