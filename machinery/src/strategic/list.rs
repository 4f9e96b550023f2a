//! Lists: of objects by merge key, of scalars as sets.
use super::index::{self, Index};
use super::{Budget, Error, PATCH, Place, bad, merge, order, plain, without_directives};
use serde_json::Value;

/// What the items of some lists are; all must be of one kind.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Items {
    None,
    Objects,
    Scalars,
}

pub(super) fn kind_of(lists: &[&[Value]]) -> Result<Items, Error> {
    let mut kind = None;
    for item in lists.iter().copied().flatten() {
        let this = match item {
            Value::Array(_) => return Err(Error::Unprocessable("lists of lists are not supported".into())),
            Value::Object(_) => (Items::Objects, 0),
            Value::Null => (Items::Scalars, 1),
            Value::Bool(_) => (Items::Scalars, 2),
            Value::Number(_) => (Items::Scalars, 3),
            Value::String(_) => (Items::Scalars, 4),
        };
        if *kind.get_or_insert(this) != this {
            let all = serde_json::to_string(lists).unwrap_or_default();
            return Err(bad(format!("list element types are not identical: {all}")));
        }
    }
    Ok(kind.map_or(Items::None, |k| k.0))
}

/// Merges the list where the field's strategy says so (or `deletes`: the patch lists what to remove), else replaces it.
pub(super) fn merge_or_replace(
    original: Vec<Value>,
    mut patch: Vec<Value>,
    field: &str,
    deletes: bool,
    place: Place,
    budget: &mut Budget,
) -> Result<Vec<Value>, Error> {
    if deletes || place.strategy(field) == "merge" {
        return merge_lists(original, patch, field, deletes, place, budget);
    }
    patch.retain_mut(without_directives);
    Ok(patch)
}

fn merge_lists(
    mut original: Vec<Value>,
    patch: Vec<Value>,
    field: &str,
    deletes: bool,
    place: Place,
    budget: &mut Budget,
) -> Result<Vec<Value>, Error> {
    let key = place.merge_key(field);
    match kind_of(&[&original, &patch])? {
        Items::None => Ok(original),
        Items::Scalars if deletes => {
            budget.spend(original.len())?;
            remove(&mut original, &patch, "", budget)?;
            Ok(original)
        }
        Items::Scalars => {
            let (live, first) = (Index::new(&original, "", budget)?, Index::new(&patch, "", budget)?);
            for (i, item) in patch.into_iter().enumerate() {
                if live.position(&item).is_none() && first.position(&item) == Some(i) {
                    original.push(item);
                }
            }
            order::arrange(original, &first, &live, "")
        }
        Items::Objects if key.is_empty() => Err(bad(format!("cannot merge lists without merge key for {field}"))),
        Items::Objects => {
            let (mut merged, additions) = special_items(original, patch, key, budget)?;
            let (live, first) = (Index::new(&merged, key, budget)?, Index::new(&additions, key, budget)?);
            let (mut added, place) = (Index::new(&[], key, budget)?, place.below(field));
            for mut item in additions {
                if item.get(key).is_none() {
                    return Err(no_merge_key(&item, key));
                }
                let at = live.position(&item).or_else(|| added.position(&item));
                match (at.and_then(|at| merged.get_mut(at)), &mut item) {
                    (Some(Value::Object(old)), Value::Object(change)) => {
                        *old = merge(std::mem::take(old), std::mem::take(change), place, budget)?;
                    }
                    _ => {
                        without_directives(&mut item);
                        added.insert(&item, merged.len());
                        merged.push(item);
                    }
                }
            }
            order::arrange(merged, &first, &live, key)
        }
    }
}

/// Removes the items that have the identity of one in `gone`.
fn remove(list: &mut Vec<Value>, gone: &[Value], key: &'static str, budget: &mut Budget) -> Result<(), Error> {
    if gone.is_empty() {
        return Ok(());
    }
    budget.spend(index::steps(list, key))?;
    let gone = Index::new(gone, key, budget)?;
    list.retain(|item| gone.position(item).is_none());
    Ok(())
}

/// Carries out the items with `$patch`; gives what remains of the original and of the patch.
fn special_items(
    mut original: Vec<Value>,
    patch: Vec<Value>,
    key: &'static str,
    budget: &mut Budget,
) -> Result<(Vec<Value>, Vec<Value>), Error> {
    let (mut plain_items, mut gone) = (Vec::new(), Vec::new());
    let mut replace = false;
    for item in patch {
        let Some(directive) = item.get(PATCH) else {
            plain_items.push(item);
            continue;
        };
        match directive.as_str() {
            Some("delete") if item.get(key).is_none() => return Err(no_merge_key(&item, key)),
            Some("delete") => gone.push(item),
            Some("replace") => replace = true,
            Some("merge") => return Err(bad("merging lists cannot yet be specified in the patch")),
            _ => {
                return Err(bad(format!("unknown patch type: {} in map: {item}", plain(directive))));
            }
        }
    }
    if replace {
        return Ok((plain_items, Vec::new()));
    }
    remove(&mut original, &gone, key, budget)?;
    Ok((original, plain_items))
}

pub(super) fn no_merge_key(item: &Value, key: &str) -> Error {
    bad(format!("map: {item} does not contain declared merge key: {key}"))
}
