//! Resources within custom resources: they say what they are, and their metadata is that of every object
//! (upstream: apiextensions-apiserver, pkg/apiserver/schema/objectmeta).
use super::super::super::field::{Errors, Field};
use super::super::super::meta;
use super::super::super::names::{self, Rule};
use keelson_machinery::structural::{Additional, Schema};
use serde_json::Value;

/// `at` is where the value stands, as errors name it; empty for the object itself. With `is_resource` the value itself
/// is looked at as an embedded one.
pub fn validate(schema: &Schema, value: &Value, at: &str, is_resource: bool) -> Errors {
    let mut errors = Errors::new();
    within(schema, &Field::root(value), is_resource, &mut errors);
    if !at.is_empty() {
        for error in errors.iter_mut() {
            let dot = if error.field.starts_with('[') { "" } else { "." };
            error.field = format!("{at}{dot}{}", error.field);
        }
    }
    errors
}

fn within(schema: &Schema, field: &Field, is_resource: bool, errors: &mut Errors) {
    if schema.lacks.embedded && !is_resource {
        return;
    }
    match field.value {
        Value::Object(map) => {
            if is_resource || schema.embedded {
                resource(field, errors);
            }
            for name in map.keys() {
                if let Some(below) = schema.properties.get(name) {
                    within(below, &field.at(name), false, errors);
                } else if let Additional::Of(below) = &schema.additional {
                    within(below, &field.key(name), false, errors);
                }
            }
        }
        Value::Array(_) => {
            if let Some(below) = schema.items.as_deref() {
                field.items().for_each(|item| within(below, &item, false, errors));
            }
        }
        _ => {}
    }
}

fn resource(object: &Field, errors: &mut Errors) {
    let has = |name: &str| object.value.get(name).is_some();
    let (version, kind) = (object.at("apiVersion"), object.at("kind"));
    for field in [&version, &kind] {
        let name = if std::ptr::eq(field, &version) {
            "apiVersion"
        } else {
            "kind"
        };
        if !has(name) {
            field.required("", errors);
        } else if !field.value.is_string() {
            field.invalid("must be a string", errors);
        } else if field.text().is_empty() {
            field.invalid("must not be empty", errors);
        }
    }
    if version.text().matches('/').count() > 1 {
        version.invalid(&format!("unexpected GroupVersion string: {}", version.text()), errors);
    }
    let wrong = names::dns_1035_label(&kind.text().to_lowercase());
    if !kind.text().is_empty() && !wrong.is_empty() {
        let why = format!("may have mixed case, but should otherwise match: {}", wrong.join(","));
        kind.invalid(&why, errors);
    }
    if has("metadata") {
        let metadata = object.at("metadata");
        // One without a name is fine here.
        let mut named = metadata.value.clone();
        if let Some(fields) = named.as_object_mut().filter(|m| m.get("name").is_none_or(|n| n == "")) {
            fields.insert("name".into(), "fakename".into());
        }
        let is_namespaced = !metadata.at("namespace").text().is_empty();
        meta::of_new(is_namespaced, Rule::PathSegment, &metadata.with(&named), errors);
    }
}
