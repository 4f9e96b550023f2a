//! Rules for lists of the standard `Condition` type (upstream: metav1validation.ValidateConditions).
use super::field::{Errors, Field};
use super::meta;
use std::collections::HashSet;

const REASON_BYTES_MAX: usize = 1024;
const MESSAGE_BYTES_MAX: usize = 32 * 1024;
const BAD_REASON: &str = "a condition reason must start with alphabetic character, optionally followed by a string of \
    alphanumeric characters or '_,:', and must end with an alphanumeric character or '_' (e.g. 'my_name',  or \
    'MY_NAME',  or 'MyName',  or 'ReasonA,ReasonB',  or 'ReasonA:ReasonB', regex used for validation is \
    '[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?')";

pub fn validate(list: &Field, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for condition in list.items() {
        let [kind, generation, time, reason] =
            ["type", "observedGeneration", "lastTransitionTime", "reason"].map(|key| condition.at(key));
        kind.unique(&mut seen, errors);
        meta::label_key(&kind, errors);
        condition.at("status").supported(&["False", "True", "Unknown"], errors);
        generation.at_least(0, "must be greater than or equal to zero", errors);
        time.not_empty(errors);
        if reason.not_empty(errors) && !is_reason(reason.text()) {
            reason.invalid(BAD_REASON, errors);
        }
        reason.at_most_bytes(REASON_BYTES_MAX, errors);
        condition.at("message").at_most_bytes(MESSAGE_BYTES_MAX, errors);
    }
}

fn is_reason(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && !text.ends_with([',', ':'])
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_,:".contains(c))
}
