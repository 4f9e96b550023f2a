//! How objects of custom kinds are prepared and validated (upstream: apiextensions-apiserver,
//! pkg/registry/customresource).
//!
//! They are read, pruned and defaulted already (`keelson_machinery::structural`).
mod embedded;

pub use crate::crd::validation::violations;
pub use embedded::validate as validate_embedded;

use super::super::field::{Errors, Field};
use super::super::meta;
use super::super::names::{self, Rule};
use crate::crd::CustomKind;
use keelson_api_common::limits::WARNINGS_MAX;
use keelson_cel::rules::Outcome;
use keelson_machinery::status::FieldError;
use keelson_machinery::structural::{self, Formats, Schema};
use keelson_machinery::tree;
use serde_json::Value;
use std::collections::HashSet;

/// Status is not for creators where it is a subresource. The first generation is 1.
pub fn prepare_for_create(kind: &CustomKind, object: &mut Value) {
    if let Some(object) = object.as_object_mut().filter(|_| kind.has_status) {
        object.remove("status");
    }
    tree::set(object, "metadata", "generation", 1.into());
}

/// Keeps the status where it is a subresource. Any other change outside of metadata makes a new generation.
pub fn prepare_for_update(kind: &CustomKind, object: &mut Value, old: &Value) {
    if kind.has_status {
        tree::keep(object, old, "status");
    }
    let generation = old["metadata"]["generation"].as_i64().unwrap_or(0);
    if !is_same_but_metadata(object, old) {
        tree::set(object, "metadata", "generation", (generation + 1).into());
    }
}

fn is_same_but_metadata(a: &Value, b: &Value) -> bool {
    let fields = |v| tree::entries(v).filter(|(key, _)| *key != "metadata");
    fields(a).eq(fields(b))
}

/// Of an update of `/status` only the status counts, and who manages the fields.
pub fn prepare_for_status_update(object: &mut Value, old: &Value) {
    let mut kept = old.clone();
    tree::keep(&mut kept, object, "status");
    tree::keep_in(&mut kept, object, "metadata", "managedFields");
    *object = kept;
}

/// Everything that is asked of a new object, but for rules in CEL ([`with_rules`]).
pub fn validate(kind: &CustomKind, schema: &Schema, formats: Formats, object: &Value) -> Errors {
    let mut errors = type_of(kind, object);
    if !errors.is_empty() {
        return errors;
    }
    let root = Field::root(object);
    meta::of_new(kind.namespaced, Rule::DnsSubdomain, &root.at("metadata"), &mut errors);
    errors.extend(structural::validate(schema, object, "", formats));
    if let Some(scale) = &kind.scale {
        errors.extend(scale.validate_spec(object));
        errors.extend(scale.validate_status(object));
    }
    errors.extend(validate_embedded(schema, object, "", false));
    errors.extend(structural::duplicates(schema, object));
    errors
}

/// Everything that is asked of a changed object, but for rules in CEL ([`with_rules`]). What was wrong before and did not change passes.
pub fn validate_update(kind: &CustomKind, schema: &Schema, formats: Formats, object: &Value, old: &Value) -> Errors {
    let mut errors = type_of(kind, object);
    if !errors.is_empty() {
        return errors;
    }
    meta::of_changed(&Field::root(object).at("metadata"), &old["metadata"], &mut errors);
    errors.extend(structural::validate_update(schema, object, old, "", formats));
    if let Some(scale) = &kind.scale {
        errors.extend(scale.validate_spec(object));
        errors.extend(scale.validate_status(object));
    }
    errors.extend(validate_embedded(schema, object, "", false));
    errors.extend(new_duplicates(schema, object, old));
    errors
}

/// As [`validate_update`] for `/status`, where only the status is held against its schema.
pub fn validate_status_update(
    kind: &CustomKind,
    schema: &Schema,
    formats: Formats,
    object: &Value,
    old: &Value,
) -> Errors {
    let mut errors = type_of(kind, object);
    if !errors.is_empty() {
        return errors;
    }
    meta::of_changed(&Field::root(object).at("metadata"), &old["metadata"], &mut errors);
    if let (Some(status), Some(schema)) = (object.get("status"), schema.properties.get("status")) {
        errors.extend(structural::validate_update(
            schema,
            status,
            &old["status"],
            "status",
            formats,
        ));
    }
    if let Some(scale) = &kind.scale {
        errors.extend(scale.validate_status(object));
    }
    errors.extend(new_duplicates(schema, object, old));
    errors
}

/// Adds what the rules in CEL say. They need an object of the form that its schema says, so that some errors stand before
/// them. Gives back warnings: of errors that were there before.
pub fn with_rules(errors: &mut Errors, run: impl FnOnce() -> Outcome) -> Vec<String> {
    const BLOCKING: [&str; 5] = [
        "FieldValueNotSupported",
        "FieldValueRequired",
        "FieldValueTooLong",
        "FieldValueTooMany",
        "FieldValueTypeInvalid",
    ];
    if errors.iter().any(|e| BLOCKING.contains(&e.reason)) {
        let why = "some validation rules were not checked because the object was invalid; correct the existing errors to complete validation";
        errors.push(FieldError::invalid("<nil>", &Value::Null, why));
        return Vec::new();
    }
    let outcome = run();
    errors.extend(outcome.errors);
    outcome.warnings
}

fn new_duplicates(schema: &Schema, object: &Value, old: &Value) -> Errors {
    let errors = structural::duplicates(schema, object);
    if errors.is_empty() || !structural::duplicates(schema, old).is_empty() {
        return Errors::new();
    }
    errors.into()
}

fn type_of(kind: &CustomKind, object: &Value) -> Errors {
    let (mut errors, root) = (Errors::new(), Field::root(object));
    let api_version = format!("{}/{}", kind.group, kind.version);
    for (key, expected) in [("kind", &kind.kind), ("apiVersion", &api_version)] {
        let field = root.at(key);
        if field.text() != expected {
            field.invalid_as(&field.text().into(), &format!("must be {expected}"), &mut errors);
        }
    }
    errors
}

/// Warnings about finalizers that are new: custom resources may have any, but names without a domain collide.
pub fn warnings(object: &Value, old: Option<&Value>) -> Vec<String> {
    let of = |o: &'_ Value| -> Vec<String> {
        let all = tree::items(&o["metadata"]["finalizers"]).iter();
        all.map(|f| tree::text(f).to_owned()).collect()
    };
    let before: HashSet<String> = old.into_iter().flat_map(of).collect();
    let mut new: Vec<String> = of(object).into_iter().filter(|f| !before.contains(f)).collect();
    new.sort_unstable();
    new.dedup();
    let mut out = Vec::new();
    for name in new {
        if out.len() >= WARNINGS_MAX {
            break;
        }
        let mut say = |why: &str| out.push(format!("metadata.finalizers: {name:?}: {why}"));
        names::qualified_name(&name).iter().for_each(|why| say(why));
        let is_standard = matches!(name.as_str(), "orphan" | "foregroundDeletion" | "kubernetes");
        if !name.contains('/') && !is_standard {
            let with_path = if name.contains('.') {
                " including a path (/)"
            } else {
                ""
            };
            say(&format!(
                "prefer a domain-qualified finalizer name{with_path} to avoid accidental conflicts with other finalizer writers"
            ));
        }
    }
    out
}

#[cfg(test)]
mod tests;
