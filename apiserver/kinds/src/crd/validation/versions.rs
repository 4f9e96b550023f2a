//! The versions of a definition, each with its schema and what is served beside its objects.
use super::names::joined;
use super::validation_options::Asked;
use super::{parts, schema};
use crate::field::{Errors, Field};
use crate::{internal, names};
use keelson_machinery::codec::is_original;
use keelson_machinery::structural::Schema;
use keelson_machinery::tree::{by_key, items, same};
use serde_json::Value;
use std::collections::HashSet;

const VERSION: &str = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinitionVersion";
/// Fields of a version, and what they are called where all versions share them.
const SHARED: [(&str, &str); 4] = [
    ("schema", "validation"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];
const WARNING_LENGTH_MAX: usize = 256;

pub fn validate(spec: &Field, old: &Value, asked: &Asked, errors: &mut Errors) {
    let versions = spec.at("versions");
    let all = items(versions.value);
    let first = all.first().unwrap_or(&Value::Null);
    let is_everywhere = |key: &&str| !all.is_empty() && all.iter().skip(1).all(|v| is_alike(&v[*key], &first[*key]));
    let shared: Vec<&str> = SHARED.iter().map(|(key, _)| *key).filter(is_everywhere).collect();
    let is_shared = |key: &str| shared.contains(&key);
    let before = by_key(&old["spec"]["versions"], "name");
    let has_status = |v: &Value| v["subresources"]["status"].is_object();
    let mut seen = HashSet::new();
    let mut is_unique = true;
    for version in versions.items() {
        let (name, schema) = (version.at("name"), version.at("schema"));
        let is_needed = asked.schemas || version.at("served").is_true();
        if is_needed && !schema.at("openAPIV3Schema").is_set() {
            let why = if asked.schemas {
                ""
            } else {
                "because otherwise all fields are pruned"
            };
            schema.at("openAPIV3Schema").required(why, errors);
        }
        is_unique &= seen.insert(name.text());
        let faults = names::dns_1035_label(name.text());
        if !faults.is_empty() {
            name.invalid_as(&name.text().into(), &faults.join(","), errors);
        }
        deprecation(&version, errors);
        let part = Part {
            is_shared: false,
            version: version.value,
            has_status: has_status(version.value),
            has_schema: !is_shared("schema"),
            before: before.get(name.text()).copied().unwrap_or(&Value::Null),
            asked,
        };
        for (key, _) in SHARED.iter().filter(|(key, _)| !is_shared(key)) {
            part.validate(key, &version.at(key), errors);
        }
    }
    let part = Part {
        is_shared: true,
        version: first,
        has_status: all.iter().any(has_status),
        has_schema: is_shared("schema"),
        before: items(&old["spec"]["versions"]).first().unwrap_or(&Value::Null),
        asked,
    };
    for (key, shared) in SHARED.iter().filter(|(key, _)| is_shared(key)) {
        part.validate(key, &spec.at(shared).with(&first[*key]), errors);
    }
    let shown = || {
        let own = all.iter().cloned().map(|mut version| {
            if let Some(fields) = version.as_object_mut() {
                fields.retain(|key, _| !SHARED.iter().any(|(k, _)| k == key && is_shared(k)));
            }
            internal::text(VERSION, &version)
        });
        format!("[{}]", own.collect::<Vec<_>>().join(","))
    };
    if !is_unique {
        versions.invalid_shown(&shown(), "must contain unique version names", errors);
    }
    if all.iter().filter(|v| v["storage"] == true).count() != 1 {
        let why = "must have exactly one version marked as storage version";
        versions.invalid_shown(&shown(), why, errors);
    }
    let version = spec.at("version").with(&first["name"]);
    joined(&version, "", &names::dns_1035_label(version.text()), errors);
}

/// Upstream's equality of what versions have: an empty list is none, but an empty object is one.
fn is_alike(a: &Value, b: &Value) -> bool {
    let is_nothing = |v: &Value| v.is_null() || v.as_array().is_some_and(Vec::is_empty);
    match (a, b) {
        (Value::Object(x), Value::Object(y)) => {
            let fields = |(key, _): &(&String, &Value)| !is_original(key);
            x.iter().filter(fields).all(|(key, v)| is_alike(v, &b[key]))
                && y.iter()
                    .filter(fields)
                    .all(|(key, v)| x.contains_key(key) || is_nothing(v))
        }
        (Value::Array(x), Value::Array(y)) => x.len() == y.len() && x.iter().zip(y).all(|(x, y)| is_alike(x, y)),
        _ => a == b || (is_nothing(a) && is_nothing(b)),
    }
}

/// What the parts of a version, or of all versions, are held against.
struct Part<'a> {
    /// Of all versions, not of one.
    is_shared: bool,
    version: &'a Value,
    has_status: bool,
    /// The schema stands beside the part: upstream looks for it only there.
    has_schema: bool,
    /// The version in the old definition.
    before: &'a Value,
    asked: &'a Asked,
}

impl Part<'_> {
    fn validate(&self, key: &str, field: &Field, errors: &mut Errors) {
        match key {
            "schema" => {
                let is_old = !self.before.is_null() && same(&self.version["schema"], &self.before["schema"]);
                schema::root(
                    &field.at("openAPIV3Schema"),
                    self.has_status,
                    is_old,
                    self.asked,
                    errors,
                );
            }
            "subresources" => parts::scale(&field.at("scale"), errors),
            "additionalPrinterColumns" => field.items().for_each(|c| parts::column(&c, errors)),
            _ if field.len() == 0 => {}
            _ if !self.has_schema => {
                // Of one version the message says the opposite of what is meant.
                let why = if self.is_shared {
                    "may only be set when validations.schema is included"
                } else {
                    "may only be set when `version.schema.openAPIV3Schema` is not included"
                };
                field.invalid_as(&"".into(), why, errors);
            }
            _ => {
                let before = &self.before["selectableFields"];
                if let Ok(schema) = Schema::from_json(&self.version["schema"]["openAPIV3Schema"]) {
                    parts::selectable_fields(field, &schema, same(field.value, before), errors);
                }
            }
        }
    }
}

fn deprecation(version: &Field, errors: &mut Errors) {
    let warning = version.at("deprecationWarning");
    if !warning.is_set() {
        return;
    }
    if !version.at("deprecated").is_true() {
        return warning.invalid("can only be set for deprecated versions", errors);
    }
    if warning.text().len() > WARNING_LENGTH_MAX {
        warning.invalid("must be <= 256 characters long", errors);
    }
    if warning.text().is_empty() {
        warning.invalid("must not be an empty string", errors);
    }
    if let Some((i, _)) = warning.text().char_indices().find(|(_, c)| c.is_control()) {
        let why = format!("must only contain printable UTF-8 characters; non-printable character found at index {i}");
        warning.invalid(&why, errors);
    }
}
