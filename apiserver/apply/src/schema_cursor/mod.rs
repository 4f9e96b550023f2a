//! One view of every schema: the field table of the built-in kinds, the schema of a custom resource, and the form
//! that is assumed where neither says anything.
//!
//! A [`SchemaCursor`] is a place in a schema. It is small, `Copy` and borrows all that it gives out. Its answers follow what
//! upstream makes of the published OpenAPI documents for server-side apply (upstream: kube-openapi,
//! `pkg/schemaconv`), which differs from strategic merge in several lists.
use keelson_machinery::schema::{self, Field, Kind, ListType, Shape, TypeId};
use keelson_machinery::structural::{self, Additional, Schema};
use serde_json::Value;
use std::borrow::Cow;

/// A place in a schema, and what is known of the value there.
#[derive(Clone, Copy, Debug)]
pub struct SchemaCursor<'a> {
    place: Place<'a>,
    /// What the field says of the map or struct in it, which overrules what its type says.
    atomic: Option<bool>,
}

#[derive(Clone, Copy, Debug)]
enum Place<'a> {
    /// A struct of the field table.
    Message(TypeId),
    /// A field of the table that is a list or a map.
    Items(&'static Field),
    /// A single value of the table that is no struct.
    Value(Kind),
    Custom {
        schema: &'a Schema,
        /// Whether it also has `apiVersion`, `kind` and `metadata`.
        resource: bool,
        /// Whether this schema or one around it preserves unknown fields.
        open: bool,
    },
    /// Nothing is known: maps have fields of their own, lists are atomic, and so on below.
    Deduced,
    /// Anything, and never more than one thing.
    Opaque,
}

/// What a scalar may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scalar {
    String,
    Number,
    Bool,
    /// Any of the others: int-or-string, a quantity, a time.
    Any,
}

/// How a list merges.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum List<'a> {
    /// As one value.
    Atomic,
    /// Item by item, where each is a scalar that occurs once.
    Set,
    /// Item by item, where each is an object that is found by these fields.
    Map(Keys<'a>),
}

/// Names of the fields that tell the items of a list apart, in the order of their declaration.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Keys<'a> {
    BuiltIn(&'static [&'static str]),
    Custom(&'a [String]),
}

impl<'a> Keys<'a> {
    pub fn len(self) -> usize {
        match self {
            Keys::BuiltIn(names) => names.len(),
            Keys::Custom(names) => names.len(),
        }
    }
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }
    pub fn iter(self) -> impl Iterator<Item = &'a str> {
        let (built_in, custom) = match self {
            Keys::BuiltIn(names) => (names, &[][..]),
            Keys::Custom(names) => (&[][..], names),
        };
        built_in.iter().copied().chain(custom.iter().map(String::as_str))
    }
}

/// The default of a field, as its schema holds it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum DefaultValue<'a> {
    /// JSON text
    Text(&'static str),
    Value(&'a Value),
}

impl<'a> DefaultValue<'a> {
    pub fn value(self) -> Cow<'a, Value> {
        match self {
            DefaultValue::Text(text) => Cow::Owned(serde_json::from_str(text).unwrap_or_default()),
            DefaultValue::Value(value) => Cow::Borrowed(value),
        }
    }
}

const API_VERSION_AND_KIND: [&str; 2] = ["apiVersion", "kind"];

