//! A schema as upstream's messages show it: its internal type, which leaves nothing out.
use super::schema::{EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE, RULES};
use keelson_machinery::go_text::json;
use keelson_machinery::tree::{entries, items};
use serde_json::Value;

/// What a field holds, and so what it is when it is absent.
#[derive(Clone, Copy)]
enum Kind {
    Text,
    Flag,
    /// Null when absent.
    Any,
    Schema,
    Schemas,
    /// By name.
    Named,
    OrList,
    OrFlag,
    Dependencies,
    Rules,
    Docs,
}

/// In the order of the type.
const FIELDS: [(&str, &str, Kind); 44] = [
    ("id", "ID", Kind::Text),
    ("$schema", "Schema", Kind::Text),
    ("$ref", "Ref", Kind::Any),
    ("description", "Description", Kind::Text),
    ("type", "Type", Kind::Text),
    ("nullable", "Nullable", Kind::Flag),
    ("format", "Format", Kind::Text),
    ("title", "Title", Kind::Text),
    ("default", "Default", Kind::Any),
    ("maximum", "Maximum", Kind::Any),
    ("exclusiveMaximum", "ExclusiveMaximum", Kind::Flag),
    ("minimum", "Minimum", Kind::Any),
    ("exclusiveMinimum", "ExclusiveMinimum", Kind::Flag),
    ("maxLength", "MaxLength", Kind::Any),
    ("minLength", "MinLength", Kind::Any),
    ("pattern", "Pattern", Kind::Text),
    ("maxItems", "MaxItems", Kind::Any),
    ("minItems", "MinItems", Kind::Any),
    ("uniqueItems", "UniqueItems", Kind::Flag),
    ("multipleOf", "MultipleOf", Kind::Any),
    ("enum", "Enum", Kind::Any),
    ("maxProperties", "MaxProperties", Kind::Any),
    ("minProperties", "MinProperties", Kind::Any),
    ("required", "Required", Kind::Any),
    ("items", "Items", Kind::OrList),
    ("allOf", "AllOf", Kind::Schemas),
    ("oneOf", "OneOf", Kind::Schemas),
    ("anyOf", "AnyOf", Kind::Schemas),
    ("not", "Not", Kind::Schema),
    ("properties", "Properties", Kind::Named),
    ("additionalProperties", "AdditionalProperties", Kind::OrFlag),
    ("patternProperties", "PatternProperties", Kind::Named),
    ("dependencies", "Dependencies", Kind::Dependencies),
    ("additionalItems", "AdditionalItems", Kind::OrFlag),
    ("definitions", "Definitions", Kind::Named),
    ("externalDocs", "ExternalDocs", Kind::Docs),
    ("example", "Example", Kind::Any),
    (PRESERVE, "XPreserveUnknownFields", Kind::Any),
    (EMBEDDED, "XEmbeddedResource", Kind::Flag),
    (INT_OR_STRING, "XIntOrString", Kind::Flag),
    (LIST_KEYS, "XListMapKeys", Kind::Any),
    (LIST_TYPE, "XListType", Kind::Any),
    (MAP_TYPE, "XMapType", Kind::Any),
    (RULES, "XValidations", Kind::Rules),
];
const RULE: [(&str, &str, Kind); 6] = [
    ("rule", "Rule", Kind::Text),
    ("message", "Message", Kind::Text),
    ("messageExpression", "MessageExpression", Kind::Text),
    ("reason", "Reason", Kind::Any),
    ("fieldPath", "FieldPath", Kind::Text),
    ("optionalOldSelf", "OptionalOldSelf", Kind::Any),
];
const DOCS: [(&str, &str, Kind); 2] = [("description", "Description", Kind::Text), ("url", "URL", Kind::Text)];

pub fn schema(schema: &Value) -> String {
    object(schema, &FIELDS)
}

pub fn rule(rule: &Value) -> String {
    object(rule, &RULE)
}

/// `items`, which is a schema or a list of them.
pub fn items_of(items: &Value) -> String {
    field(items, Kind::OrList)
}

fn object(value: &Value, fields: &[(&str, &str, Kind)]) -> String {
    let field = |(name, go, kind): &(&str, &str, Kind)| format!("\"{go}\":{}", field(&value[*name], *kind));
    braced(fields.iter().map(field))
}

fn braced(parts: impl Iterator<Item = String>) -> String {
    format!("{{{}}}", parts.collect::<Vec<_>>().join(","))
}
fn list(all: &Value, one: fn(&Value) -> String) -> String {
    format!("[{}]", items(all).iter().map(one).collect::<Vec<_>>().join(","))
}
fn named(all: &Value, one: fn(&Value) -> String) -> String {
    braced(entries(all).map(|(name, value)| format!("{}:{}", json(&name.as_str().into()), one(value))))
}

fn field(value: &Value, kind: Kind) -> String {
    match (kind, value) {
        (Kind::Text, Value::Null) => "\"\"".into(),
        (Kind::Flag, Value::Null) => "false".into(),
        (_, Value::Null) => "null".into(),
        (Kind::Text | Kind::Flag | Kind::Any, value) => json(value),
        (Kind::Schema, value) => schema(value),
        (Kind::Schemas, value) => list(value, schema),
        (Kind::Named, value) => named(value, schema),
        (Kind::OrList, Value::Array(_)) => format!("{{\"Schema\":null,\"JSONSchemas\":{}}}", list(value, schema)),
        (Kind::OrList, value) => format!("{{\"Schema\":{},\"JSONSchemas\":null}}", schema(value)),
        (Kind::OrFlag, Value::Bool(allows)) => format!("{{\"Allows\":{allows},\"Schema\":null}}"),
        (Kind::OrFlag, value) => format!("{{\"Allows\":true,\"Schema\":{}}}", schema(value)),
        (Kind::Dependencies, value) => named(value, |d| match d {
            Value::Array(_) => format!("{{\"Schema\":null,\"Property\":{}}}", json(d)),
            d => format!("{{\"Schema\":{},\"Property\":null}}", schema(d)),
        }),
        (Kind::Rules, value) => list(value, rule),
        (Kind::Docs, value) => object(value, &DOCS),
    }
}
