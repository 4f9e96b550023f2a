//! The order of merged lists: that of `$setElementOrder`, then that of the patch, then that of the live list
//! (design: preserve-order-in-strategic-merge-patch).
use super::index::{Index, identity};
use super::list::{Items, kind_of, merge_or_replace, no_merge_key};
use super::{Budget, ELEMENT_ORDER, Error, Object, PATCH, Place, bad, directive_field, without_directives};
use serde_json::Value;

/// Puts `merged` in order: items named in `first` keep the order they have there, the others that of `live`,
/// and both are interleaved by their places in `live` as far as that goes.
pub(super) fn arrange(merged: Vec<Value>, first: &Index, live: &Index, key: &str) -> Result<Vec<Value>, Error> {
    require_keys(&merged, key)?;
    let mut out = Vec::with_capacity(merged.len());
    let (mut named, mut others) = (Vec::new(), Vec::new());
    for item in merged {
        let was = live.position(&item);
        match first.position(&item) {
            Some(rank) => named.push((rank, was, item)),
            None => others.push((was.unwrap_or(usize::MAX), item)),
        }
    }
    named.sort_by_key(|(rank, ..)| *rank);
    others.sort_by_key(|(was, _)| *was);
    let mut others = others.into_iter().peekable();
    for (_, was, item) in named {
        while let Some((_, other)) = others.next_if(|(other, _)| was.is_some_and(|was| *other < was)) {
            out.push(other);
        }
        out.push(item);
    }
    out.extend(others.map(|(_, item)| item));
    Ok(out)
}

fn require_keys(list: &[Value], key: &str) -> Result<(), Error> {
    match list.iter().find(|item| identity(item, key).is_none()) {
        Some(item) => Err(no_merge_key(item, key)),
        None => Ok(()),
    }
}

/// Carries out each `$setElementOrder/<field>` together with the patch's list of that field, and removes both
/// from the patch.
pub(super) fn merge_ordered_lists(
    original: &mut Object,
    patch: &mut Object,
    place: Place,
    budget: &mut Budget,
) -> Result<(), Error> {
    const WRONG: &str = "invalid patch format of setElementOrder list";
    let directives: Vec<String> = patch.keys().filter(|k| k.starts_with(ELEMENT_ORDER)).cloned().collect();
    for directive in directives {
        let Some(Value::Array(order)) = patch.remove(&directive) else {
            return Err(bad(WRONG));
        };
        let field = directive_field(&directive, WRONG)?;
        let key = place.merge_key(&field);
        let (live, change) = (original.get(&field), patch.get(&field));
        if [live, change]
            .into_iter()
            .flatten()
            .any(|v| !v.is_array() && !v.is_null())
        {
            return Err(bad(WRONG));
        }
        // A null removes the list; it is left for the merge of the field.
        if change.is_some_and(Value::is_null) {
            continue;
        }
        let take = |list: Option<&mut Value>| list.and_then(Value::as_array_mut).map(std::mem::take);
        let (live, change) = (take(original.get_mut(&field)), take(patch.get_mut(&field)));
        check(change.as_deref().unwrap_or_default(), &order, key)?;
        let before = Index::new(live.as_deref().unwrap_or_default(), key, budget)?;
        let merged = match (live, change) {
            (None, None) => continue,
            (Some(live), None) => live,
            (None, Some(mut change)) => {
                change.retain_mut(without_directives);
                change
            }
            (Some(live), Some(change)) => merge_or_replace(live, change, &field, false, place, budget)?,
        };
        kind_of(&[&merged])?;
        let merged = arrange(merged, &Index::new(&order, key, budget)?, &before, key)?;
        require_keys(&order, key)?;
        patch.remove(&field);
        original.insert(field, Value::Array(merged));
    }
    Ok(())
}

/// The patch's items must stand in the order that the directive gives, and be named by it.
fn check(patch: &[Value], order: &[Value], key: &str) -> Result<(), Error> {
    if patch.is_empty() || order.is_empty() {
        return Ok(());
    }
    if !key.is_empty() && kind_of(&[patch])? != Items::Objects {
        return Err(bad("invalid patch format of setElementOrder list"));
    }
    let mut rest = order.iter();
    for item in patch.iter().filter(|i| i.get(PATCH).is_none()) {
        let id = identity(item, key).ok_or_else(|| no_merge_key(item, key))?;
        if !rest.any(|o| identity(o, key) == Some(id)) {
            let (patch, order) = (Value::from(patch), Value::from(order));
            return Err(bad(format!(
                "The order in patch list:\n{patch}\n doesn't match {ELEMENT_ORDER} list:\n{order}\n"
            )));
        }
    }
    Ok(())
}
