//! Probes, lifecycle hooks and the actions they share (upstream: validateProbe, validateHandler).
use super::super::field::{Errors, Field};
use super::super::names;
use serde_json::Value;

const HANDLERS: [&str; 5] = ["exec", "httpGet", "tcpSocket", "grpc", "sleep"];

/// `grace_period` is how long the pod may take to end, seconds.
pub fn lifecycle(container: &Field, grace_period: Option<i64>, errors: &mut Errors) {
    let lifecycle = container.at("lifecycle");
    for hook in ["postStart", "preStop"] {
        let hook = lifecycle.at(hook);
        if hook.is_set() {
            handler(&hook, grace_period, errors);
        }
    }
}

/// All three probes of a container that may have them.
pub fn all(container: &Field, grace_period: Option<i64>, errors: &mut Errors) {
    for kind in ["livenessProbe", "readinessProbe", "startupProbe"] {
        let probe = container.at(kind);
        if !probe.is_set() {
            continue;
        }
        handler(&probe, grace_period, errors);
        probe.not_negative_fields(
            &[
                "initialDelaySeconds",
                "timeoutSeconds",
                "periodSeconds",
                "successThreshold",
                "failureThreshold",
            ],
            errors,
        );
        let grace = probe.at("terminationGracePeriodSeconds");
        grace.at_least(1, "must be greater than 0", errors);
        let successes = probe.at("successThreshold");
        if kind == "readinessProbe" {
            if grace.is_set() {
                grace.invalid("must not be set for readinessProbes", errors);
            }
        } else if successes.int() != Some(1) {
            successes.invalid_as(&successes.int().unwrap_or(0).into(), "must be 1", errors);
        }
    }
}

fn handler(parent: &Field, grace_period: Option<i64>, errors: &mut Errors) {
    let mut found = 0;
    for kind in HANDLERS {
        let action = parent.at(kind);
        if !action.is_set() {
            continue;
        }
        found += 1;
        if found > 1 {
            action.forbidden("may not specify more than 1 handler type", errors);
            continue;
        }
        match kind {
            "exec" if action.at("command").len() == 0 => action.at("command").required("", errors),
            "httpGet" => http_get(&action, errors),
            "tcpSocket" | "grpc" => port(&action.at("port"), errors),
            "sleep" => sleep(&action, grace_period, errors),
            _ => {}
        }
    }
    if found == 0 {
        parent.required("must specify a handler type", errors);
    }
}

fn http_get(action: &Field, errors: &mut Errors) {
    action.at("path").not_empty(errors);
    port(&action.at("port"), errors);
    action.at("scheme").supported(&["HTTP", "HTTPS"], errors);
    let headers = action.at("httpHeaders");
    for header in headers.items() {
        let name = header.at("name").text();
        for why in names::http_header(name) {
            headers.invalid_as(&name.into(), &why, errors);
        }
    }
}

fn sleep(action: &Field, grace_period: Option<i64>, errors: &mut Errors) {
    let seconds = action.at("seconds").int().unwrap_or(0);
    if let Some(grace) = grace_period
        && !(0..=grace).contains(&seconds)
    {
        let why = format!("must be non-negative and less than terminationGracePeriodSeconds ({grace})");
        action.invalid_as(&seconds.into(), &why, errors);
    }
}

/// A number, or the name of a container port.
pub fn port(field: &Field, errors: &mut Errors) {
    match field.value {
        Value::String(s) => field.each(names::port_name(s), errors),
        _ => port_number(field, errors),
    }
}

pub fn port_number(field: &Field, errors: &mut Errors) {
    let number = field.int().unwrap_or(0);
    for why in names::port_number(number) {
        field.invalid_as(&number.into(), &why, errors);
    }
}
