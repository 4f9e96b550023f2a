//! Server-side apply (upstream: structured-merge-diff, `merge/update.go`; apimachinery,
//! `managedfields/internal/structuredmerge.go`).
use super::compare::{Changes, Reading, compare, same};
use super::conflict::{self, Conflict};
use super::contents::fields_of;
use super::entries::{self, Entry, Operation};
use super::last_applied::{self, KUBECTL};
use super::merge::merge;
use super::prune::prune;
use super::update::{list_of, record, release};
use super::validate::{Duplicates, validate};
use super::{Write, go, kind_of, remove_system_fields};
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use serde_json::Value;
use std::collections::BTreeSet;

/// Who owns what an object had before anybody applied it.
const BEFORE: &str = "before-first-apply";

/// Merges an applied body over the live object (none: it is created) and returns the result with its
/// `metadata.managedFields`, before defaulting. The live object is read word by word: it must be as the store gives
/// it.
///
/// Errors are upstream's: 409 with a cause for each field that another manager owns with another value, unless
/// `force`; 400 for a body of another kind or with managedFields; 500 without a reason for one that does not fit the
/// schema.
pub fn apply(write: &Write, live: Option<&Value>, body: &Value, force: bool) -> Result<Value, ApiError> {
    check_kind(write, body)?;
    let empty;
    let live = match live {
        Some(live) => live,
        None => {
            empty = nothing(write);
            &empty
        }
    };
    let list = list_of(live);
    let texts = entries::texts(list);
    let stored = entries::read(list, &texts, Some(list)).map_err(failed("failed to decode managed fields"))?;
    let stored = first_apply(write, live, stored)?;
    check_body(write, live, body)?;
    check_other_versions(write, live, &stored).map_err(plain)?;
    let done = match merged(write, live, body, stored.clone(), force) {
        Err(Failure::Conflicts(mut conflicts)) if write.manager == KUBECTL => {
            match last_applied::without_own(write, live, &mut conflicts) {
                Some(()) if conflicts.is_empty() => merged(write, live, body, stored, true),
                _ => Err(Failure::Conflicts(conflicts)),
            }
        }
        other => other,
    };
    let (object, entries) = done.map_err(|e| match e {
        Failure::Conflicts(conflicts) => conflict::error(conflicts),
        Failure::Other(e) => plain(e),
    })?;
    let list = entries::write(entries);
    let mut object = object.unwrap_or_else(|| live.clone());
    meta::unset(&mut object, "managedFields");
    if !list.is_empty() {
        meta::set(&mut object, "managedFields", list);
    }
    if write.manager == KUBECTL {
        last_applied::note(&mut object, body);
    }
    Ok(object)
}

enum Failure<'a> {
    Conflicts(Vec<Conflict<'a>>),
    Other(String),
}

impl From<String> for Failure<'_> {
    fn from(e: String) -> Self {
        Failure::Other(e)
    }
}

/// An error that upstream gives no reason.
fn plain(message: String) -> ApiError {
    ApiError::new(500, "", message)
}

fn failed(what: &str) -> impl Fn(String) -> ApiError {
    move |e| plain(format!("{what}: {e}"))
}

fn check_kind(write: &Write, body: &Value) -> Result<(), ApiError> {
    let text = |name: &str| body.get(name).and_then(Value::as_str).unwrap_or("");
    let (api_version, kind) = (text("apiVersion"), text("kind"));
    if (api_version, kind) != (write.api_version, write.kind) {
        let found = match api_version.matches('/').count() {
            0 | 1 => kind_of(api_version, kind),
            _ => kind_of("", ""),
        };
        return Err(ApiError::bad_request(format!("invalid object type: {found}")));
    }
    if body.pointer("/metadata/managedFields").is_some_and(Value::is_array) {
        return Err(ApiError::bad_request("metadata.managedFields must be nil"));
    }
    Ok(())
}

fn check_body(write: &Write, live: &Value, body: &Value) -> Result<(), ApiError> {
    let wrong = |which: &str, object: &Value, e| {
        let name = write.name_of(object);
        plain(format!("failed to create typed {which} object {name}: {e}"))
    };
    validate(write.node, body, Duplicates::Refused).map_err(|e| wrong("patch", body, e))?;
    write.check_stored(live).map_err(|e| wrong("live", live, e))
}

