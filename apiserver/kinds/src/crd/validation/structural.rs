//! Whether a schema is structural: it says the form of each value once, apart from rules for values
//! (upstream: apiextensions-apiserver, pkg/apiserver/schema/validation.go, complete.go).
use super::schema::{EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE, RULES};
use crate::field::{Errors, Field};
use serde_json::{Value, json};
use std::sync::LazyLock;

/// What a schema within `allOf` and the like may not say: it is for values, not for their form.
const OF_FORM: [(&str, &str); 12] = [
    ("type", "must be empty to be structural"),
    ("default", "must be undefined to be structural"),
    ("title", "must be empty to be structural"),
    ("description", "must be empty to be structural"),
    ("nullable", "must be false to be structural"),
    (PRESERVE, "must be false to be structural"),
    (EMBEDDED, "must be false to be structural"),
    (INT_OR_STRING, "must be false to be structural"),
    (LIST_KEYS, "must be empty to be structural"),
    (LIST_TYPE, "must be undefined to be structural"),
    (MAP_TYPE, "must be undefined to be structural"),
    (RULES, "must be empty to be structural"),
];
/// The one form of `anyOf` that may name types.
static INTEGER_AND_STRING: LazyLock<Value> = LazyLock::new(|| json!([{"type": "integer"}, {"type": "string"}]));

#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Root,
    Item,
    Property,
}

/// Everything that is not structural, sorted as upstream sorts it.
pub fn validate(schema: &Field) -> Errors {
    let mut errors = Errors::new();
    form(schema, Level::Root, &mut errors);
    complete(schema, schema, true, &mut errors);
    errors.sort_by_cached_key(ToString::to_string);
    errors
}

fn form(schema: &Field, level: Level, errors: &mut Errors) {
    let schema = &schema.sparse();
    let (kind, item, others) = (schema.at("type"), schema.at("items"), schema.at("additionalProperties"));
    if item.value.is_object() {
        form(&item, Level::Item, errors);
    } else if kind.text() == "array" {
        item.required("must be specified", errors);
    }
    let properties = schema.at("properties");
    for (_, property) in properties.entries() {
        form(&property, Level::Property, errors);
    }
    if others.is_set() && level == Level::Root {
        others.forbidden("must not be used at the root", errors);
    }
    if others.value.is_object() {
        form(&others, Level::Property, errors);
    }
    let (is_embedded, is_free) = (schema.at(EMBEDDED).is_true(), schema.at(PRESERVE).is_true());
    let is_int_or_string = schema.at(INT_OR_STRING).is_true();
    for (extension, is_used) in [(PRESERVE, is_free), (EMBEDDED, is_embedded)] {
        if is_int_or_string && is_used {
            let why = "must be false if x-kubernetes-int-or-string is true";
            schema.at(extension).invalid(why, errors);
        }
    }
    values(schema, names_types(schema), true, errors);
    if is_embedded && kind.text() != "object" {
        let why = "must be object if x-kubernetes-embedded-resource is true";
        match kind.text() {
            "" => kind.required(why, errors),
            _ => kind.invalid(why, errors),
        }
    } else if kind.text().is_empty() && !is_int_or_string && !is_free {
        let what = match level {
            Level::Root => "at the root",
            Level::Item => "for specified array items",
            Level::Property => "for specified object fields",
        };
        kind.required(&format!("must not be empty {what}"), errors);
    }
    if is_embedded && others.is_set() {
        let why = "must not be used if x-kubernetes-embedded-resource is set";
        others.forbidden(why, errors);
    }
    if level == Level::Root && !matches!(kind.text(), "" | "object") {
        kind.invalid("must be object at the root", errors);
    }
    if level == Level::Root || is_embedded {
        for (name, expected) in [("kind", "string"), ("apiVersion", "string"), ("metadata", "object")] {
            let property = properties.key(name);
            let kind = property.at("type");
            if property.is_set() && kind.text() != expected {
                kind.invalid_as(&kind.text().into(), &format!("must be {expected}"), errors);
            }
        }
    }
    if level == Level::Root && !is_plain_metadata(properties.value.get("metadata")) {
        let why = "must not specify anything other than name and generateName, but metadata is implicitly specified";
        properties.key("metadata").forbidden(why, errors);
    }
    if is_embedded && !is_free && properties.len() == 0 {
        let why =
            "must not be empty if x-kubernetes-embedded-resource is true without x-kubernetes-preserve-unknown-fields";
        properties.required(why, errors);
    }
}

