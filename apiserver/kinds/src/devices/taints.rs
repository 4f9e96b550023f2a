//! The rules of device taints, of their tolerations, and of DeviceTaintRules (KEP-5055).

use super::{label, list, pool_name};
use crate::field::{Errors, Field};
use crate::{Context, Strategy, conditions, meta, names, standard};
use keelson_machinery::names::label_value;
use serde_json::Value;

const EFFECTS: [&str; 3] = ["NoExecute", "NoSchedule", "None"];
/// The taints of one device, and the tolerations of one request.
const ENTRIES_MAX: usize = 16;
const CONDITIONS_MAX: usize = 8;

/// The strategy of a rule that adds a taint to the devices that it selects.
pub struct DeviceTaintRule;

impl Strategy for DeviceTaintRule {
    fn complete(&self, rule: &mut Value) {
        rule.pointer_mut("/spec/taint").into_iter().for_each(set_time);
    }

    fn prepare_for_update(&self, context: &Context<'_>, rule: &mut Value, old: &Value) {
        let old_taint = &old["spec"]["taint"];
        // Tolerations count from the time at which the effect began.
        if let Some(taint @ Value::Object(_)) = rule.pointer_mut("/spec/taint")
            && taint["effect"] != old_taint["effect"]
            && taint["timeAdded"] == old_taint["timeAdded"]
        {
            taint["timeAdded"] = standard::now();
        }
        standard::prepare_for_update(context, rule, old);
    }

    fn validate(&self, _context: &Context<'_>, root: &Field, errors: &mut Errors) {
        let spec = root.at("spec");
        let selector = spec.at("deviceSelector");
        let checks: [(&str, super::Check); 3] =
            [("driver", &names::csi_driver), ("pool", &pool_name), ("device", &label)];
        for (key, check) in checks {
            if selector.at(key).is_set() {
                check(&selector.at(key), errors);
            }
        }
        taint(&spec.at("taint"), errors);
    }

    fn validate_update(&self, context: &Context<'_>, root: &Field, _old: &Value, errors: &mut Errors) {
        if context.subresource.is_empty() {
            return self.validate(context, root, errors);
        }
        let status = root.at("status");
        conditions::validate(&status.at("conditions"), errors);
        status.at("conditions").at_most_items(CONDITIONS_MAX, errors);
    }

    fn allow_unconditional_update(&self) -> bool {
        false
    }

    fn returns_deleted(&self) -> bool {
        true
    }
}

fn set_time(taint: &mut Value) {
    if taint.is_object() && taint["timeAdded"].is_null() {
        taint["timeAdded"] = standard::now();
    }
}

/// Gives the present time to those taints of a slice that have none.
pub(super) fn set_times(slice: &mut Value) {
    let devices = slice.pointer_mut("/spec/devices").and_then(Value::as_array_mut);
    let taints = devices
        .into_iter()
        .flatten()
        .filter_map(|device| device.get_mut("taints")?.as_array_mut());
    taints.flatten().for_each(set_time);
}

fn taint(taint: &Field, errors: &mut Errors) {
    meta::label_key(&taint.at("key"), errors);
    taint.at("value").valid(label_value, errors);
    taint.at("effect").one_of(&EFFECTS, errors);
}

fn toleration(toleration: &Field, errors: &mut Errors) {
    if !toleration.at("key").text().is_empty() {
        meta::label_key(&toleration.at("key"), errors);
    }
    let value = toleration.at("value");
    match toleration.at("operator").text() {
        "Exists" if !value.text().is_empty() => value.invalid("must be empty for operator `Exists`", errors),
        "Equal" => value.valid(label_value, errors),
        _ => toleration.at("operator").one_of(&["Equal", "Exists"], errors),
    }
    toleration.at("effect").one_of_if_set(&EFFECTS, errors);
}

pub(super) fn taints(taints: &Field, errors: &mut Errors) {
    list(taints, ENTRIES_MAX, errors, &taint);
}

pub(super) fn tolerations(tolerations: &Field, errors: &mut Errors) {
    list(tolerations, ENTRIES_MAX, errors, &toleration);
}
