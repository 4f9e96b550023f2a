//! Extensions that say how lists and maps merge, and what that asks of their schemas.
use super::go_format;
use super::schema::{LIST_KEYS, LIST_TYPE, MAP_TYPE};
use super::validation_options::Asked;
use crate::field::{Errors, Field};
use keelson_machinery::tree::text_set;
use std::collections::HashSet;

/// An extension that is for one type only.
fn only_for(schema: &Field, extension: &str, expected: &str, errors: &mut Errors) {
    if !schema.at(extension).is_set() {
        return;
    }
    let kind = schema.at("type");
    let why = format!("must be {expected} if {extension} is specified");
    if kind.text().is_empty() {
        kind.required(&why, errors);
    } else if kind.text() != expected {
        kind.invalid(&why, errors);
    }
}

pub fn validate(schema: &Field, asked: &Asked, errors: &mut Errors) {
    only_for(schema, MAP_TYPE, "object", errors);
    schema.at(MAP_TYPE).one_of_if_set(&["atomic", "granular"], errors);
    only_for(schema, LIST_TYPE, "array", errors);
    let (list, keys, item) = (schema.at(LIST_TYPE), schema.at(LIST_KEYS), schema.at("items"));
    if asked.atomic_sets && schema.at("type").text() == "array" {
        set_of_what(schema, errors);
    }
    list.one_of_if_set(&["atomic", "set", "map"], errors);
    if keys.len() > 0 && list.text() != "map" {
        let why = "must be map if x-kubernetes-list-map-keys is non-empty";
        match list.is_set() {
            true => list.invalid(why, errors),
            false => list.required(why, errors),
        }
    }
    if list.text() == "map" {
        keys.needs_items("must not be empty if x-kubernetes-list-type is map", errors);
        if !item.is_set() {
            item.required("must have a schema if x-kubernetes-list-type is map", errors);
        } else if item.value.is_array() {
            let why = "must only have a single schema if x-kubernetes-list-type is map";
            item.invalid_shown(&go_format::items_of(item.value), why, errors);
        } else if item.value.is_object() && item.at("type").text() != "object" {
            let kind = item.at("type");
            let why = "must be object if parent array's x-kubernetes-list-type is map";
            kind.invalid_as(&kind.text().into(), why, errors);
        } else if item.value.is_object() {
            keys_of_map(&item, &keys, errors);
        }
    }
    if asked.map_keys {
        keys_and_items(schema, errors);
    }
}

/// Items of sets are taken as a whole.
fn set_of_what(schema: &Field, errors: &mut Errors) {
    if schema.at(LIST_TYPE).text() != "set" {
        return;
    }
    let item = schema.at("items");
    let (list, map) = (item.at(LIST_TYPE), item.at(MAP_TYPE));
    let why = "must be atomic as item of a list with x-kubernetes-list-type=set";
    match item.at("type").text() {
        "array" if !matches!(list.text(), "" | "atomic") => list.invalid(why, errors),
        // Upstream shows the list's type here.
        "object" if map.text() != "atomic" => map.invalid_as(list.value, why, errors),
        _ => {}
    }
}

fn keys_of_map(item: &Field, keys: &Field, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for key in keys.items() {
        let properties = item.at("properties");
        let property = properties.key(key.text());
        if !property.is_set() {
            keys.invalid("entries must all be names of item properties", errors);
        } else if matches!(property.at("type").text(), "array" | "object") {
            // Upstream shows the item's type here.
            let why = "must be a scalar type if parent array's x-kubernetes-list-type is map";
            property.at("type").invalid_as(item.at("type").value, why, errors);
        }
        if !seen.insert(key.text()) {
            keys.invalid("must not contain duplicate entries", errors);
        }
    }
}

/// What holds for sets and maps since not all of them were checked.
pub fn keys_and_items(schema: &Field, errors: &mut Errors) {
    let (list, item) = (schema.at(LIST_TYPE), schema.at("items"));
    if !matches!(list.text(), "set" | "map") || !item.value.is_object() {
        return;
    }
    if item.at("nullable").is_true() {
        let why = format!("cannot be nullable when x-kubernetes-list-type is {}", list.text());
        item.at("nullable").forbidden(&why, errors);
    }
    if list.text() != "map" {
        return;
    }
    let (properties, required) = (item.at("properties"), text_set(&item.value["required"]));
    for key in schema.at(LIST_KEYS).items() {
        let property = properties.key(key.text());
        if !property.is_set() {
            continue;
        }
        let is_required = required.contains(key.text());
        if !is_required && !property.at("default").is_set() {
            let why =
                "this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property";
            property.at("default").required(why, errors);
        }
        if property.at("nullable").is_true() {
            let why = "this property is in x-kubernetes-list-map-keys, so it cannot be nullable";
            property.at("nullable").forbidden(why, errors);
        }
    }
}
