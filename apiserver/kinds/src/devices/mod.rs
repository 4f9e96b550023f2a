//! The kinds of dynamic resource allocation, and the rules that they share (upstream: pkg/apis/resource/validation).
mod allocation;
mod capacity;
mod claim;
mod class;
mod counters;
mod slice;
mod taints;

pub use claim::{ResourceClaim, ResourceClaimTemplate};
pub use class::DeviceClass;
pub use slice::ResourceSlice;
pub use taints::DeviceTaintRule;

use super::field::{Errors, Field};
use super::names;
use keelson_cel::devices::{COST_MAX, Selector};
use serde_json::Value;
use std::collections::HashSet;

/// Of requests, selectors, constraints, configurations and allocated devices.
const ITEMS_MAX: usize = 32;
/// Of an expression, and of a driver's own JSON.
const TEXT_BYTES_MAX: usize = 10 * 1024;
const BINDING_CONDITIONS_MAX: usize = 4;
const IDENTIFIER_BYTES_MAX: usize = 32;
const BAD_IDENTIFIER: &str = "a valid C identifier must start with alphabetic character or '_', followed by a string \
    of alphanumeric characters or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName', regex used for validation is \
    '[A-Za-z_][A-Za-z0-9_]*')";

type Check<'a> = &'a dyn Fn(&Field, &mut Errors);

/// Checks every item. A list that is too long gets one error, and its items cost nothing.
fn list(list: &Field, count_max: usize, errors: &mut Errors, check: Check) {
    if list.len() > count_max {
        return list.too_many(count_max, errors);
    }
    list.items().for_each(|item| check(&item, errors));
}

/// As [`list`], for items that are unique by their field `key`, or by themselves where `key` is empty.
fn set(set: &Field, key: &str, count_max: usize, errors: &mut Errors, check: Check) {
    list(set, count_max, errors, check);
    let mut seen = HashSet::new();
    for item in set.items().filter(|_| set.len() <= count_max) {
        let id = if key.is_empty() {
            item.text()
        } else {
            item.at(key).text()
        };
        if !seen.insert(id) {
            item.with(&id.into()).duplicate(errors);
        }
    }
}

fn label(name: &Field, errors: &mut Errors) {
    name.valid(names::dns_label, errors);
}

fn pool_name(name: &Field, errors: &mut Errors) {
    if name.not_empty(errors) {
        name.at_most_bytes(names::DNS_SUBDOMAIN_LENGTH_MAX, errors);
        for part in name.text().split('/') {
            name.with(&part.into()).each(names::dns_subdomain(part), errors);
        }
    }
}

fn selectors(selectors: &Field, errors: &mut Errors) {
    list(selectors, ITEMS_MAX, errors, &|selector, errors| {
        let cel = selector.at("cel");
        let expression = cel.at("expression");
        if !cel.is_set() {
            cel.required("", errors);
        } else if expression.text().len() > TEXT_BYTES_MAX {
            expression.too_long(TEXT_BYTES_MAX, errors);
        } else {
            keelson_machinery::work::step(expression.text().len());
            match Selector::compile(expression.text()) {
                Err(why) => expression.invalid_as(&expression.text().into(), &why, errors),
                Ok(selector) if selector.cost_max > COST_MAX => {
                    expression.forbidden("too complex, exceeds cost limit", errors)
                }
                Ok(_) => {}
            }
        }
    });
}

fn configuration(config: &Field, errors: &mut Errors) {
    let opaque = config.at("opaque");
    if !opaque.is_set() {
        return opaque.required("", errors);
    }
    names::csi_driver(&opaque.at("driver"), errors);
    json_object(&opaque.at("parameters"), errors);
}

fn json_object(field: &Field, errors: &mut Errors) {
    match field.value {
        Value::Null => field.required("", errors),
        value if value.to_string().len() > TEXT_BYTES_MAX => field.too_long(TEXT_BYTES_MAX, errors),
        Value::Object(_) => {}
        _ => field.invalid_as(&"<value omitted>".into(), "must be a valid JSON object", errors),
    }
}

/// The name of an attribute or a capacity: an identifier, with or without a domain.
fn qualified_name(name: &str, field: &Field, errors: &mut Errors) {
    let id = match name.split_once('/') {
        None => name,
        Some((_, rest)) if rest.contains('/') => return,
        Some((domain, id)) => {
            match domain {
                "" => field.invalid_as(&"".into(), "the domain must not be empty", errors),
                _ => names::csi_driver(&field.with(&domain.into()), errors),
            }
            if id.is_empty() {
                return field.invalid_as(&"".into(), "the name must not be empty", errors);
            }
            id
        }
    };
    if id.len() > IDENTIFIER_BYTES_MAX {
        field.too_long(IDENTIFIER_BYTES_MAX, errors);
    }
    if !id.starts_with(|c: char| !c.is_ascii_digit()) || !id.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        field.invalid_as(&id.into(), BAD_IDENTIFIER, errors);
    }
}

/// Checks the conditions that a binding waits for, in a device or in its allocation.
fn binding_conditions(device: &Field, errors: &mut Errors) {
    const NAMES: [&str; 2] = ["bindingConditions", "bindingFailureConditions"];
    let [awaited, failures] = NAMES.map(|name| device.at(name));
    for conditions in [&awaited, &failures] {
        set(conditions, "", BINDING_CONDITIONS_MAX, errors, &crate::meta::label_key);
    }
    let awaited_names: HashSet<_> = awaited.items().map(|condition| condition.text()).collect();
    for failure in failures
        .items()
        .filter(|failure| awaited_names.contains(failure.text()))
    {
        failure.invalid(
            "bindingFailureConditions must not overlap with bindingConditions",
            errors,
        );
    }
    for [missing, given] in [NAMES, [NAMES[1], NAMES[0]]] {
        if device.at(missing).len() == 0 && device.at(given).len() > 0 {
            device
                .at(missing)
                .invalid_as(&Value::Null, &format!("{missing} are required to use {given}"), errors);
        }
    }
}
