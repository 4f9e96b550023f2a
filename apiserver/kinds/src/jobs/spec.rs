//! The spec of a Job, on its own or within a CronJob (upstream: validateJobSpec).
use super::super::field::{Errors, Field};
use super::super::{meta, names, pod};
use super::indexes;
use serde_json::Value;
use std::collections::HashSet;

/// Completions from which on tracking by index has tighter limits.
const MANY_COMPLETIONS: i64 = 100_000;
const PARALLELISM_MAX: i64 = 100_000;
const FAILED_INDEXES_MAX: i64 = 100_000;
/// Of jobs with many completions.
const PARALLELISM_OF_MANY_MAX: i64 = 10_000;
const FAILED_INDEXES_OF_MANY_MAX: i64 = 10_000;
const RULES_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;
const CONDITIONS_MAX: usize = 20;
const SUCCEEDED_INDEXES_BYTES_MAX: usize = 64 * 1024;
const MANAGED_BY_BYTES_MAX: usize = 63;
const ACTIONS: [&str; 4] = ["Count", "FailIndex", "FailJob", "Ignore"];

pub fn is_indexed(spec: &Value) -> bool {
    spec["completionMode"] == "Indexed"
}

pub fn validate(spec: &Field, errors: &mut Errors) {
    let keys = [
        "parallelism",
        "completions",
        "activeDeadlineSeconds",
        "backoffLimit",
        "ttlSecondsAfterFinished",
        "backoffLimitPerIndex",
        "maxFailedIndexes",
    ];
    spec.not_negative_fields(&keys, errors);
    let per_index = spec.at("backoffLimitPerIndex");
    if spec.at("maxFailedIndexes").is_set() && !per_index.is_set() {
        per_index.required("when maxFailedIndexes is specified", errors);
    }
    let manager = spec.at("managedBy");
    if manager.is_set() {
        names::domain_prefixed_path(&manager, errors);
        manager.at_most_bytes(MANAGED_BY_BYTES_MAX, errors);
    }
    spec.at("completionMode")
        .one_of_if_set(&["NonIndexed", "Indexed"], errors);
    let indexed = is_indexed(spec.value);
    if indexed {
        limits_of_indexed(spec, errors);
    } else if matches!(spec.at("completionMode").text(), "" | "NonIndexed") {
        for key in ["backoffLimitPerIndex", "maxFailedIndexes"] {
            if spec.at(key).is_set() {
                spec.at(key).invalid("requires indexed completion mode", errors);
            }
        }
    }
    failure_policy(spec, errors);
    let success = spec.at("successPolicy");
    if success.is_set() && !indexed {
        success.invalid_type("batch.v1.SuccessPolicy", "requires indexed completion mode", errors);
    } else if success.is_set() {
        success_policy(&success, spec.at("completions").int().unwrap_or(0), errors);
    }
    let (replacement, fails) = (spec.at("podReplacementPolicy"), spec.at("podFailurePolicy").is_set());
    if fails {
        replacement.one_of_if_set(&["Failed"], errors);
    } else {
        replacement.one_of_if_set(&["Failed", "TerminatingOrFailed"], errors);
    }
    let template = spec.at("template");
    pod::spec::template(&template, errors);
    let of_pod = template.at("spec");
    let policy = of_pod.at("restartPolicy");
    match policy.text() {
        "OnFailure" if fails => {
            policy.invalid("only \"Never\" is supported when podFailurePolicy is specified", errors);
        }
        "OnFailure" | "Never" => {}
        "" | "Always" => policy.required("valid values: \"OnFailure\", \"Never\"", errors),
        _ => policy.not_supported(&["OnFailure", "Never"], errors),
    }
}

fn limits_of_indexed(spec: &Field, errors: &mut Errors) {
    let (completions, parallelism) = (spec.at("completions"), spec.at("parallelism"));
    let failed = spec.at("maxFailedIndexes");
    let mut at_most = |field: &Field, max: i64, rest: &str| {
        if field.int().is_some_and(|n| n > max) {
            field.invalid(&format!("must be less than or equal to {max}{rest}"), errors);
        }
    };
    at_most(&parallelism, PARALLELISM_MAX, " when completion mode is Indexed");
    at_most(&failed, FAILED_INDEXES_MAX, "");
    let many = completions.int().is_some_and(|n| n > MANY_COMPLETIONS);
    if many && spec.at("backoffLimitPerIndex").is_set() {
        let rest = format!(" when completions are above {MANY_COMPLETIONS} and used with backoff limit per index");
        at_most(&parallelism, PARALLELISM_OF_MANY_MAX, &rest);
        at_most(&failed, FAILED_INDEXES_OF_MANY_MAX, &rest);
        if !failed.is_set() {
            let why = format!("must be specified when completions is above {MANY_COMPLETIONS}");
            failed.required(&why, errors);
        }
    }
    match (completions.int(), failed.int()) {
        (None, _) => completions.required("when completion mode is Indexed", errors),
        (Some(all), Some(n)) if n > all => {
            failed.invalid("must be less than or equal to completions", errors);
        }
        _ => {}
    }
}

