//! Maps and objects: of JSON, or of computed values.
use super::{Error, Evaluated, Text, Value, equal, from_json};
use crate::decl::{Decl, Kind, escape, unescape};
use serde_json::Value as Json;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

type Members = serde_json::Map<String, Json>;

#[derive(Clone, Debug)]
pub enum Map<'a> {
    Json(&'a Members, Option<&'a Decl>),
    Values(Arc<BTreeMap<Key<'a>, Value<'a>>>),
    /// The attributes or capacities of a device: an unknown domain reads as an empty map.
    Domains(Arc<BTreeMap<Key<'a>, Value<'a>>>),
    Object(Arc<ObjectLiteral<'a>>),
}

/// The value of a literal such as `Object.spec{…}`, which reads like a map of its fields.
#[derive(Debug)]
pub struct ObjectLiteral<'a> {
    pub type_name: &'a str,
    pub fields: Map<'a>,
}

/// A key of a computed map. Numbers are the same key whatever their type.
#[derive(Clone, Debug)]
pub enum Key<'a> {
    Bool(bool),
    Int(i64),
    Uint(u64),
    String(Text<'a>),
}

impl<'a> Key<'a> {
    pub fn new(value: &Value<'a>) -> Option<Key<'a>> {
        Some(match value {
            Value::Bool(b) => Key::Bool(*b),
            Value::Int(i) => Key::Int(*i),
            Value::Uint(u) => Key::Uint(*u),
            Value::Double(f) if f.fract() == 0.0 && f.abs() < 9e15 => Key::Int(*f as i64),
            Value::String(text) => Key::String(text.clone()),
            _ => return None,
        })
    }
    pub fn value(&self) -> Value<'a> {
        match self {
            Key::Bool(b) => Value::Bool(*b),
            Key::Int(i) => Value::Int(*i),
            Key::Uint(u) => Value::Uint(*u),
            Key::String(text) => Value::String(text.clone()),
        }
    }
    fn number(&self) -> Option<i128> {
        match self {
            Key::Int(i) => Some((*i).into()),
            Key::Uint(u) => Some((*u).into()),
            _ => None,
        }
    }
}
impl Ord for Key<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let rank = |key: &Key| match key {
            Key::Bool(_) => 0,
            Key::Int(_) | Key::Uint(_) => 1,
            Key::String(_) => 2,
        };
        match (self, other) {
            (Key::Bool(a), Key::Bool(b)) => a.cmp(b),
            (Key::String(a), Key::String(b)) => a.cmp(b),
            (a, b) => rank(a).cmp(&rank(b)).then_with(|| a.number().cmp(&b.number())),
        }
    }
}
impl PartialOrd for Key<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl PartialEq for Key<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}
impl Eq for Key<'_> {}