/// Fails if a live custom object does not fit a version in which a manager has written it, as upstream does.
fn check_other_versions(write: &Write, live: &Value, entries: &[Entry]) -> Result<(), String> {
    entries
        .iter()
        .try_for_each(|entry| write.versions.check_version(entry.api_version))?;
    let is_other = |version: &&str| {
        *version != write.api_version && write.node.type_id().is_none() && write.node_in(version).is_some()
    };
    let versions: BTreeSet<&str> = entries.iter().map(|entry| entry.api_version).filter(is_other).collect();
    versions
        .into_iter()
        .try_for_each(|version| write.convert(live, version).map(drop))
}

/// An object of the kind that nobody filled.
fn nothing(write: &Write) -> Value {
    let mut object = write.node.type_id().map(|id| go::zero(id).clone()).unwrap_or_default();
    object.insert("apiVersion".to_owned(), write.api_version.into());
    object.insert("kind".to_owned(), write.kind.into());
    Value::Object(object)
}

/// The entries, with one for all that is there if the object never had any.
fn first_apply<'a>(write: &Write<'a>, live: &'a Value, mut stored: Vec<Entry<'a>>) -> Result<Vec<Entry<'a>>, ApiError> {
    if stored.is_empty() {
        let before = Write {
            manager: BEFORE,
            ..*write
        };
        let wrong = failed("failed to create manager for existing fields");
        record(&before, &mut stored, None, live).map_err(wrong)?;
    }
    Ok(stored)
}

/// The new object, `None` if it is the live one, and its entries.
fn merged<'a>(
    write: &Write<'a>,
    live: &'a Value,
    body: &'a Value,
    mut entries: Vec<Entry<'a>>,
    force: bool,
) -> Result<(Option<Value>, Vec<Entry<'a>>), Failure<'a>> {
    let mut hidden = false;
    let mut object = merge(write.node, live, body, &mut hidden).map_err(|e| format!("failed to merge config: {e}"))?;
    let mut set = fields_of(write.node, body);
    write.reset.clean(&mut set);
    let mut own = Entry {
        manager: write.manager,
        operation: Operation::Apply,
        api_version: write.api_version,
        subresource: write.subresource,
        time: "",
        text: "",
        set: Some(set),
    };
    entries.retain(|e| write.node_in(e.api_version).is_some());
    if let Some(i) = entries.iter().position(|e| e.is_same_owner(&own)) {
        let mut last = entries.swap_remove(i);
        own.time = last.time;
        entries.push(own.clone());
        if hidden || !is_unchanged(write, &mut last, &own)? {
            let pruned = prune(write, object, &mut last, &mut entries);
            object = pruned.map_err(|e| format!("failed to prune fields: {e}"))?;
        }
    } else {
        entries.push(own.clone());
    }
    let is_same = same(live, &object);
    let changes = match is_same {
        true => Changes::default(),
        false => compare(write.node, live, &object, Reading::Exact, None)
            .map_err(|e| format!("failed to compare objects: {e}"))?,
    };
    let changes = write.reset.clean_all(changes);
    let lost = release(write, &mut entries, &changes, (live, &object), Some(&own), force)?;
    if !lost.is_empty() {
        let conflict = |l: super::update::Lost<'a>| entries.get(l.entry).map(|e| Conflict::new(e, l.fields));
        return Err(Failure::Conflicts(lost.into_iter().filter_map(conflict).collect()));
    }
    if let Some(own) = entries.iter_mut().find(|e| e.is_same_owner(&own)) {
        if !is_same {
            own.time = write.time;
        }
        remove_system_fields(own.set(None)?);
    }
    entries.retain(|e| !e.set.as_ref().is_some_and(super::set::Set::is_empty));
    Ok(((!is_same).then_some(object), entries))
}

/// Whether a manager applies the fields that it applied before, so that nothing can be given up.
fn is_unchanged(write: &Write, last: &mut Entry, own: &Entry) -> Result<bool, String> {
    if last.api_version != own.api_version {
        return Ok(false);
    }
    let mut set = own.set.clone().unwrap_or_default();
    remove_system_fields(&mut set);
    Ok(*last.set(Some(write.node))? == set)
}
