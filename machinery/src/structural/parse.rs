//! A schema from its JSON (upstream: pkg/apiserver/schema/convert.go).
use super::{Additional, DEPTH_MAX, Lacks, Rule, Schema, Type, Values};
use crate::regexp::Pattern;
use crate::schema::ListType;
use crate::sparse::SparseObject;
use crate::tree::{strings, text};
use serde_json::Value;

/// Keywords that definitions with structural schemas never have.
const NOT_SUPPORTED: [&str; 7] = [
    "id",
    "schema",
    "$ref",
    "patternProperties",
    "dependencies",
    "additionalItems",
    "definitions",
];

/// The first thing in a schema that no structural one can have, in upstream's words.
pub fn unsupported(schema: &Value) -> Option<String> {
    below(schema, 0)
}

fn below(v: &Value, depth: usize) -> Option<String> {
    if depth > DEPTH_MAX {
        return Some(format!("schema nests deeper than {DEPTH_MAX}"));
    }
    let v = &SparseObject::new(v);
    let own = own(v);
    if own.is_some() {
        return own;
    }
    let single = ["items", "not", "additionalProperties"].into_iter().map(|key| &v[key]);
    let lists = ["allOf", "anyOf", "oneOf"].into_iter();
    let lists = lists.flat_map(|key| v[key].as_array().into_iter().flatten());
    let properties = v["properties"].as_object().into_iter().flatten().map(|(_, s)| s);
    let all = single.chain(lists).chain(properties);
    all.filter(|s| s.is_object()).find_map(|s| below(s, depth + 1))
}

/// What is wrong with the keywords of one node.
fn own(v: &SparseObject) -> Option<String> {
    if let Some(found) = NOT_SUPPORTED
        .into_iter()
        .find(|k| !is_nothing(&v[if *k == "schema" { "$schema" } else { *k }]))
    {
        return Some(format!("OpenAPIV3Schema '{found}' is not supported"));
    }
    if v["x-kubernetes-preserve-unknown-fields"] == false {
        let why = "internal error: 'x-kubernetes-preserve-unknown-fields' must be true or undefined";
        return Some(why.into());
    }
    let is_list = v["items"].is_array();
    is_list.then(|| "OpenAPIV3Schema 'items' must be a schema, but is an array".into())
}

pub(super) fn schema(v: &Value, depth: usize) -> Result<Schema, String> {
    if depth > DEPTH_MAX {
        return Err(format!("schema nests deeper than {DEPTH_MAX}"));
    }
    let v = &SparseObject::new(v);
    if let Some(why) = own(v) {
        return Err(why);
    }
    let mut out = Schema {
        kind: kind(text(&v["type"]))?,
        nullable: flag(v, "nullable"),
        default: Some(&v["default"]).filter(|d| !d.is_null()).cloned(),
        preserve_unknown: flag(v, "x-kubernetes-preserve-unknown-fields"),
        embedded: flag(v, "x-kubernetes-embedded-resource"),
        int_or_string: flag(v, "x-kubernetes-int-or-string"),
        list_type: match text(&v["x-kubernetes-list-type"]) {
            "atomic" => Some(ListType::Atomic),
            "set" => Some(ListType::Set),
            "map" => Some(ListType::Map),
            _ => None,
        },
        list_keys: strings(&v["x-kubernetes-list-map-keys"]),
        map_atomic: text(&v["x-kubernetes-map-type"]) == "atomic",
        values: values(v, depth)?.map(Box::new),
        rules: v["x-kubernetes-validations"]
            .as_array()
            .into_iter()
            .flatten()
            .map(rule)
            .collect(),
        ..Schema::default()
    };
    match &v["items"] {
        Value::Null => {}
        items => out.items = Some(Box::new(schema(items, depth + 1)?)),
    }
    match &v["additionalProperties"] {
        Value::Null => {}
        Value::Bool(allowed) => {
            out.closed = !allowed;
            if *allowed {
                out.additional = Additional::Any;
            }
        }
        others => out.additional = Additional::Of(Box::new(schema(others, depth + 1)?)),
    }
    for (name, property) in v["properties"].as_object().into_iter().flatten() {
        out.properties.insert(name.clone(), schema(property, depth + 1)?);
    }
    out.lacks = lacks(&out);
    Ok(out)
}

/// What neither this node nor anything below it in the object has.
fn lacks(schema: &Schema) -> Lacks {
    let additional = match &schema.additional {
        Additional::Of(schema) => Some(schema),
        _ => None,
    };
    let below = schema.properties.values();
    let below = below.chain(additional.map(|s| &**s)).chain(schema.items.as_deref());
    let own = Lacks {
        defaults: schema.default.is_none(),
        unique_lists: !matches!(schema.list_type, Some(ListType::Set | ListType::Map)),
        embedded: !schema.embedded,
        rules: schema.rules.is_empty(),
    };
    below.fold(own, |all, s| Lacks {
        defaults: all.defaults && s.lacks.defaults,
        unique_lists: all.unique_lists && s.lacks.unique_lists,
        embedded: all.embedded && s.lacks.embedded,
        rules: all.rules && s.lacks.rules,
    })
}

fn values(v: &SparseObject, depth: usize) -> Result<Option<Values>, String> {
    let number = |key: &str| v[key].as_f64();
    let count = |key: &str| v[key].as_i64();
    let all = |key: &str| -> Result<Vec<Schema>, String> {
        let list = v[key].as_array().into_iter().flatten();
        list.map(|s| schema(s, depth + 1)).collect()
    };
    let found = Values {
        format: text(&v["format"]).to_owned(),
        minimum: number("minimum"),
        exclusive_minimum: flag(v, "exclusiveMinimum"),
        maximum: number("maximum"),
        exclusive_maximum: flag(v, "exclusiveMaximum"),
        multiple_of: number("multipleOf"),
        min_length: count("minLength"),
        max_length: count("maxLength"),
        pattern: Some(text(&v["pattern"])).filter(|p| !p.is_empty()).map(Pattern::new),
        min_items: count("minItems"),
        max_items: count("maxItems"),
        min_properties: count("minProperties"),
        max_properties: count("maxProperties"),
        one_of_these: v["enum"].as_array().cloned().unwrap_or_default(),
        required: strings(&v["required"]),
        all_of: all("allOf")?,
        any_of: all("anyOf")?,
        one_of: all("oneOf")?,
        not: match &v["not"] {
            Value::Null => None,
            not => Some(Box::new(schema(not, depth + 1)?)),
        },
    };
    Ok((found != Values::default()).then_some(found))
}

fn rule(v: &Value) -> Rule {
    let own = |key: &str| text(&v[key]).to_owned();
    Rule {
        rule: own("rule"),
        message: own("message"),
        message_expression: own("messageExpression"),
        reason: own("reason"),
        field_path: own("fieldPath"),
        optional_old_self: v["optionalOldSelf"].as_bool(),
    }
}

fn kind(name: &str) -> Result<Option<Type>, String> {
    Ok(Some(match name {
        "" => return Ok(None),
        "object" => Type::Object,
        "array" => Type::Array,
        "string" => Type::String,
        "integer" => Type::Integer,
        "number" => Type::Number,
        "boolean" => Type::Boolean,
        other => return Err(format!("unknown type {other:?}")),
    }))
}

fn is_nothing(v: &Value) -> bool {
    match v {
        Value::Null => true,
        Value::String(s) => s.is_empty(),
        Value::Object(map) => map.is_empty(),
        _ => false,
    }
}
fn flag(v: &SparseObject, key: &str) -> bool {
    v[key] == true
}