impl<'a> Map<'a> {
    /// Of two entries under one key the last one stays.
    pub fn from_entries(entries: impl IntoIterator<Item = (Value<'a>, Value<'a>)>) -> Result<Self, Error> {
        let mut all = BTreeMap::new();
        for (key, value) in entries {
            let key = Key::new(&key).ok_or_else(|| Error::new(format!("unsupported key type: {}", key.type_name())))?;
            all.insert(key, value);
        }
        Ok(Map::Values(Arc::new(all)))
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Map::Json(members, _) => members.len(),
            Map::Values(entries) | Map::Domains(entries) => entries.len(),
            Map::Object(object) => object.fields.len(),
        }
    }

    /// The value under a name as it stands in data.
    pub fn get_str(&self, name: &str) -> Option<Evaluated<'a>> {
        match self {
            Map::Json(members, decl) => {
                let value = members.get(name)?;
                match decl.map(|d| &d.kind) {
                    Some(Kind::Object { fields, .. }) => {
                        // Null is as good as absent here.
                        let decl = fields.get(name).filter(|_| !value.is_null())?;
                        Some(from_json(value, Some(decl)))
                    }
                    Some(Kind::Map(of)) => Some(from_json(value, Some(of))),
                    _ => Some(from_json(value, None)),
                }
            }
            Map::Domains(entries) => {
                let known = entries.get(&Key::String(Text::Shared(name.into()))).cloned();
                Some(Ok(known.unwrap_or_else(|| Value::Map(Map::Values(Arc::default())))))
            }
            Map::Values(entries) => entries.get(&Key::String(Text::Shared(name.into()))).cloned().map(Ok),
            Map::Object(object) => object.fields.get_str(name),
        }
    }

    fn is_object(&self) -> bool {
        matches!(self, Map::Json(_, Some(decl)) if matches!(decl.kind, Kind::Object { .. }))
    }

    /// The value under a key of an expression, which has escapes in names of fields.
    pub fn get(&self, key: &Value<'a>) -> Result<Option<Value<'a>>, Error> {
        let found = match (self, key) {
            (Map::Object(object), _) => return object.fields.get(key),
            (_, Value::String(name)) if self.is_object() => unescape(name).and_then(|name| self.get_str(&name)),
            (Map::Json(..) | Map::Domains(_), Value::String(name)) => self.get_str(name),
            (Map::Json(_, Some(_)), _) => return Err(Error::NO_OVERLOAD),
            (Map::Json(..) | Map::Domains(_), _) => None,
            (Map::Values(entries), key) => Key::new(key).and_then(|k| entries.get(&k)).cloned().map(Ok),
        };
        found.transpose()
    }

    /// The operator `in`.
    pub(crate) fn contains(&self, key: &Value<'a>) -> Result<bool, Error> {
        match self {
            Map::Domains(entries) => Ok(Key::new(key).is_some_and(|key| entries.contains_key(&key))),
            _ => Ok(self.get(key)?.is_some()),
        }
    }

    pub fn keys(&self) -> Vec<Value<'a>> {
        match self {
            Map::Json(members, _) => {
                let is_object = self.is_object();
                let name = |name: &'a String| match escape(name).filter(|_| is_object) {
                    Some(written) => Text::Shared(written.into_owned().into()),
                    None => Text::Borrowed(name),
                };
                members.keys().map(|k| Value::String(name(k))).collect()
            }
            Map::Values(entries) | Map::Domains(entries) => entries.keys().map(Key::value).collect(),
            Map::Object(object) => object.fields.keys(),
        }
    }

    pub fn equals(&self, other: &Map<'a>) -> Result<bool, Error> {
        if self.len() != other.len() {
            return Ok(false);
        }
        if let (Map::Json(a, Some(decl)), Map::Json(b, _)) = (self, other)
            && let Kind::Object { fields, .. } = &decl.kind
        {
            // What expressions cannot reach counts too, as it stands.
            let unseen = a.iter().filter(|(name, _)| !fields.contains_key(*name));
            if unseen
                .into_iter()
                .any(|(name, value)| b.get(name).is_some_and(|b| b != value))
            {
                return Ok(false);
            }
        }
        for key in self.keys() {
            match (self.get(&key)?, other.get(&key)?) {
                (Some(a), Some(b)) if equal(&a, &b)? => {}
                (None, None) => {}
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    /// With one more entry; a key that is there already is an error.
    pub fn insert(self, key: &Value<'a>, value: Value<'a>) -> Result<Map<'a>, Error> {
        let mut entries = match self {
            Map::Values(entries) => entries,
            json => {
                let mut entries = BTreeMap::new();
                for key in json.keys() {
                    if let (Some(k), Some(value)) = (Key::new(&key), json.get(&key)?) {
                        entries.insert(k, value);
                    }
                }
                Arc::new(entries)
            }
        };
        let new = Key::new(key).ok_or(Error::NO_OVERLOAD)?;
        if entries.contains_key(&new) {
            return Err(Error::new(format!(
                "insert failed: key {} already exists",
                super::show(key)
            )));
        }
        Arc::make_mut(&mut entries).insert(new, value);
        Ok(Map::Values(entries))
    }
}