fn required_word(field: &Field, supported: &[&str], errors: &mut Errors) {
    if field.text().is_empty() {
        let list: Vec<String> = supported.iter().map(|s| format!("{s:?}")).collect();
        field.required(&format!("valid values: [{}]", list.join(" ")), errors);
    } else {
        field.one_of_if_set(supported, errors);
    }
}

fn failure_policy(spec: &Field, errors: &mut Errors) {
    let policy = spec.at("podFailurePolicy");
    let (rules, template) = (policy.at("rules"), spec.at("template"));
    rules.at_most_items(RULES_MAX, errors);
    let of_pod = template.at("spec");
    let lists = ["containers", "initContainers"].map(|list| of_pod.at(list));
    let containers: HashSet<&str> = lists
        .iter()
        .flat_map(Field::items)
        .map(|c| c.at("name").text())
        .collect();
    for rule in rules.items() {
        let (action, codes, conditions) = (rule.at("action"), rule.at("onExitCodes"), rule.at("onPodConditions"));
        if action.text() == "FailIndex" && !spec.at("backoffLimitPerIndex").is_set() {
            action.invalid("requires the backoffLimitPerIndex to be set", errors);
        }
        required_word(&action, &ACTIONS, errors);
        if codes.is_set() {
            exit_codes(&codes, &containers, errors);
        }
        conditions.at_most_items(CONDITIONS_MAX, errors);
        for condition in conditions.items() {
            meta::label_key(&condition.at("type"), errors);
            required_word(&condition.at("status"), &["False", "True", "Unknown"], errors);
        }
        match (codes.is_set(), conditions.len() > 0) {
            (true, true) => {
                let why = "specifying both OnExitCodes and OnPodConditions is not supported";
                rule.wrong(why, errors);
            }
            (false, false) => {
                let why = "specifying one of OnExitCodes and OnPodConditions is required";
                rule.wrong(why, errors);
            }
            _ => {}
        }
    }
}

fn exit_codes(codes: &Field, containers: &HashSet<&str>, errors: &mut Errors) {
    let (operator, values, name) = (codes.at("operator"), codes.at("values"), codes.at("containerName"));
    required_word(&operator, &["In", "NotIn"], errors);
    if name.is_set() && !containers.contains(name.text()) {
        let why = "must be one of the container or initContainer names in the pod template";
        name.invalid(why, errors);
    }
    if values.len() == 0 {
        values.invalid("at least one value is required", errors);
    } else if values.len() > EXIT_CODES_MAX {
        values.too_many(EXIT_CODES_MAX, errors);
    }
    let mut seen = HashSet::new();
    for value in values.items() {
        if operator.text() == "In" && value.int() == Some(0) {
            value.invalid("must not be 0 for the In operator", errors);
        }
        if !seen.insert(value.int()) {
            value.duplicate(errors);
        }
    }
    if !values.items().map(|v| v.int()).is_sorted() {
        values.invalid("must be ordered", errors);
    }
}

fn success_policy(policy: &Field, completions: i64, errors: &mut Errors) {
    let rules = policy.at("rules");
    let why = "at least one rules must be specified when the successPolicy is specified";
    rules.needs_items(why, errors);
    rules.at_most_items(RULES_MAX, errors);
    for rule in rules.items() {
        let (count, list) = (rule.at("succeededCount"), rule.at("succeededIndexes"));
        if !count.is_set() && !list.is_set() {
            let why = "at least one of succeededCount or succeededIndexes must be specified";
            rule.required(why, errors);
        }
        list.at_most_bytes(SUCCEEDED_INDEXES_BYTES_MAX, errors);
        let total = match indexes::parse(list.text(), completions) {
            Ok(intervals) => indexes::count(&intervals),
            Err(why) => {
                list.invalid(&format!("error parsing succeededIndexes: {why}"), errors);
                0
            }
        };
        count.not_negative(errors);
        let number = count.int().unwrap_or(0);
        if number > completions {
            let why = format!("must be less than or equal to {completions} (the number of specified completions)");
            count.invalid(&why, errors);
        }
        if list.is_set() && number > total {
            let why = format!(
                "must be less than or equal to {total} (the number of indexes in the specified succeededIndexes field)"
            );
            count.invalid(&why, errors);
        }
    }
}

/// Of the spec and its template.
pub fn warnings(spec: &Field, found: &mut Vec<String>) {
    let number = |key: &str| spec.at(key).int().unwrap_or(0);
    if is_indexed(spec.value)
        && number("completions") > MANY_COMPLETIONS
        && number("parallelism") > PARALLELISM_OF_MANY_MAX
    {
        found.push(format!("{spec}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail"));
    }
    pod::warnings::of_spec(&spec.at("template"), found);
}
