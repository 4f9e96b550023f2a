//! The arguments of VolumeBinding and DynamicResources.
use super::Errors;
use jiff::SignedDuration;
use keelson_machinery::status::FieldError;
use keelson_upstream::{Features, Gate};
use serde_json::Value;
use std::time::Duration;

pub const BIND: Duration = Duration::from_secs(600);
pub const FILTER: Duration = Duration::from_secs(10);
/// Longer timeouts are cut to this, so that a deadline cannot overflow.
const LONGEST: Duration = Duration::from_secs(u32::MAX as u64);

pub fn bind(args: &Value, path: &str, errors: &mut Errors) -> Duration {
    let Some(given) = args.get("bindTimeoutSeconds") else {
        return BIND;
    };
    if !given.is_u64() {
        let why = "invalid BindTimeoutSeconds, should not be a negative value";
        errors.push(FieldError::invalid(format!("{path}.bindTimeoutSeconds"), given, why));
    }
    given.as_u64().map_or(BIND, Duration::from_secs).min(LONGEST)
}

pub fn filter(args: &Value, path: &str, errors: &mut Errors) -> Duration {
    let Some(given) = args.get("filterTimeout") else {
        return FILTER;
    };
    let timeout = parse_duration(given);
    if timeout.is_none() {
        errors.push(FieldError::invalid(
            format!("{path}.filterTimeout"),
            given,
            "must be zero or positive",
        ));
    }
    timeout.unwrap_or(FILTER).min(LONGEST)
}

/// Reads how long a binding waits for the conditions of devices.
pub fn device_binding(args: &Value, path: &str, errors: &mut Errors) -> Option<Duration> {
    let given = args.get("bindingTimeout")?;
    let timeout = parse_duration(given).unwrap_or_default();
    if timeout < Duration::from_secs(1) {
        errors.push(FieldError::invalid(
            format!("{path}.bindingTimeout"),
            given,
            "must be at least 1 second",
        ));
    }
    Some(timeout.min(LONGEST))
}

fn parse_duration(given: &Value) -> Option<Duration> {
    match given.as_str()? {
        "0" => Some(Duration::ZERO),
        text => text.parse::<SignedDuration>().ok()?.try_into().ok(),
    }
}

/// Refuses the arguments whose feature gate is off.
pub fn check_gates(plugin: &str, args: &Value, path: &str, features: &Features, errors: &mut Errors) {
    if plugin == "VolumeBinding"
        && !features.has(Gate::StorageCapacityScoring)
        && let Some(shape) = args.get("shape")
    {
        let why = "unexpected field `shape`, remove it or turn on the feature gate StorageCapacityScoring";
        errors.push(FieldError::invalid(format!("{path}.shape"), shape, why));
    }
    if plugin == "DynamicResources"
        && !features.has(Gate::DRADeviceBindingConditions)
        && args.get("bindingTimeout").is_some()
    {
        let why = "DRADeviceBindingConditions or DRAResourceClaimDeviceStatus feature gate is disabled";
        errors.push(FieldError::forbidden(format!("{path}.bindingTimeout"), why));
    }
}
