//! What an applier gave up and nobody else owns goes (upstream: structured-merge-diff, `prune` in `merge/update.go`).
use super::Write;
use super::contents::fields_of;
use super::entries::Entry;
use super::merge::remove;
use super::set::Set;
use crate::schema_cursor::SchemaCursor;
use serde_json::Value;
use std::borrow::Cow;

/// Removes from the merged object what `last` held, the manager's previous entry, and none of `entries` holds. Those
/// already have the manager's new one.
pub(super) fn prune(write: &Write, merged: Value, last: &mut Entry, entries: &mut [Entry]) -> Result<Value, String> {
    let version = last.api_version;
    let Some(node) = write.node_in(version) else {
        return Ok(merged);
    };
    let mut last = last.set(Some(node))?.clone();
    last.add_declared(Some(node));
    let merged = in_version(write, &merged, write.api_version, version)
        .map_err(|error| format!("failed to convert merged object to last applied version: {error}"))?
        .into_owned();
    let mut pruned = merged.clone();
    remove(Some(node), &mut pruned, &last);
    // First in this version, because a conversion may need what the manager still holds.
    let mut versions = vec![version];
    for e in entries.iter() {
        if write.node_in(e.api_version).is_some() && !versions.contains(&e.api_version) {
            versions.push(e.api_version);
        }
    }
    let mut at = version;
    let mut whole = Cow::Borrowed(&merged);
    for next in versions {
        let Some(node) = write.node_in(next) else { continue };
        let mut owned = Set::default();
        let mut holders = entries.iter_mut().filter(|e| e.api_version == next).peekable();
        if holders.peek().is_none() {
            continue;
        }
        let sets = holders.map(|e| e.set(Some(node)).cloned());
        owned.add_all(sets.collect::<Result<_, _>>()?);
        whole = Cow::Owned(in_version(write, &whole, at, next)?.into_owned());
        pruned = in_version(write, &pruned, at, next)?.into_owned();
        at = next;
        owned.add_declared(Some(node));
        let mut gone = missing(node, &whole, &pruned);
        gone.remove(&owned);
        let mut rest = whole.clone().into_owned();
        remove(Some(node), &mut rest, &gone);
        pruned = rest;
    }
    // What nobody owns comes back too, unless this manager had it.
    let pruned = in_version(write, &pruned, at, version)?;
    let mut gone = missing(node, &merged, &pruned);
    gone.keep(&last);
    let mut result = merged.clone();
    remove(Some(node), &mut result, &gone);
    in_version(write, &result, version, write.api_version).map(Cow::into_owned)
}

/// The fields of one object that another lacks.
fn missing<'a>(node: SchemaCursor<'a>, whole: &'a Value, part: &'a Value) -> Set<'a> {
    let with_structs = |value| {
        let mut set = fields_of(node, value);
        set.add_declared(Some(node));
        set
    };
    let mut missing = with_structs(whole);
    missing.remove(&with_structs(part));
    missing
}

fn in_version<'a>(write: &Write, object: &'a Value, from: &str, to: &str) -> Result<Cow<'a, Value>, String> {
    match from == to {
        true => Ok(Cow::Borrowed(object)),
        false => write.convert(object, to).map(Cow::Owned),
    }
}
