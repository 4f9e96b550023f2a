//! Rules that Kubernetes added after objects could break them. An update is exempt from such a rule if the stored object
//! breaks it already, so that objects from an older cluster stay writable (upstream: the `ValidationOptions` of each kind).
use super::Kind;
use super::field::Errors;
use keelson_machinery::status::FieldError;
use std::collections::HashSet;

/// A rule, by its errors: how the kind's plural ends, parts of the field's path, and a part of the message.
type Rule = (&'static str, &'static [&'static str], &'static str);

const LATER_RULES: &[Rule] = &[
    ("", &["nodeSelectorTerms[", ".matchExpressions[", ".values["], ""),
    ("", &["topologySpreadConstraints[", ".labelSelector"], ""),
    ("", &["matchExpressions[", ".values["], ""),
    ("", &["hugepages-"], "is not positive integer multiple"),
    ("", &["controller.kubernetes.io/pod-deletion-cost"], ""),
    ("", &["securityContext.sysctls["], "may not be specified when"),
    ("", &[".volumeDevices"], "hostUsers"),
    ("", &[".projected.path"], "Invalid value"),
    (
        "certificatesigningrequests",
        &["status.conditions"],
        "mutually exclusive",
    ),
    (
        "certificatesigningrequests",
        &["status.conditions[", ".type"],
        "Duplicate",
    ),
    (
        "certificatesigningrequests",
        &["status.conditions[", ".type"],
        "Required",
    ),
    ("statefulsets", &["spec.template."], ""),
    ("horizontalpodautoscalers", &["spec.minReplicas"], "Invalid value: 0"),
    ("horizontalpodautoscalers", &["describedObject.apiVersion"], ""),
    ("persistentvolumeclaims", &["spec.dataSource", ".apiGroup"], ""),
    ("ingresses", &["spec.tls[", ".secretName"], ""),
    ("ingresses", &["spec.rules[", ".http."], ""),
    ("webhookconfigurations", &[".name"], "Duplicate"),
    ("webhookconfigurations", &[".sideEffects"], "Unsupported"),
    (
        "webhookconfigurations",
        &[".admissionReviewVersions"],
        "must include at least one",
    ),
];

/// Removes the errors from which an update is exempt. `of_old` validates the stored object.
pub fn apply(kind: &Kind, errors: Errors, of_old: impl FnOnce() -> Errors) -> Errors {
    let rule_of = |error: &FieldError| {
        LATER_RULES.iter().position(|(plural, path, message)| {
            kind.plural.ends_with(plural)
                && path.iter().all(|part| error.field.contains(part))
                && error.message.contains(message)
        })
    };
    let is_ambiguity = |error: &FieldError| crate::ip::AMBIGUITIES.iter().any(|end| error.message.ends_with(end));
    let may_be_exempt = |error: &FieldError| rule_of(error).is_some() || is_ambiguity(error);
    if kind.custom().is_some() || errors.is_full() || !errors.iter().any(may_be_exempt) {
        return errors;
    }
    let old_errors = of_old();
    let broken: Vec<usize> = old_errors.iter().filter_map(rule_of).collect();
    // The message has the value, so this exempts only the addresses that the object has already.
    let old_addresses: HashSet<&String> = old_errors
        .iter()
        .filter(|error| is_ambiguity(error))
        .map(|error| &error.message)
        .collect();
    let counts = |error: &&FieldError| {
        rule_of(error).is_none_or(|rule| !broken.contains(&rule)) && !old_addresses.contains(&error.message)
    };
    errors.iter().filter(counts).cloned().collect()
}
