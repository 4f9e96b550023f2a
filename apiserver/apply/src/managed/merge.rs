//! An applied body laid over the live object, and items taken out of an object (upstream: structured-merge-diff,
//! `typed/merge.go` and `typed/remove.go`). Nesting is bounded by the parser that made the trees.
use super::compare::Form;
use super::element::Element;
use super::go::Object;
use super::items;
use super::set::Set;
use crate::schema_cursor::{List, SchemaCursor};
use keelson_machinery::codec::is_original;
use serde_json::Value;
use std::collections::BTreeMap;

/// The live object with what the body says. Nothing is removed. Items of lists stand in the order of the body, and
/// those that only the live object has keep their place between them.
///
/// `hidden` becomes true where the body has an empty map, item or null for something with content. Who applies that
/// owns a place without owning what is in it.
pub fn merge(node: SchemaCursor, live: &Value, body: &Value, hidden: &mut bool) -> Result<Value, String> {
    both(Some(node), live, body, hidden)
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(map) => map.is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => false,
    }
}

fn both(node: Option<SchemaCursor>, live: &Value, body: &Value, hidden: &mut bool) -> Result<Value, String> {
    *hidden |= is_empty(body) && !is_empty(live);
    match Form::of(node, Some(body)) {
        Form::Map if !node.is_some_and(SchemaCursor::is_atomic) => Ok(match (live, body) {
            (Value::Object(live), Value::Object(body)) if !(live.is_empty() && body.is_empty()) => {
                Value::Object(maps(node, live, body, hidden)?)
            }
            // An empty place in the body leaves what is there.
            (Value::Object(live), other) if !live.is_empty() && !other.is_object() => Value::Object(live.clone()),
            _ => body.clone(),
        }),
        Form::List => match (node.and_then(SchemaCursor::list).unwrap_or(List::Atomic), live, body) {
            (List::Atomic, _, _) => Ok(body.clone()),
            (list, Value::Array(live), Value::Array(body)) if !(live.is_empty() && body.is_empty()) => {
                lists(list, node.and_then(SchemaCursor::item), live, body, hidden).map(Value::Array)
            }
            (_, Value::Array(live), other) if !live.is_empty() && !other.is_array() => Ok(Value::Array(live.clone())),
            _ => Ok(body.clone()),
        },
        Form::Map | Form::Scalar => Ok(body.clone()),
    }
}

fn maps(node: Option<SchemaCursor>, live: &Object, body: &Object, hidden: &mut bool) -> Result<Object, String> {
    let merged = live.iter().map(|(name, value)| {
        let value = match body.get(name) {
            Some(body) if !is_original(name) => both(node.and_then(|n| n.child(name)), value, body, hidden)?,
            _ => value.clone(),
        };
        Ok((name.clone(), value))
    });
    let new = body.iter().filter(|(name, _)| !live.contains_key(*name));
    let new = new.map(|(name, value)| Ok((name.clone(), value.clone())));
    merged.chain(new).collect()
}

/// Where an element stands in a list.
#[derive(Clone, Copy)]
enum At {
    Once(usize),
    /// Such items are replaced, not merged.
    Often,
}

fn elements<'a>(
    list: List<'a>,
    node: Option<SchemaCursor<'a>>,
    values: &'a [Value],
) -> Result<(Vec<Element<'a>>, BTreeMap<Element<'a>, At>), String> {
    let mut found = BTreeMap::new();
    let mut elements = Vec::with_capacity(values.len());
    for (i, value) in values.iter().enumerate() {
        let element = items::element(list, node, value).map_err(|e| format!("element {i}: {e}"))?;
        found
            .entry(element.clone())
            .and_modify(|at| *at = At::Often)
            .or_insert(At::Once(i));
        elements.push(element);
    }
    Ok((elements, found))
}

fn lists(
    list: List,
    node: Option<SchemaCursor>,
    live: &[Value],
    body: &[Value],
    hidden: &mut bool,
) -> Result<Vec<Value>, String> {
    let (ours, in_live) = elements(list, node, live)?;
    let (theirs, in_body) = elements(list, node, body)?;
    if let Some((element, _)) = in_body.iter().find(|(_, at)| matches!(at, At::Often)) {
        return Err(format!("duplicate entries for key {element}"));
    }
    let mut merged = |i: usize, element: &Element| -> Result<Option<Value>, String> {
        let Some(value) = body.get(i) else {
            return Ok(None);
        };
        match in_live.get(element) {
            Some(At::Once(at)) => match live.get(*at) {
                Some(live) => both(node, live, value, hidden).map(Some),
                None => Ok(None),
            },
            Some(At::Often) | None => Ok(Some(value.clone())),
        }
    };
    // The elements that both have, in the body's order: the next one that the result waits for.
    let mut shared = theirs.iter().filter(|e| in_live.contains_key(e));
    let mut next = shared.next();
    let mut done = vec![false; body.len()];
    let mut out = Vec::with_capacity(live.len().max(body.len()));
    let (mut i, mut j) = (0, 0);
    while i < ours.len() || j < theirs.len() {
        if let Some(element) = ours.get(i) {
            if theirs.get(j) == Some(element) {
                out.extend(merged(j, element)?);
                done[j] = true;
                (i, j) = (i + 1, j + 1);
                next = shared.next();
                continue;
            }
            match in_body.get(element) {
                // It comes later, in the place that the body gives it.
                Some(_) if j < theirs.len() && next.is_some_and(|n| n != element) => {
                    i += 1;
                    continue;
                }
                Some(At::Once(at)) => i += usize::from(done.get(*at) == Some(&true)),
                Some(At::Often) => {}
                None => {
                    out.extend(live.get(i).cloned());
                    i += 1;
                    continue;
                }
            }
        }
        if let Some(element) = theirs.get(j) {
            out.extend(merged(j, element)?);
            done[j] = true;
            j += 1;
            if next == Some(element) {
                next = shared.next();
            }
        }
    }
    Ok(out)
}

/// Takes the items and fields of the set out of a value. What is left empty becomes null, unless it is in the set
/// too; so does an atomic value of which the set has a part.
pub(super) fn remove(node: Option<SchemaCursor>, value: &mut Value, set: &Set) {
    match (Form::of(node, Some(value)), &mut *value) {
        (Form::Scalar, _) => {}
        (Form::Map, Value::Object(map)) if !node.is_some_and(SchemaCursor::is_atomic) => {
            map.retain(|name, value| match set.find(&Element::field(name)) {
                Some(e) if e.member => false,
                Some(e) => {
                    remove(node.and_then(|n| n.child(name)), value, &e.below);
                    true
                }
                None => true,
            });
            if map.is_empty() {
                *value = Value::Null;
            }
        }
        (Form::List, Value::Array(values)) if node.and_then(SchemaCursor::list).is_some_and(|l| l != List::Atomic) => {
            let (list, item) = (
                node.and_then(SchemaCursor::list).unwrap_or(List::Atomic),
                node.and_then(SchemaCursor::item),
            );
            values.retain_mut(|value| {
                let found = items::element(list, item, value).ok().and_then(|e| set.find(&e));
                match found {
                    Some(e) if e.member => false,
                    Some(e) => {
                        remove(item, value, &e.below);
                        true
                    }
                    None => true,
                }
            });
            if values.is_empty() {
                *value = Value::Null;
            }
        }
        _ => *value = Value::Null,
    }
}
