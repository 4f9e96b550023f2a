//! The policy that says in which amounts claims may share a capacity of a device.
use crate::field::{Errors, Field};
use keelson_machinery::quantity::Quantity;
use std::collections::HashSet;

const VALID_VALUES_MAX: usize = 10;

/// Checks one entry of a device's `capacity`.
pub fn validate(capacity: &Field, is_shareable: bool, errors: &mut Errors) {
    let policy = capacity.at("requestPolicy");
    if !is_shareable {
        return policy.forbidden_if_set("allowMultipleAllocations must be true", errors);
    }
    let total = capacity.at("value");
    let default = policy.at("default");
    let values = policy.at("validValues");
    let range = policy.at("validRange");
    match (values.len() > 0, range.is_set()) {
        (false, false) => {}
        (true, true) => {
            let why = r#"exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time"#;
            policy.forbidden(why, errors);
        }
        (true, _) if !default.is_set() => default.required("required when validValues is defined", errors),
        _ if !default.is_set() => default.required("required when validRange is defined", errors),
        (true, _) => valid_values(&values, &default, &total, errors),
        _ => valid_range(&range, &range.at("default").with(default.value), &total, errors),
    }
}

/// Reports `field` with the quantity of `shown`.
fn invalid(field: &Field, shown: &Field, why: &str, errors: &mut Errors) {
    field.invalid_as(&shown.quantity_text().into(), why, errors);
}

fn at_most(field: &Field, limit: &Field, why: &str, errors: &mut Errors) {
    if field.quantity() > limit.quantity() {
        invalid(field, field, &format!("{why}: {}", limit.quantity_text()), errors);
    }
}

fn valid_values(values: &Field, default: &Field, total: &Field, errors: &mut Errors) {
    if values.len() > VALID_VALUES_MAX {
        return values.too_many(VALID_VALUES_MAX, errors);
    }
    for (previous, value) in values.items().zip(values.items().skip(1)) {
        if previous.quantity() > value.quantity() {
            invalid(&value, &value, "values must be sorted in ascending order", errors);
        }
    }
    let mut seen = HashSet::new();
    for value in values.items() {
        at_most(&value, total, "option is larger than capacity value", errors);
        let units = value.quantity().value();
        if !seen.insert(units) {
            value.with(&units.to_string().into()).duplicate(errors);
        }
    }
    if values.items().all(|value| value.quantity() != default.quantity()) {
        invalid(
            values,
            default,
            "default value is not valid according to the requestPolicy",
            errors,
        );
    }
}

fn valid_range(range: &Field, default: &Field, total: &Field, errors: &mut Errors) {
    let min = range.at("min");
    let max = range.at("max");
    if !min.is_set() {
        return min.required("required when validRange is defined", errors);
    }
    at_most(&min, total, "min is larger than capacity value", errors);
    if default.quantity() < min.quantity() {
        invalid(
            default,
            default,
            &format!("default is less than min: {}", min.quantity_text()),
            errors,
        );
    }
    if max.is_set() {
        at_most(&max.with(min.value), &max, "min is larger than max", errors);
        at_most(&max, total, "max is larger than capacity value", errors);
        at_most(default, &max, "default is more than max", errors);
    }
    if range.at("step").is_set() {
        steps(range, default, total, errors);
    }
}

fn steps(range: &Field, default: &Field, total: &Field, errors: &mut Errors) {
    let min = range.at("min");
    let max = range.at("max");
    let step = range.at("step");
    if step.quantity() <= Quantity::ZERO {
        return invalid(&step, &step, "must be greater than zero", errors);
    }
    let first_step = min.quantity().saturating_add(step.quantity());
    if first_step > total.quantity()
        && let Ok((_, format)) = Quantity::parse_with_format(&min.quantity_text())
    {
        let why = format!(
            "one step {} is larger than capacity value: {}",
            first_step.to_text(format),
            total.quantity_text()
        );
        invalid(&step, &step, &why, errors);
    }
    let error_count = errors.len();
    for field in [default, &min, &max, &step] {
        if field.quantity() < Quantity::ZERO {
            invalid(field, field, "must be greater than or equal to 0", errors);
        } else if field.quantity() > Quantity::from_units(i64::MAX) {
            invalid(field, field, &format!("must not be larger than {}", i64::MAX), errors);
        }
    }
    if errors.len() > error_count {
        return;
    }
    for field in [default, &max].into_iter().filter(|field| field.is_set()) {
        if (field.quantity().value() - min.quantity().value()).checked_rem(step.quantity().value()) != Some(0) {
            let why = format!(
                "value is not a multiple of a given step ({}) from ({})",
                step.quantity_text(),
                min.quantity_text()
            );
            invalid(&step, field, &why, errors);
        }
    }
}