/// The server has the schema of metadata; at the root only names may be restricted.
fn is_plain_metadata(schema: Option<&Value>) -> bool {
    let is_plain = |(key, value): (&String, &Value)| match key.as_str() {
        "type" | "default" => true,
        "properties" => value
            .as_object()
            .is_none_or(|p| p.keys().all(|name| matches!(name.as_str(), "name" | "generateName"))),
        _ => matches!(value, Value::Null | Value::Bool(false)) || value == "" || key.starts_with('\0'),
    };
    schema.and_then(Value::as_object).is_none_or(|s| s.iter().all(is_plain))
}

/// Whether `anyOf` says that a value is an integer or a string.
fn names_types(schema: &Field) -> bool {
    *schema.at("anyOf").value == *INTEGER_AND_STRING
}

/// What is asked of values, here and in `allOf` and the like. An `anyOf` that `may_name_types` is passed over; where
/// the schema `is_form`, so is that of the first `allOf`.
fn values(schema: &Field, may_name_types: bool, is_form: bool, errors: &mut Errors) {
    if !may_name_types {
        schema.at("anyOf").items().for_each(|s| nested(&s, false, errors));
    }
    for (i, inner) in schema.at("allOf").items().enumerate() {
        nested(&inner, i == 0 && is_form && names_types(&inner), errors);
    }
    schema.at("oneOf").items().for_each(|s| nested(&s, false, errors));
    nested(&schema.at("not"), false, errors);
    pattern(schema, errors);
}

fn pattern(schema: &Field, errors: &mut Errors) {
    let pattern = schema.at("pattern");
    if pattern.is_set()
        && let Err(wrong) = keelson_machinery::regexp::check(pattern.text())
    {
        let why = format!("must be a valid regular expression, but isn't: {wrong}");
        pattern.invalid(&why, errors);
    }
}

/// `may_name_types`: its `anyOf` is the one that may.
fn nested(schema: &Field, may_name_types: bool, errors: &mut Errors) {
    if !schema.is_set() {
        return;
    }
    values(schema, may_name_types, false, errors);
    nested(&schema.at("items"), false, errors);
    for (_, property) in schema.at("properties").entries() {
        nested(&property, false, errors);
    }
    let others = schema.at("additionalProperties");
    if others.is_true() || others.value.is_object() {
        others.forbidden("must be undefined to be structural", errors);
    }
    for (key, why) in OF_FORM {
        let field = schema.at(key);
        let is_said = match (key, field.value) {
            (_, Value::Null) => false,
            // Every default is one, also that which says nothing.
            ("default", _) => true,
            (_, Value::Array(list)) => !list.is_empty(),
            (_, value) => *value != false && *value != "",
        };
        if is_said {
            field.forbidden(why, errors);
        }
    }
    let metadata = schema.value["properties"].get("metadata").is_some();
    if metadata {
        let properties = schema.at("properties");
        let why = "must not be specified in a nested context";
        properties.key("metadata").forbidden(why, errors);
    }
}

/// What `allOf` and the like speak of is also there in the form. `form` is null where it ends; `is_own` says that
/// `schema` is the form itself.
fn complete(schema: &Field, form: &Field, is_own: bool, errors: &mut Errors) {
    if !schema.is_set() {
        return;
    }
    if !form.is_set() {
        return form.required(&format!("because it is defined in {schema}"), errors);
    }
    complete(&schema.at("not"), form, false, errors);
    for key in ["allOf", "anyOf", "oneOf"] {
        schema.at(key).items().for_each(|s| complete(&s, form, false, errors));
    }
    if is_own {
        return;
    }
    complete(&schema.at("items"), &form.at("items"), false, errors);
    let (wanted, known) = (schema.at("properties"), form.at("properties"));
    for (name, property) in wanted.entries() {
        complete(&property, &known.key(name), false, errors);
    }
}
