//! A declaration from the schema of a custom resource, with the sizes that follow from its limits
//! (upstream: apiserver, pkg/cel/common/schemas.go).
use super::{Decl, Kind, Order, escape};
use keelson_machinery::schema::ListType;
use keelson_machinery::structural::{Additional, Schema, Type};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Where a schema sets no limit, a request does.
pub const MAX_REQUEST_BYTES: u64 = 3 << 20;
/// Quotes or brackets around a value.
const AROUND: u64 = 2;
/// The longest time or duration, with its quotes.
const TIME_CHARS_MAX: u64 = 32;
const NAME_CHARS_MAX: u64 = 253;
const DATE_CHARS: u64 = 12;

impl Decl {
    /// `None` where expressions cannot see values of this schema. `is_resource` is for custom resources themselves, whose
    /// type, name and version are always there.
    pub fn from_schema(schema: &Schema, is_resource: bool) -> Option<Decl> {
        let values = schema.values.as_deref();
        let length_max = values.and_then(|v| v.max_length).map(positive);
        let of = |kind, elements_max| {
            Some(Decl {
                elements_max,
                ..Decl::new(kind)
            })
        };
        if schema.int_or_string {
            let most = length_max.map_or(MAX_REQUEST_BYTES - AROUND, |l| l.saturating_mul(4));
            return of(Kind::IntOrString, most);
        }
        match schema.kind? {
            Type::Array => {
                let items = schema.items.as_deref()?;
                let items = Decl::from_schema(items, items.embedded)?;
                let most = values.and_then(|v| v.max_items).map(positive);
                let most = most.unwrap_or((MAX_REQUEST_BYTES - AROUND) / (items.bytes_min + 1));
                let order = match schema.list_type {
                    Some(ListType::Set) => Order::Set,
                    Some(ListType::Map) => Order::Keyed(schema.list_keys.clone()),
                    _ => Order::Matters,
                };
                let kind = Kind::List {
                    of: Arc::new(items),
                    order,
                };
                of(kind, most)
            }
            Type::Object => match &schema.additional {
                Additional::Of(entry) => {
                    let entry = Decl::from_schema(entry, entry.embedded)?;
                    let most = values.and_then(|v| v.max_properties).map(positive);
                    // A short key, its quotes, a colon and a comma.
                    let most = most.unwrap_or((MAX_REQUEST_BYTES - AROUND) / (entry.bytes_min + 6));
                    of(Kind::Map(Arc::new(entry)), most)
                }
                _ => Some(object(schema, is_resource)),
            },
            Type::String => {
                let format = values.map_or("", |v| v.format.as_str());
                match format {
                    "byte" => of(Kind::Bytes, length_max.unwrap_or(MAX_REQUEST_BYTES - AROUND)),
                    "duration" => of(Kind::Duration, TIME_CHARS_MAX),
                    "date" => of(Kind::Date, DATE_CHARS),
                    "date-time" => of(Kind::DateTime, TIME_CHARS_MAX),
                    _ => {
                        let choices = values.map_or(&[][..], |v| &v.one_of_these);
                        let longest = choices.iter().filter_map(|c| c.as_str()).map(|c| c.len() as u64).max();
                        let longest = if choices.is_empty() {
                            None
                        } else {
                            Some(longest.unwrap_or(0))
                        };
                        // The limit counts characters, of which each may take four bytes.
                        let most = length_max.map(|l| l.saturating_mul(4)).or(longest);
                        of(Kind::String, most.unwrap_or(MAX_REQUEST_BYTES - AROUND))
                    }
                }
            }
            Type::Boolean => of(Kind::Bool, 0),
            Type::Number => of(Kind::Double, 0),
            Type::Integer => of(Kind::Int, 0),
        }
    }
}

fn positive(limit: i64) -> u64 {
    limit.max(0) as u64
}

fn object(schema: &Schema, is_resource: bool) -> Decl {
    let required = schema.values.as_deref().map_or(&[][..], |v| &v.required);
    let mut bytes_min = AROUND;
    let mut fields = BTreeMap::new();
    let mut add = |name: &str, decl: Decl, has_default: bool| {
        if required.iter().any(|r| r == name) && !has_default {
            bytes_min += name.len() as u64 + decl.bytes_min + 4;
        }
        if escape(name).is_some() {
            fields.insert(name.to_owned(), Arc::new(decl));
        }
    };
    let is_known = !is_resource || has_resource_fields(schema);
    for (name, property) in &schema.properties {
        if (is_known || !matches!(name.as_str(), "apiVersion" | "kind" | "metadata"))
            && let Some(decl) = Decl::from_schema(property, property.embedded)
        {
            add(name, decl, property.default.is_some());
        }
    }
    if !is_known {
        let text = || Decl {
            elements_max: MAX_REQUEST_BYTES - AROUND,
            ..Decl::new(Kind::String)
        };
        let name = |field: &'static str, chars_max: u64| {
            let declared = schema
                .properties
                .get("metadata")
                .and_then(|metadata| metadata.properties.get(field)?.values.as_ref()?.max_length);
            let elements_max = 4 * declared.map_or(chars_max, positive).min(chars_max);
            (field, Decl { elements_max, ..text() })
        };
        // At least one character is added to a `generateName`.
        let metadata = [name("name", NAME_CHARS_MAX), name("generateName", NAME_CHARS_MAX - 1)];
        let metadata = metadata.map(|(name, decl)| (name.to_owned(), Arc::new(decl)));
        let metadata = Decl::new(Kind::Object {
            fields: metadata.into(),
            name: None,
        });
        add("apiVersion", text(), false);
        add("kind", text(), false);
        add("metadata", metadata, false);
    }
    Decl {
        bytes_min,
        ..Decl::new(Kind::Object { fields, name: None })
    }
}

/// Whether a schema says everything about a resource's own fields that expressions can see.
fn has_resource_fields(schema: &Schema) -> bool {
    let is = |schema: Option<&Schema>, kind| schema.is_some_and(|s| s.kind == Some(kind));
    let of = |name: &str| schema.properties.get(name);
    let in_metadata = |name: &str| of("metadata").and_then(|m| m.properties.get(name));
    is(of("kind"), Type::String)
        && is(of("apiVersion"), Type::String)
        && is(of("metadata"), Type::Object)
        && is(in_metadata("name"), Type::String)
        && is(in_metadata("generateName"), Type::String)
}
