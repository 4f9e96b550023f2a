//! The entries of `metadata.managedFields` (upstream: apimachinery, `pkg/util/managedfields/internal/managedfields.go`).
use super::fields_v1;
use super::set::Set;
use crate::schema_cursor::SchemaCursor;
use keelson_machinery::codec::{raw_json, text, time};
use keelson_machinery::limits::MAPS_MAX;
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::{BTreeMap, HashSet};

/// How a manager came to own fields. `Apply` sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Apply,
    Update,
}

#[derive(Clone, Debug)]
pub(super) struct Entry<'a> {
    pub manager: &'a str,
    pub operation: Operation,
    pub api_version: &'a str,
    pub subresource: &'a str,
    /// RFC 3339; empty when there is none.
    pub time: &'a str,
    /// What the manager owns, as it is stored.
    pub text: &'a str,
    /// The same, once somebody needed to know or changed it.
    pub set: Option<Set<'a>>,
}

impl<'a> Entry<'a> {
    /// Who has the entry, whatever its version.
    pub fn owner(&self) -> (&'a str, Operation, &'a str) {
        (self.manager, self.operation, self.subresource)
    }

    /// Whether both are entries of one owner. An applier has one entry, whichever version it applied last.
    pub fn is_same_owner(&self, other: &Entry) -> bool {
        self.key() == other.key()
    }

    fn key(&self) -> ((&'a str, Operation, &'a str), Option<&'a str>) {
        (
            self.owner(),
            (self.operation == Operation::Update).then_some(self.api_version),
        )
    }

    /// What upstream calls the owner, by which it sorts conflicts: JSON of the entry without what changes.
    pub fn identity(&self) -> String {
        let operation = match self.operation {
            Operation::Apply => "Apply",
            Operation::Update => "Update",
        };
        let api_version = match self.operation {
            Operation::Apply => "",
            Operation::Update => self.api_version,
        };
        let mut out = Vec::with_capacity(128);
        for (name, value) in [
            ("manager", self.manager),
            ("operation", operation),
            ("apiVersion", api_version),
            ("subresource", self.subresource),
        ] {
            if !value.is_empty() {
                out.push(if out.is_empty() { b'{' } else { b',' });
                text::put_string(name.as_bytes(), &mut out);
                out.push(b':');
                raw_json::put_string(value, &mut out);
            }
        }
        out.push(b'}');
        String::from_utf8(out).unwrap_or_default()
    }

    pub fn seconds(&self) -> i64 {
        time::parse(self.time).map_or(0, |(seconds, _)| seconds)
    }

    /// The set, read now if nobody needed it before. Parts that a newer schema made atomic are owned as a whole.
    pub fn set(&mut self, node: Option<SchemaCursor>) -> Result<&mut Set<'a>, String> {
        if self.set.is_none() {
            let mut set = fields_v1::read(self.text)?;
            if let Some(node) = node {
                set.fit(node);
            }
            self.set = Some(set);
        }
        Ok(self.set.get_or_insert_default())
    }

    pub fn into_set(mut self, node: Option<SchemaCursor>) -> Result<Set<'a>, String> {
        self.set(node).map(std::mem::take)
    }
}

/// The sets of a list of entries as text. Entries borrow from it.
pub(super) fn texts(list: &[Value]) -> Vec<Cow<'_, str>> {
    list.iter().map(raw_json::fields_text).collect()
}

/// The entries of a list that is known to be good, or an error in upstream's words. What `stored` has too was checked
/// when it was stored, and so is not read again.
pub(super) fn read<'a>(
    list: &'a [Value],
    texts: &'a [Cow<'a, str>],
    stored: Option<&[Value]>,
) -> Result<Vec<Entry<'a>>, String> {
    let mut entries: Vec<Entry> = Vec::with_capacity(list.len() + 1);
    let (mut positions, all_stored, mut maps) = (BTreeMap::new(), OnceCell::new(), 0);
    for (i, (value, text)) in list.iter().zip(texts).enumerate() {
        let string = |name: &str| value.get(name).and_then(Value::as_str).unwrap_or("");
        let operation = match string("operation") {
            "Apply" => Operation::Apply,
            "Update" => Operation::Update,
            _ => return Err("operation must be `Apply` or `Update`".to_owned()),
        };
        if string("apiVersion").is_empty() {
            return Err("apiVersion must not be empty".to_owned());
        }
        match string("fieldsType") {
            "FieldsV1" => {}
            "" => return Err(format!("missing fieldsType in managed fields entry {i}")),
            other => return Err(format!("invalid fieldsType {other:?} in managed fields entry {i}")),
        }
        let is_stored = stored.is_some_and(|s| {
            s.get(i) == Some(value)
                || all_stored
                    .get_or_init(|| s.iter().collect::<HashSet<_>>())
                    .contains(value)
        });
        maps += if is_stored { 0 } else { raw_json::maps_in(text) };
        if maps > MAPS_MAX {
            return Err(format!("error decoding set: more than {MAPS_MAX} JSON objects"));
        }
        let set = match is_stored {
            true => None,
            false => Some(fields_v1::read(text).map_err(|e| format!("error decoding set: {e}"))?),
        };
        let entry = Entry {
            manager: string("manager"),
            operation,
            api_version: string("apiVersion"),
            subresource: string("subresource"),
            time: string("time"),
            text,
            set,
        };
        let at = *positions.entry(entry.key()).or_insert(entries.len());
        match entries.get_mut(at) {
            Some(before) => *before = entry,
            None => entries.push(entry),
        }
    }
    Ok(entries)
}

/// The list for the object, in upstream's order.
pub(super) fn write(mut entries: Vec<Entry>) -> Vec<Value> {
    entries.sort_by(|a, b| {
        let order = a
            .operation
            .cmp(&b.operation)
            .then_with(|| a.seconds().cmp(&b.seconds()));
        let order = order.then_with(|| a.manager.cmp(b.manager));
        let order = order.then_with(|| a.api_version.cmp(b.api_version));
        order.then_with(|| a.subresource.cmp(b.subresource))
    });
    entries.into_iter().map(to_value).collect()
}

fn to_value(entry: Entry) -> Value {
    let text = entry
        .set
        .as_ref()
        .map_or_else(|| entry.text.to_owned(), fields_v1::write);
    let operation = match entry.operation {
        Operation::Apply => "Apply",
        Operation::Update => "Update",
    };
    let mut map = Map::new();
    for (name, value) in [
        ("apiVersion", entry.api_version),
        ("fieldsType", "FieldsV1"),
        ("manager", entry.manager),
        ("operation", operation),
        ("subresource", entry.subresource),
        ("time", entry.time),
    ] {
        if !value.is_empty() {
            map.insert(name.to_owned(), value.into());
        }
    }
    raw_json::set_fields_text(&mut map, text);
    Value::Object(map)
}