impl<'a> SchemaCursor<'a> {
    /// An object of a type of the field table.
    pub fn of_type(id: TypeId) -> SchemaCursor<'static> {
        SchemaCursor::at(Place::Message(id))
    }

    /// An object of a custom resource: its schema, with `apiVersion`, `kind` and `metadata`.
    pub fn of_resource(schema: &'a Schema) -> SchemaCursor<'a> {
        SchemaCursor::at(Place::Custom {
            schema,
            resource: true,
            open: schema.preserve_unknown,
        })
    }

    /// A value of which nothing is known.
    pub fn deduced() -> SchemaCursor<'static> {
        SchemaCursor::at(Place::Deduced)
    }

    fn at(place: Place<'a>) -> SchemaCursor<'a> {
        SchemaCursor { place, atomic: None }
    }

    /// A property within a custom resource.
    fn below(schema: &'a Schema, open: bool) -> SchemaCursor<'a> {
        SchemaCursor::at(Place::Custom {
            schema,
            resource: schema.embedded,
            open: open || schema.preserve_unknown,
        })
    }

    fn of_kind(kind: Kind) -> SchemaCursor<'static> {
        SchemaCursor::at(match kind {
            Kind::Message(id) => Place::Message(id),
            // Upstream publishes these without a type.
            Kind::IntOrString | Kind::FieldsV1 | Kind::AnyJson => Place::Deduced,
            Kind::SchemaOrArray | Kind::SchemaOrBool | Kind::SchemaOrStrings => Place::Deduced,
            Kind::RawExtension => Place::Opaque,
            scalar => Place::Value(scalar),
        })
    }

    fn of_field(field: &'static Field) -> SchemaCursor<'static> {
        let node = match field.shape {
            Shape::Single => SchemaCursor::of_kind(field.kind),
            Shape::List | Shape::Map => SchemaCursor::at(Place::Items(field)),
        };
        let atomic = match (field.map_atomic, field.map_granular) {
            (true, _) => Some(true),
            (_, true) => Some(false),
            _ => None,
        };
        SchemaCursor { atomic, ..node }
    }

    /// The field that is declared under this name.
    pub fn field(self, name: &str) -> Option<SchemaCursor<'a>> {
        match self.place {
            Place::Message(id) => {
                let t = schema::get(id);
                match t.field(name) {
                    Some(field) => Some(SchemaCursor::of_field(field)),
                    None => (t.type_meta && API_VERSION_AND_KIND.contains(&name)).then(string),
                }
            }
            Place::Custom { resource: true, .. } if API_VERSION_AND_KIND.contains(&name) => Some(string()),
            Place::Custom { resource: true, .. } if name == "metadata" => Some(metadata()),
            Place::Custom { schema, open, .. } => schema.properties.get(name).map(|s| SchemaCursor::below(s, open)),
            Place::Items(_) | Place::Value(_) | Place::Deduced | Place::Opaque => None,
        }
    }

    /// A value of a map, or of a field that is not declared; `None` where there can be no such field.
    pub fn value(self) -> Option<SchemaCursor<'a>> {
        match self.place {
            Place::Message(_) | Place::Value(_) => None,
            Place::Items(field) => (field.shape == Shape::Map).then(|| SchemaCursor::of_kind(field.kind)),
            Place::Custom { schema, resource, open } => match &schema.additional {
                Additional::Of(value) => Some(SchemaCursor::below(value, open)),
                Additional::Any => Some(SchemaCursor::deduced()),
                // An object of which no field is declared takes any.
                Additional::None => {
                    let free = schema.properties.is_empty() && !resource && has_map(schema);
                    (open || free).then(SchemaCursor::deduced)
                }
            },
            Place::Deduced | Place::Opaque => Some(self),
        }
    }

    /// What is under a name: the declared field, or else a value of the map.
    pub fn child(self, name: &str) -> Option<SchemaCursor<'a>> {
        self.field(name).or_else(|| self.value())
    }

    /// An item of the list.
    pub fn item(self) -> Option<SchemaCursor<'a>> {
        match self.place {
            Place::Items(field) => (field.shape == Shape::List).then(|| SchemaCursor::of_kind(field.kind)),
            Place::Value(Kind::Strings) => Some(string()),
            Place::Custom { schema, open, .. } => match &schema.items {
                Some(items) => Some(SchemaCursor::below(items, open)),
                None => has_list(schema).then(|| SchemaCursor::at(Place::Opaque)),
            },
            Place::Deduced | Place::Opaque => Some(SchemaCursor::at(Place::Opaque)),
            Place::Message(_) | Place::Value(_) => None,
        }
    }

    /// What a scalar here may be; `None` where only a list or a map can be.
    pub fn scalar(self) -> Option<Scalar> {
        match self.place {
            Place::Value(kind) => match kind {
                Kind::Strings => None,
                Kind::String | Kind::Bytes | Kind::Duration => Some(Scalar::String),
                Kind::Bool => Some(Scalar::Bool),
                Kind::Int32 | Kind::Int64 | Kind::Double => Some(Scalar::Number),
                _ => Some(Scalar::Any),
            },
            Place::Custom { schema, .. } => match schema.kind {
                Some(structural::Type::String) => Some(Scalar::String),
                Some(structural::Type::Integer | structural::Type::Number) => Some(Scalar::Number),
                Some(structural::Type::Boolean) => Some(Scalar::Bool),
                Some(structural::Type::Object | structural::Type::Array) => None,
                None => Some(Scalar::Any),
            },
            Place::Message(_) | Place::Items(_) => None,
            Place::Deduced | Place::Opaque => Some(Scalar::Any),
        }
    }

    /// How a list here merges; `None` where there can be none.
    pub fn list(self) -> Option<List<'a>> {
        match self.place {
            Place::Items(field) => (field.shape == Shape::List).then(|| list_of(field)),
            Place::Value(Kind::Strings) | Place::Deduced | Place::Opaque => Some(List::Atomic),
            Place::Custom { schema, .. } => has_list(schema).then_some(match schema.list_type {
                Some(ListType::Map) => List::Map(Keys::Custom(&schema.list_keys)),
                Some(ListType::Set) => List::Set,
                Some(ListType::Atomic) | None => List::Atomic,
            }),
            Place::Message(_) | Place::Value(_) => None,
        }
    }

    /// Whether a map or struct can be here.
    pub fn is_map(self) -> bool {
        match self.place {
            Place::Message(_) | Place::Deduced | Place::Opaque => true,
            Place::Items(field) => field.shape == Shape::Map,
            Place::Value(_) => false,
            Place::Custom { schema, .. } => has_map(schema),
        }
    }

    /// Whether a map or struct here is one value, which has one owner.
    pub fn is_atomic(self) -> bool {
        self.atomic.unwrap_or(match self.place {
            Place::Message(id) => schema::get(id).atomic,
            Place::Custom { schema, .. } => schema.map_atomic,
            Place::Opaque => true,
            Place::Items(_) | Place::Value(_) | Place::Deduced => false,
        })
    }

    /// Whether all that is here has one owner, a list as well as a map.
    pub fn is_one_value(self) -> bool {
        match self.place {
            // What is owned below a place without a schema stays.
            Place::Deduced => false,
            Place::Custom { schema, resource, .. } if !resource && schema.properties.is_empty() && self.is_free() => {
                false
            }
            _ if self.is_map() => self.is_atomic(),
            _ => self.list() == Some(List::Atomic),
        }
    }

    /// Whether the values of the map here may be anything.
    fn is_free(self) -> bool {
        self.value().is_some_and(|value| match value.place {
            Place::Deduced => true,
            Place::Custom { schema, .. } => schema.kind.is_none(),
            _ => false,
        })
    }

    /// The default of a declared field, by which an item of a list has a key that it leaves out. For a field that
    /// Go always writes this is the zero of its type.
    pub fn default_of(self, name: &str) -> Option<DefaultValue<'a>> {
        match self.place {
            Place::Message(id) => {
                let field = schema::get(id).field(name)?;
                field.default.or_else(|| zero_of(field)).map(DefaultValue::Text)
            }
            Place::Custom { schema, .. } => {
                let default = schema.properties.get(name)?.default.as_ref();
                default.filter(|d| !d.is_null()).map(DefaultValue::Value)
            }
            Place::Items(_) | Place::Value(_) | Place::Deduced | Place::Opaque => None,
        }
    }

    /// Whether `null` is a value here. Built-in kinds take it for absent.
    pub fn is_nullable(self) -> bool {
        match self.place {
            Place::Custom { schema, .. } => schema.nullable,
            Place::Deduced | Place::Opaque => true,
            Place::Message(_) | Place::Items(_) | Place::Value(_) => false,
        }
    }

    /// Whether fields that are not declared stay in the object. An object of a custom resource that declares no
    /// field merges any, but keeps them only if it says so.
    pub fn keeps_unknown(self) -> bool {
        match self.place {
            Place::Custom { schema, .. } => schema.preserve_unknown || schema.additional != Additional::None,
            Place::Items(field) => field.shape == Shape::Map,
            Place::Deduced | Place::Opaque => true,
            Place::Message(_) | Place::Value(_) => false,
        }
    }

    /// The kind of a single value of the field table that is no struct.
    pub(crate) fn kind(self) -> Option<Kind> {
        match self.place {
            Place::Value(kind) => Some(kind),
            _ => None,
        }
    }

    /// The type of the field table that describes the struct here.
    pub fn type_id(self) -> Option<TypeId> {
        match self.place {
            Place::Message(id) => Some(id),
            _ => None,
        }
    }
}

