//! Which fields an object has: what its applier owns (upstream: structured-merge-diff, `typed/tofieldset.go`).
use super::compare::Form;
use super::element::Element;
use super::items;
use super::set::{Entry, Set};
use crate::schema_cursor::{List, SchemaCursor};
use keelson_machinery::codec::is_original;
use serde_json::Value;

/// Every scalar, item and atomic value of an object, and what is empty. Structs with content are not in it.
pub fn fields_of<'a>(node: SchemaCursor<'a>, value: &'a Value) -> Set<'a> {
    below(Some(node), value).1
}

/// Whether the value itself is in the set, and what of it is. Nesting is bounded by the parser that made the tree.
fn below<'a>(node: Option<SchemaCursor<'a>>, value: &'a Value) -> (bool, Set<'a>) {
    let mut out = Set::default();
    match (Form::of(node, Some(value)), value) {
        (Form::Map, _) if node.is_some_and(SchemaCursor::is_atomic) => return (true, out),
        (Form::Map, Value::Object(map)) => {
            for (name, value) in map.iter().filter(|(name, _)| !is_original(name)) {
                let declared = node.and_then(|n| n.field(name));
                let (mut member, set) = below(declared.or_else(|| node?.value()), value);
                let is_empty = value.is_null() || value.as_object().is_some_and(serde_json::Map::is_empty);
                member |= is_empty || declared.is_none();
                out.push(Element::field(name), member, set);
            }
        }
        (Form::List, _) => match (node.and_then(SchemaCursor::list), value) {
            (Some(List::Atomic) | None, _) => return (true, out),
            (Some(list), Value::Array(values)) => {
                return (false, of_items(list, node.and_then(SchemaCursor::item), values));
            }
            _ => {}
        },
        (Form::Scalar, _) => return (true, out),
        (Form::Map, _) => {}
    }
    (false, out)
}

/// Items with the same key are one member without anything below.
fn of_items<'a>(list: List<'a>, node: Option<SchemaCursor<'a>>, values: &'a [Value]) -> Set<'a> {
    let entry = |value| {
        Some(Entry {
            element: items::element(list, node, value).ok()?,
            member: true,
            below: below(node, value).1,
        })
    };
    let mut entries: Vec<Entry> = values.iter().filter_map(entry).collect();
    entries.sort_by(|a, b| a.element.cmp(&b.element));
    entries.dedup_by(|later, first| {
        let is_same = later.element == first.element;
        if is_same {
            first.below = Set::default();
        }
        is_same
    });
    Set { entries }
}
