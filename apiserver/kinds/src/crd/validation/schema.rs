//! Schemas of custom resources: which keywords they may use, and how
//! (upstream: apiextensions-apiserver, pkg/apis/apiextensions/validation).
use super::rules::Rules;
use super::validation_options::Asked;
use super::{defaults, go_format, lists, structural};
use crate::field::{Errors, Field};
use keelson_cel::rules::Site;
use keelson_machinery::codec::is_original;
use keelson_machinery::sparse::SparseObject;
use keelson_machinery::status::FieldError;
use keelson_machinery::structural as read;
use keelson_machinery::tree::{entries, items};
use serde_json::Value;

pub(super) const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];
const NOT_SUPPORTED: [&str; 6] = [
    "id",
    "additionalItems",
    "patternProperties",
    "definitions",
    "dependencies",
    "$ref",
];
pub(super) const LIST_TYPE: &str = "x-kubernetes-list-type";
pub(super) const LIST_KEYS: &str = "x-kubernetes-list-map-keys";
pub(super) const MAP_TYPE: &str = "x-kubernetes-map-type";
pub(super) const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";
pub(super) const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
pub(super) const EMBEDDED: &str = "x-kubernetes-embedded-resource";
pub(super) const RULES: &str = "x-kubernetes-validations";
/// What may stand at the root beside a status subresource, whose schema is taken from the properties: the names of the
/// API, and those of Go.
const WITH_STATUS: [(&str, &str); 22] = [
    ("description", "Description"),
    ("type", "Type"),
    ("format", "Format"),
    ("title", "Title"),
    ("maximum", "Maximum"),
    ("exclusiveMaximum", "ExclusiveMaximum"),
    ("minimum", "Minimum"),
    ("exclusiveMinimum", "ExclusiveMinimum"),
    ("maxLength", "MaxLength"),
    ("minLength", "MinLength"),
    ("pattern", "Pattern"),
    ("maxItems", "MaxItems"),
    ("minItems", "MinItems"),
    ("uniqueItems", "UniqueItems"),
    ("multipleOf", "MultipleOf"),
    ("required", "Required"),
    ("items", "Items"),
    ("properties", "Properties"),
    ("externalDocs", "ExternalDocs"),
    ("example", "Example"),
    (PRESERVE, "XPreserveUnknownFields"),
    (RULES, "XValidations"),
];

/// The schema of a version; `has_status` says that the version has a status subresource, `is_old` that the schema is what
/// it was.
pub fn root(schema: &Field, has_status: bool, is_old: bool, asked: &Asked, errors: &mut Errors) {
    if !schema.is_set() {
        return;
    }
    let start = errors.len();
    if has_status {
        beside_status(schema, errors);
    }
    if schema.at("nullable").is_true() {
        let why = "nullable cannot be true at the root";
        schema.at("nullable").forbidden(why, errors);
    }
    let (mut unreadable, mut read_schema) = (None, None);
    if asked.structural {
        match read::unsupported(schema.value) {
            Some(why) => unreadable = Some(why),
            None => {
                let wrong = structural::validate(schema);
                // Only defaults and rules need the parsed form. A schema that cannot be parsed has an error of its own.
                if wrong.is_empty()
                    && any(schema.value, &has_default_or_rules)
                    && let Ok(parsed) = read::Schema::from_json(schema.value)
                {
                    let before = errors.len();
                    defaults::validate(schema, &parsed, asked, errors);
                    if errors.len() == before {
                        read_schema = Some(parsed);
                    }
                }
                errors.extend(wrong);
            }
        }
    }
    let place = Place {
        is_root: true,
        ..Place::default()
    };
    let mut rules = Rules::new(is_old);
    check(
        schema,
        place,
        read_schema.as_ref().map(Site::root),
        asked,
        &mut rules,
        errors,
    );
    rules.finish(schema, errors);
    // Most of it was said above in other words.
    if let Some(why) = unreadable.filter(|_| errors.len() == start) {
        schema.invalid_as(&"".into(), &why, errors);
    }
}

