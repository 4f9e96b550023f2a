//! A JSON parser that knows which type it reads: it keeps duplicate keys in mind where upstream does, and the
//! original text of fields that hold JSON. Nesting is bounded by serde_json (128 levels).
use super::STRICT_ERRORS_MAX;
use crate::codec::raw_json;
use crate::go_text::quote;
use crate::limits::PATH_BYTES_MAX;
use crate::schema::{self, Field, JSON_SCHEMA_PROPS, Kind, Shape, Type, TypeId};
use crate::status::shorten;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Number, Value};

pub(super) fn parse(id: TypeId, bytes: &[u8]) -> Result<(Value, Vec<String>), serde_json::Error> {
    parse_at(Place::Message(schema::get(id)), bytes)
}

/// Of an object of a custom kind: every key counts.
pub(super) fn parse_custom(bytes: &[u8]) -> Result<(Value, Vec<String>), serde_json::Error> {
    parse_at(Place::Custom, bytes)
}

/// Parses JSON that is no object of the API; every duplicate key is reported.
pub(super) fn parse_any(bytes: &[u8]) -> Result<(Value, Vec<String>), serde_json::Error> {
    parse_at(Place::Open, bytes)
}

fn parse_at(place: Place, bytes: &[u8]) -> Result<(Value, Vec<String>), serde_json::Error> {
    let mut state = State::default();
    let mut deserializer = serde_json::Deserializer::from_slice(bytes);
    let root = Node {
        state: &mut state,
        place,
        quiet: false,
    };
    let value = root.deserialize(&mut deserializer)?;
    deserializer.end()?;
    Ok((value, state.duplicates))
}

#[derive(Default)]
struct State {
    /// `spec.containers[0]`
    path: String,
    duplicates: Vec<String>,
    /// Keys that were there before. One key may repeat any number of times, and each report writes its path.
    repeats: usize,
}
impl State {
    fn key(&mut self, key: &str) -> usize {
        let before = self.path.len();
        if before > 0 {
            self.path.push('.');
        }
        self.path.push_str(key);
        before
    }
    fn report(&mut self) {
        self.repeats += 1;
        if self.repeats > STRICT_ERRORS_MAX * STRICT_ERRORS_MAX {
            return;
        }
        let message = format!("duplicate field {}", quote(&shorten(&self.path, PATH_BYTES_MAX)));
        if self.duplicates.len() < STRICT_ERRORS_MAX && !self.duplicates.contains(&message) {
            self.duplicates.push(message);
        }
    }
}

/// What is read.
#[derive(Clone, Copy)]
enum Place {
    Message(&'static Type),
    /// A field that is a list or a map; its items are of the field's kind.
    Items(&'static Field),
    /// A custom resource, of which only the metadata is known.
    Custom,
    /// A scalar, or something that the table does not know.
    Other,
    /// Anything in an object of a custom kind.
    Open,
}

impl Place {
    fn of_value(kind: Kind) -> Place {
        match kind {
            Kind::Message(id) => Place::Message(schema::get(id)),
            // Whichever of its forms a union has, what is inside is a schema.
            Kind::SchemaOrArray | Kind::SchemaOrBool | Kind::SchemaOrStrings => {
                Place::Message(schema::get(JSON_SCHEMA_PROPS))
            }
            _ => Place::Other,
        }
    }
    fn of_field(field: &'static Field) -> Place {
        match field.shape {
            Shape::Single => Place::of_value(field.kind),
            Shape::List | Shape::Map => Place::Items(field),
        }
    }
}

struct Node<'s> {
    state: &'s mut State,
    place: Place,
    /// Upstream does not look for duplicates here: in what it does not know, and in unions.
    quiet: bool,
}

impl Node<'_> {
    fn at(&mut self, place: Place, quiet: bool) -> Node<'_> {
        Node {
            state: self.state,
            place,
            quiet: self.quiet || quiet,
        }
    }
}

impl<'de> DeserializeSeed<'de> for Node<'_> {
    type Value = Value;
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Node<'_> {
    type Value = Value;
    fn expecting(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        f.write_str("a JSON value")
    }
    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }
    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(Number::from_f64(value).map_or(Value::Null, Value::Number))
    }
    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(Value::String(value.to_owned()))
    }
    fn visit_string<E>(self, value: String) -> Result<Value, E> {
        Ok(Value::String(value))
    }
    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }
    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        let before = self.state.path.len();
        let place = match self.place {
            Place::Items(field) => Place::of_value(field.kind),
            // The list of a union.
            other => other,
        };
        loop {
            push_index(&mut self.state.path, list.len());
            let item = items.next_element_seed(self.at(place, false))?;
            self.state.path.truncate(before);
            match item {
                Some(item) => list.push(item),
                None => return Ok(Value::Array(list)),
            }
        }
    }
    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Value, A::Error> {
        let mut map = Map::new();
        while let Some(key) = entries.next_key::<String>()? {
            let field = match self.place {
                Place::Message(t) => t.field(&key),
                Place::Items(field) => Some(field),
                Place::Custom | Place::Other | Place::Open => None,
            };
            let is_open = matches!(self.place, Place::Custom | Place::Open);
            let known = field.is_some()
                || is_open
                || matches!(self.place, Place::Message(t) if t.type_meta && matches!(key.as_str(), "apiVersion" | "kind"));
            let before = self.state.key(&key);
            if known && !self.quiet && map.contains_key(&key) {
                self.state.report();
            }
            match (self.place, field) {
                (Place::Message(_), Some(field)) if raw_json::is_raw(field.kind) => {
                    let json: &RawValue = entries.next_value()?;
                    raw_json::insert(&mut map, field, json.get()).map_err(A::Error::custom)?;
                }
                (parent, field) => {
                    let place = match (parent, field) {
                        (Place::Message(_), Some(field)) => Place::of_field(field),
                        (_, Some(field)) => Place::of_value(field.kind),
                        (Place::Custom, None) if key == "metadata" => {
                            schema::object_meta().map_or(Place::Open, |id| Place::Message(schema::get(id)))
                        }
                        (Place::Custom | Place::Open, None) => Place::Open,
                        (_, None) => Place::Other,
                    };
                    let quiet = !is_open && field.is_none_or(|f| is_union(f.kind));
                    let value = entries.next_value_seed(self.at(place, quiet))?;
                    map.insert(key, value);
                }
            }
            self.state.path.truncate(before);
        }
        Ok(Value::Object(map))
    }
}

/// `[3]`, behind the path of a list.
pub(super) fn push_index(path: &mut String, index: usize) {
    path.push('[');
    path.push_str(itoa::Buffer::new().format(index));
    path.push(']');
}

fn is_union(kind: Kind) -> bool {
    matches!(kind, Kind::SchemaOrArray | Kind::SchemaOrBool | Kind::SchemaOrStrings)
}
