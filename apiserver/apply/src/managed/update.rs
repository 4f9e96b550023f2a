//! Ownership after a create, an update or a patch (upstream: structured-merge-diff, `merge/update.go`; apimachinery,
//! `managedfields/internal/fieldmanager.go`, `managedfieldsupdater.go` and `capmanagers.go`).
use super::compare::{Changes, compare};
use super::element::Element;
use super::entries::{self, Entry, Operation};
use super::set::Set;
use super::{Write, remove_system_fields};
use keelson_machinery::meta;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// How many entries of updates an object keeps.
const UPDATERS_MAX: usize = 10;
/// Names that are looked for in the text of an entry. With more, reading its set costs less.
const SEARCHES_MAX: usize = 64;
/// Who owns what the oldest updates did, once there are more.
const ANCIENT: &str = "ancient-changes";

/// Sets `metadata.managedFields` of `new`, which is about to replace `live`. What it adds or changes becomes this
/// manager's and leaves all others; what it removes is nobody's.
///
/// A client may send entries of its own, or an empty list to forget them. An object without entries gets none until
/// somebody applies it, unless it is created.
///
/// Returns whether that has worked. If not, the object has no entries, and is still to be written.
pub fn update(write: &Write, live: Option<&Value>, new: &mut Value) -> bool {
    let sent = meta::unset(new, "managedFields");
    let Ok(list) = managed_fields(write, live, sent, new) else {
        return false;
    };
    if !list.is_empty() {
        meta::set(new, "managedFields", list);
    }
    true
}

/// The error of a list of entries that does not decode, for the warning after admission changed it.
pub fn check(object: &Value) -> Result<(), String> {
    let list = list_of(object);
    entries::read(list, &entries::texts(list), None).map(|_| ())
}

/// The entries of an object.
pub(super) fn list_of(object: &Value) -> &[Value] {
    let list = object.get("metadata").and_then(|m| m.get("managedFields"));
    list.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// An empty list, or one with an empty entry.
fn is_reset(sent: &Value) -> bool {
    match sent.as_array().map(Vec::as_slice) {
        Some([]) => true,
        Some([only]) => only.as_object().is_some_and(serde_json::Map::is_empty),
        _ => false,
    }
}

fn managed_fields(write: &Write, live: Option<&Value>, sent: Option<Value>, new: &Value) -> Result<Vec<Value>, String> {
    let stored = live.map_or(&[][..], list_of);
    // Through a subresource nobody edits entries.
    let sent = sent.filter(|_| write.subresource.is_empty()).unwrap_or_default();
    let list = sent.as_array().map_or(&[][..], Vec::as_slice);
    let (texts, stored_texts) = (entries::texts(list), entries::texts(stored));
    let mut entries = match entries::read(list, &texts, Some(stored)) {
        _ if is_reset(&sent) => Vec::new(),
        Ok(entries) if !entries.is_empty() => entries,
        _ => entries::read(stored, &stored_texts, Some(stored)).unwrap_or_default(),
    };
    let live = live.filter(|l| !meta::uid(l).is_empty());
    if entries.is_empty() && live.is_some() {
        return Ok(Vec::new());
    }
    entries
        .iter()
        .try_for_each(|entry| write.versions.check_version(entry.api_version))?;
    record(write, &mut entries, live, new)?;
    Ok(entries::write(entries))
}

/// Makes what `new` changes in `old` this manager's; all of it, if there was no object.
pub(super) fn record<'a>(
    write: &Write<'a>,
    entries: &mut Vec<Entry<'a>>,
    old: Option<&'a Value>,
    new: &'a Value,
) -> Result<(), String> {
    static NOTHING: LazyLock<Value> = LazyLock::new(|| Value::Object(serde_json::Map::new()));
    let old = old.unwrap_or(&NOTHING);
    for (which, object) in [("new", new), ("live", old)] {
        let wrong = |e| {
            format!(
                "failed to convert {which} object {} to smd typed: {e}",
                write.name_of(object)
            )
        };
        write.check_stored(object).map_err(wrong)?;
    }
    let skip = old.get("metadata").and_then(|m| m.get("managedFields"));
    let changes = write
        .reset
        .clean_all(compare(write.node, old, new, write.reading(), skip)?);
    release(write, entries, &changes, (old, new), None, true)?;
    let mut own = changes.modified;
    own.add(changes.added);
    remove_system_fields(&mut own);
    if !own.is_empty() {
        let mut entry = Entry {
            manager: write.manager,
            operation: Operation::Update,
            api_version: write.api_version,
            subresource: write.subresource,
            time: write.time,
            text: "",
            set: Some(own),
        };
        if let Some(i) = entries.iter().position(|e| e.is_same_owner(&entry)) {
            let before = entries.swap_remove(i).into_set(Some(write.node))?;
            entry.set.get_or_insert_default().add(before);
        }
        entries.push(entry);
    }
    cap(entries)
}