fn has_default_or_rules(schema: &Value) -> bool {
    let mut keywords = entries(schema).map(|(keyword, _)| keyword.as_str());
    keywords.any(|keyword| matches!(keyword, "default" | RULES))
}

fn beside_status(schema: &Field, errors: &mut Errors) {
    let is_foreign = |key: &&String| {
        let is_unset = schema.at(key).is_false() && !key.starts_with("additional");
        !is_original(key) && !is_unset && !WITH_STATUS.iter().any(|(name, _)| name == key)
    };
    let kind = schema.at("type");
    let foreign = schema
        .value
        .as_object()
        .into_iter()
        .flat_map(|s| s.keys())
        .find(is_foreign);
    let comes_first = foreign.is_some_and(|key| matches!(key.as_str(), "id" | "$schema" | "$ref"));
    if !comes_first && !matches!(kind.text(), "" | "object") {
        let why =
            "only \"object\" is allowed as the type at the root of the schema if the status subresource is enabled";
        kind.invalid(why, errors);
    } else if foreign.is_some() {
        let allowed: Vec<&str> = WITH_STATUS.iter().map(|(_, go)| *go).collect();
        let why = format!(
            "only [{}] fields are allowed at the root of the schema if the status subresource is enabled",
            allowed.join(" ")
        );
        schema.invalid_shown(&go_format::schema(schema.value), &why, errors);
    }
}

/// Where a schema stands.
#[derive(Clone, Copy, Default)]
struct Place<'p> {
    is_root: bool,
    /// In `apiVersion`, `kind` or `metadata` of a resource.
    in_metadata: bool,
    /// Why no default may be here.
    no_defaults: Option<&'static str>,
    /// The list above whose items cannot be told from each other, so that they have no old value.
    uncorrelated: Option<&'p dyn std::fmt::Display>,
}

/// `site` is there where rules can be read.
fn check(schema: &Field, place: Place, site: Option<Site>, asked: &Asked, rules: &mut Rules, errors: &mut Errors) {
    if !schema.is_set() {
        return;
    }
    let schema = &schema.sparse();
    let start = errors.len();
    keywords(schema, place, asked, errors);
    let (properties, others) = (schema.at("properties"), schema.at("additionalProperties"));
    let inner = Place {
        is_root: false,
        ..place
    };
    let below = |found: fn(&read::Schema) -> Option<&read::Schema>| site.and_then(|s| Some(s.below(found(s.schema)?)));
    if properties.len() > 0 && (others.is_false() || others.value.is_object()) {
        let why = "additionalProperties and properties are mutual exclusive";
        others.forbidden(why, errors);
    }
    if others.value.is_object() {
        let reason = place
            .in_metadata
            .then_some("inside additionalProperties applying to object metadata");
        let no_defaults = reason.or(place.no_defaults);
        let site = below(|s| match &s.additional {
            read::Additional::Of(entry) => Some(entry),
            _ => None,
        });
        check(&others, Place { no_defaults, ..inner }, site, asked, rules, errors);
    }
    for (name, property) in properties.entries() {
        let mut inner = inner;
        if place.is_root || schema.at(EMBEDDED).is_true() {
            let top = match name {
                "metadata" => Some("in top-level metadata"),
                "kind" => Some("in top-level kind"),
                "apiVersion" => Some("in top-level apiVersion"),
                _ => None,
            };
            inner.in_metadata |= top.is_some();
            inner.no_defaults = top.filter(|_| place.is_root).or(inner.no_defaults);
        }
        let site = site.and_then(|s| Some(s.below(s.schema.properties.get(name)?)));
        check(&property, inner, site, asked, rules, errors);
    }
    check(&schema.at("not"), inner, None, asked, rules, errors);
    for key in ["allOf", "oneOf", "anyOf"] {
        let all = schema.at(key);
        all.items().for_each(|s| check(&s, inner, None, asked, rules, errors));
    }
    for (_, definition) in schema.at("definitions").entries() {
        check(&definition, inner, None, asked, rules, errors);
    }
    let items = schema.at("items");
    let uncorrelated = match schema.at(LIST_TYPE).text() {
        "map" => place.uncorrelated,
        _ => Some(schema as &dyn std::fmt::Display),
    };
    let of_items = Place { uncorrelated, ..inner };
    if items.value.is_object() {
        check(&items, of_items, below(|s| s.items.as_deref()), asked, rules, errors);
    }
    items
        .items()
        .for_each(|s| check(&s, of_items, None, asked, rules, errors));
    for (_, dependency) in schema.at("dependencies").entries().filter(|(_, d)| d.value.is_object()) {
        check(&dependency, inner, None, asked, rules, errors);
    }
    if schema.at(PRESERVE).is_false() {
        schema.at(PRESERVE).invalid("must be true or undefined", errors);
    }
    lists::validate(schema, asked, errors);
    super::rules::texts(schema, errors);
    if let Some(site) = site.filter(|_| errors.len() == start) {
        rules.check(schema, site, place.uncorrelated);
    }
}

