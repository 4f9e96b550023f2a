//! The schema of a custom resource: upstream's "structural" schema, which says the form of every field once and
//! apart from the rules for its values (upstream: apiextensions-apiserver, pkg/apiserver/schema).
//!
//! A request's object is read by [`read_request`], a stored one by [`read_stored`]; both prune. [`apply_defaults`]
//! follows, after each admission patch again, and at the end of a write [`validate`] or [`validate_update`] with
//! [`duplicates`]. All of them work in place and follow the schema, never the object alone: a schema nests at most
//! [`DEPTH_MAX`] deep, and so does every walk.
mod defaults;
mod field_path;
mod formats;
mod lists;
mod metadata;
mod number;
mod parse;
mod path;
mod prune;
mod ratchet;
mod served;
mod settled;
mod validate;

#[cfg(test)]
mod tests;

pub use defaults::{apply_defaults, prune_defaults};
pub use field_path::{FieldPath, field_path};
pub use formats::{is_format, is_format_of_type, is_known_format, is_request_uri, parse_duration};
pub use lists::duplicates;
pub use metadata::{read_embedded, read_request, read_stored};
pub use parse::unsupported;
pub use path::Path;
pub use prune::{drop_nulls, prune};
pub use ratchet::Old;
pub use served::{Served, served_as_stored};
pub use settled::is_settled;
pub use validate::{Formats, validate, validate_update};

use crate::regexp::Pattern;
use crate::schema::ListType;
use serde_json::Value;
use std::collections::BTreeMap;

/// How deep schemas may nest, `allOf` and the like included. JSON itself ends a little earlier.
pub const DEPTH_MAX: usize = 128;

/// What a value is in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    Object,
    Array,
    String,
    Integer,
    Number,
    Boolean,
}

/// What an object may hold beside its declared properties.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Additional {
    /// Nothing: unknown fields are pruned.
    #[default]
    None,
    /// `additionalProperties: true`
    Any,
    /// A map with values of one schema.
    Of(Box<Schema>),
}

/// One node: the form of a value, and of what it holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Schema {
    /// `None` where int-or-string or preserve-unknown-fields stands instead.
    pub kind: Option<Type>,
    pub properties: BTreeMap<String, Schema>,
    pub additional: Additional,
    /// `additionalProperties: false`: an unknown field is no longer dropped, but refused.
    pub closed: bool,
    pub items: Option<Box<Schema>>,
    pub nullable: bool,
    pub default: Option<Value>,
    /// `x-kubernetes-preserve-unknown-fields`
    pub preserve_unknown: bool,
    /// `x-kubernetes-embedded-resource`
    pub embedded: bool,
    /// `x-kubernetes-int-or-string`
    pub int_or_string: bool,
    /// `x-kubernetes-list-type`; `None` merges as atomic.
    pub list_type: Option<ListType>,
    /// `x-kubernetes-list-map-keys`
    pub list_keys: Vec<String>,
    /// `x-kubernetes-map-type: atomic`
    pub map_atomic: bool,
    /// What is asked of values of this form; most nodes ask nothing.
    pub values: Option<Box<Values>>,
    /// `x-kubernetes-validations`, which the crate `keelson-cel` reads.
    pub rules: Vec<Rule>,
    /// What is known to be nowhere in the object below, so that nobody needs to look for it.
    pub lacks: Lacks,
}

/// Rules for a value beyond its form.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Values {
    /// As written: `date-time`. Unknown ones mean nothing.
    pub format: String,
    pub minimum: Option<f64>,
    pub exclusive_minimum: bool,
    pub maximum: Option<f64>,
    pub exclusive_maximum: bool,
    pub multiple_of: Option<f64>,
    /// In code points.
    pub min_length: Option<i64>,
    pub max_length: Option<i64>,
    pub pattern: Option<Pattern>,
    pub min_items: Option<i64>,
    pub max_items: Option<i64>,
    pub min_properties: Option<i64>,
    pub max_properties: Option<i64>,
    pub one_of_these: Vec<Value>,
    pub required: Vec<String>,
    pub all_of: Vec<Schema>,
    pub any_of: Vec<Schema>,
    pub one_of: Vec<Schema>,
    pub not: Option<Box<Schema>>,
}

/// A rule in CEL, as the definition has it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rule {
    pub rule: String,
    pub message: String,
    pub message_expression: String,
    /// `FieldValueInvalid` and the like; empty is that.
    pub reason: String,
    pub field_path: String,
    pub optional_old_self: Option<bool>,
}

/// False is always right: then it is looked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lacks {
    pub defaults: bool,
    /// Lists of type set or map.
    pub unique_lists: bool,
    /// Embedded resources.
    pub embedded: bool,
    pub rules: bool,
}

impl Schema {
    /// From `openAPIV3Schema` as a definition holds it. What a valid definition cannot hold is an error.
    pub fn from_json(schema: &Value) -> Result<Schema, String> {
        parse::schema(schema, 0)
    }

    /// The schema of a member of an object: a declared property, or that of a map's values.
    pub fn member(&self, name: &str) -> Option<&Schema> {
        self.properties.get(name).or(match &self.additional {
            Additional::Of(schema) => Some(schema),
            _ => None,
        })
    }
}

/// Members that every resource has, embedded ones too, and that no schema needs to name.
fn is_of_resource(name: &str) -> bool {
    matches!(name, "apiVersion" | "kind" | "metadata")
}