/// What an entry loses to somebody who does not force it.
pub(super) struct Lost<'a> {
    /// Index of the entry.
    pub entry: usize,
    pub fields: Set<'a>,
}

/// Takes changed fields from all entries but `own`, and drops entries that are empty then, or of a version that is
/// gone. Without `force` nobody loses a field that still exists: what they would have lost is returned.
pub(super) fn release<'a>(
    write: &Write<'a>,
    entries: &mut Vec<Entry<'a>>,
    changes: &Changes,
    objects: (&Value, &Value),
    own: Option<&Entry>,
    force: bool,
) -> Result<Vec<Lost<'a>>, String> {
    entries.retain(|e| write.node_in(e.api_version).is_some());
    // Each other version is converted once.
    let mut converted: Vec<(&str, Value, Value)> = Vec::new();
    for e in entries.iter().filter(|e| e.api_version != write.api_version) {
        if !converted.iter().any(|(version, ..)| *version == e.api_version) {
            let convert = |object| write.convert(object, e.api_version);
            let old = convert(objects.0)?;
            let new = convert(objects.1).map_err(|error| format!("failed to convert new object: {error}"))?;
            converted.push((e.api_version, old, new));
        }
    }
    let mut others = Vec::with_capacity(converted.len());
    for (version, old, new) in &converted {
        if let Some(node) = write.node_in(version) {
            let skip = old.get("metadata").and_then(|m| m.get("managedFields"));
            let changes = compare(node, old, new, write.reading(), skip)?;
            others.push((*version, write.reset.clean_all(changes)));
        }
    }
    let mut lost = Vec::new();
    for (i, e) in entries.iter_mut().enumerate() {
        let changes = others
            .iter()
            .find(|(v, _)| *v == e.api_version)
            .map_or(changes, |o| &o.1);
        let touched = [&changes.modified, &changes.added, &changes.removed];
        if own.is_some_and(|o| o.is_same_owner(e)) || !touched.iter().any(|c| may_hold(e, c, &mut 0)) {
            continue;
        }
        let node = write.node_in(e.api_version);
        let set = e.set(node)?;
        if force {
            touched.iter().for_each(|c| set.remove(c));
            continue;
        }
        let mut fields = set.clone();
        fields.keep(&changes.modified);
        let mut added = set.clone();
        added.keep(&changes.added);
        fields.add(added);
        set.remove(&changes.removed);
        if !fields.is_empty() {
            lost.push(Lost { entry: i, fields });
        }
    }
    if lost.is_empty() {
        entries.retain(|e| !e.set.as_ref().is_some_and(Set::is_empty));
    }
    Ok(lost)
}

/// Whether the entry can have a path of the set, as far as its text shows without being read.
fn may_hold(entry: &Entry, set: &Set, searches: &mut usize) -> bool {
    let names = |name: &str| {
        let found = entry.text.match_indices(name);
        let before = |at: usize| entry.text.get(..at).is_some_and(|t| t.ends_with("\"f:"));
        let after = |at: usize| entry.text.get(at + name.len()..).is_some_and(|t| t.starts_with('"'));
        found.into_iter().any(|(at, _)| before(at) && after(at))
    };
    entry.set.is_some()
        || set.entries.iter().any(|e| {
            *searches += 1;
            match &e.element {
                _ if *searches > SEARCHES_MAX => true,
                // Names with escapes are rare enough to be looked for properly.
                Element::Field(name) if name.contains(['"', '\\']) || !name.is_ascii() => true,
                Element::Field(name) => names(name) && (e.member || may_hold(entry, &e.below, searches)),
                _ => e.member || may_hold(entry, &e.below, searches),
            }
        })
}

/// Merges the oldest entries of updates, those of one version with each other, until few enough are left.
fn cap(entries: &mut Vec<Entry>) -> Result<(), String> {
    let updaters = entries.iter().filter(|e| e.operation == Operation::Update).count();
    let mut surplus = updaters.saturating_sub(UPDATERS_MAX);
    if surplus == 0 {
        return Ok(());
    }
    entries.sort_by_cached_key(|e| (e.operation, e.seconds(), e.identity()));
    // For each version: the position of its oldest update, and the sets that go into it.
    let mut buckets: BTreeMap<&str, (usize, Vec<Set>)> = BTreeMap::new();
    for mut entry in std::mem::take(entries) {
        if entry.operation == Operation::Update && surplus > 0 {
            let (at, sets) = buckets.entry(entry.api_version).or_insert((entries.len(), Vec::new()));
            if let Some(bucket) = entries.get_mut(*at) {
                (bucket.manager, bucket.subresource, bucket.time) = (ANCIENT, "", entry.time);
                sets.push(std::mem::take(entry.set(None)?));
                surplus -= 1;
                continue;
            }
        }
        entries.push(entry);
    }
    for (at, sets) in buckets.into_values().filter(|(_, sets)| !sets.is_empty()) {
        if let Some(bucket) = entries.get_mut(at) {
            bucket.set(None)?.add_all(sets);
        }
    }
    Ok(())
}