fn keywords(schema: &Field, place: Place, asked: &Asked, errors: &mut Errors) {
    let kind = schema.at("type");
    if asked.valid_types && !kind.text().is_empty() && !TYPES.contains(&kind.text()) {
        kind.not_supported(&TYPES, errors);
    }
    if let Some(reason) = place.no_defaults.filter(|_| schema.at("default").is_set()) {
        schema
            .at("default")
            .forbidden(&format!("must not be set {reason}"), errors);
    }
    for key in NOT_SUPPORTED {
        let is_empty = schema.at(key).value.as_object().is_some_and(|map| map.is_empty());
        if schema.at(key).is_set() && !(is_empty && matches!(key, "patternProperties" | "definitions")) {
            schema.at(key).forbidden(&format!("{key} is not supported"), errors);
        }
    }
    if kind.text() == "null" {
        kind.forbidden("type cannot be set to null, use nullable as an alternative", errors);
    }
    if schema.at("items").value.is_array() {
        schema
            .at("items")
            .forbidden("items must be a schema object and not an array", errors);
    }
    if place.in_metadata && schema.at(EMBEDDED).is_true() {
        schema
            .at(EMBEDDED)
            .forbidden("must not be used inside of resource meta", errors);
    }
    if schema.at("uniqueItems").is_true() {
        let why = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
        schema.at("uniqueItems").forbidden(why, errors);
    }
}

/// Whether any schema within one is such, itself included.
pub(super) fn any(schema: &Value, is_such: &dyn Fn(&Value) -> bool) -> bool {
    let lists = ["allOf", "anyOf", "oneOf", "items"];
    let maps = ["properties", "patternProperties", "definitions", "dependencies"];
    let single = ["items", "not", "additionalProperties", "additionalItems"];
    if !schema.is_object() {
        return false;
    }
    let keywords = SparseObject::new(schema);
    is_such(schema)
        || single.iter().any(|key| any(&keywords[key], is_such))
        || lists
            .iter()
            .flat_map(|key| items(&keywords[key]))
            .any(|s| any(s, is_such))
        || maps
            .iter()
            .flat_map(|key| entries(&keywords[key]))
            .any(|(_, s)| any(s, is_such))
}

/// An error about a value within a schema, as the value's own checks word it.
pub(super) fn placed(error: FieldError, at: &Field) -> FieldError {
    let field = match error.field.as_str() {
        "<nil>" | "" => at.to_string(),
        inner if inner.starts_with('[') => format!("{at}{inner}"),
        inner => format!("{at}.{inner}"),
    };
    FieldError { field, ..error }
}
