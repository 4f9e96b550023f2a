//! The counters that a slice offers, and that its partitionable devices draw from.
use super::{ITEMS_MAX, label, set};
use crate::field::{Errors, Field};
use crate::names;

const SETS_PER_SLICE_MAX: usize = 8;
const SETS_PER_DEVICE_MAX: usize = 2;

/// Checks `spec.sharedCounters`.
pub fn shared(sets: &Field, errors: &mut Errors) {
    check(sets, "name", SETS_PER_SLICE_MAX, errors);
}

/// Checks the `consumesCounters` of a device.
pub fn consumed(sets: &Field, errors: &mut Errors) {
    check(sets, "counterSet", SETS_PER_DEVICE_MAX, errors);
}

fn check(sets: &Field, name_field: &str, count_max: usize, errors: &mut Errors) {
    set(sets, name_field, count_max, errors, &|counter_set, errors| {
        counter_set.at(name_field).required_and_valid(names::dns_label, errors);
        let counters = counter_set.at("counters");
        match counters.len() {
            0 => counters.required("", errors),
            1..=ITEMS_MAX => counters
                .entries()
                .for_each(|(name, _)| label(&counters.with(&name.into()), errors)),
            _ => counters.too_many(ITEMS_MAX, errors),
        }
    });
}