fn string() -> SchemaCursor<'static> {
    SchemaCursor::at(Place::Value(Kind::String))
}

fn metadata() -> SchemaCursor<'static> {
    schema::object_meta().map_or_else(SchemaCursor::deduced, SchemaCursor::of_type)
}

fn has_list(schema: &Schema) -> bool {
    matches!(schema.kind, None | Some(structural::Type::Array))
}

fn has_map(schema: &Schema) -> bool {
    matches!(schema.kind, None | Some(structural::Type::Object))
}

fn list_of(field: &'static Field) -> List<'static> {
    match field.list_type {
        Some(ListType::Atomic) => List::Atomic,
        Some(ListType::Set) => List::Set,
        Some(ListType::Map) => List::Map(Keys::BuiltIn(field.list_map_keys)),
        // Lists from before there were list types have only the marks of strategic merge.
        None if field.patch_strategy.contains(&"merge") => match field.patch_merge_key.as_slice() {
            [] => List::Set,
            key => List::Map(Keys::BuiltIn(key)),
        },
        None => List::Atomic,
    }
}

/// What OpenAPI gives as the default of a field whose Go type is a plain value that is always written.
fn zero_of(field: &Field) -> Option<&'static str> {
    if field.pointer || field.omit_empty || field.shape != Shape::Single {
        return None;
    }
    match field.kind {
        Kind::String => Some("\"\""),
        Kind::Bool => Some("false"),
        Kind::Int32 | Kind::Int64 | Kind::Double => Some("0"),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
