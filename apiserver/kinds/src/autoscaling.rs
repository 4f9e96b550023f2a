//! HorizontalPodAutoscalers (upstream: pkg/apis/autoscaling/validation).
use super::field::{Errors, Field};
use super::{Context, Strategy, names, resource_names};
use crate::standard;
use keelson_machinery::quantity::Quantity;
use keelson_upstream::Gate;
use serde_json::Value;

const PERIOD_SECONDS_MAX: i64 = 1800;
const WINDOW_SECONDS_MAX: i64 = 3600;
/// Types of metrics and the fields that describe them, in the order in which upstream looks for them.
const METRICS: [(&str, &str); 5] = [
    ("Object", "object"),
    ("External", "external"),
    ("Pods", "pods"),
    ("Resource", "resource"),
    ("ContainerResource", "containerResource"),
];
const TYPES: [&str; 5] = ["ContainerResource", "External", "Object", "Pods", "Resource"];

pub struct HorizontalPodAutoscaler;

impl Strategy for HorizontalPodAutoscaler {
    fn prepare_for_create(&self, context: &Context<'_>, object: &mut Value) {
        standard::prepare_for_create(context, object);
        if context.features.has(Gate::HPAGeneration) {
            keelson_machinery::meta::set(object, "generation", 1);
        }
    }

    fn prepare_for_update(&self, context: &Context<'_>, object: &mut Value, old: &Value) {
        standard::prepare_for_update(context, object, old);
        if context.features.has(Gate::HPAGeneration) {
            standard::count_generation(context.resource, object, old);
        }
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        spec(root, true, errors);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        match c.subresource {
            "" => {
                // An earlier version took references without a group.
                let target = |v: &Value| ["apiVersion", "kind"].map(|key| v["spec"]["scaleTargetRef"][key].clone());
                spec(root, target(root.value) != target(old), errors)
            }
            "status" => {
                let keys = ["currentReplicas", "desiredReplicas"];
                root.at("status").not_negative_fields(&keys, errors);
                for condition in root.at("status").at("conditions").items() {
                    condition.not_negative_fields(&["observedGeneration"], errors);
                }
            }
            _ => {}
        }
    }
}

fn spec(root: &Field, check_version: bool, e: &mut Errors) {
    let spec = root.at("spec");
    let (min, max, target) = (
        spec.at("minReplicas"),
        spec.at("maxReplicas"),
        spec.at("scaleTargetRef"),
    );
    let lowest = i64::from(!root.has_gate(Gate::HPAScaleToZero));
    min.at_least(lowest, &format!("must be greater than or equal to {lowest}"), e);
    let most = max.int().unwrap_or(0);
    if most < 1 {
        max.invalid_as(&most.into(), "must be greater than 0", e);
    }
    if min.int().is_some_and(|n| most < n) {
        let why = "must be greater than or equal to `minReplicas`";
        max.invalid_as(&most.into(), why, e);
    }
    reference(&target, e);
    if check_version {
        api_version(&target, target.at("kind").text() != "ReplicationController", e);
    }
    let metrics = spec.at("metrics");
    metrics.items().for_each(|m| metric(&m, e));
    let is_of_others = |m: Field| matches!(m.at("type").text(), "Object" | "External");
    if min.int() == Some(0) && !metrics.items().any(is_of_others) {
        let why = "must specify at least one Object or External metric to support scaling to zero replicas";
        metrics.forbidden(why, e);
    }
    // The older version has one metric, which becomes the first of the list.
    let percentage = spec.at("targetCPUUtilizationPercentage");
    if percentage.int().is_some_and(|n| n < 1) {
        let first = metrics.index(0);
        let resource = first.at("resource");
        let target = resource.at("target");
        let shown = target.at("averageUtilization").with(percentage.value);
        shown.invalid("must be greater than 0", e);
    }
    let behavior = spec.at("behavior");
    for direction in ["scaleUp", "scaleDown"] {
        let rules = behavior.at(direction);
        if rules.is_set() {
            scaling(&rules, e);
        }
    }
}

fn named(field: &Field, why: &str, errors: &mut Errors) {
    if field.text().is_empty() {
        field.required(why, errors);
    } else {
        field.each(names::path_segment(field.text(), false), errors);
    }
}

fn api_version(target: &Field, needs_group: bool, errors: &mut Errors) {
    let version = target.at("apiVersion");
    let text = version.text();
    if text.split('/').count() > 2 {
        version.invalid(&format!("unexpected GroupVersion string: {text}"), errors);
    } else if needs_group && text.find('/').unwrap_or(0) == 0 {
        version.invalid_as(&text.into(), "apiVersion must specify API group", errors);
    }
}

fn reference(target: &Field, errors: &mut Errors) {
    named(&target.at("kind"), "", errors);
    named(&target.at("name"), "", errors);
}

fn metric(m: &Field, errors: &mut Errors) {
    let kind = m.at("type");
    if kind.text().is_empty() {
        kind.required("must specify a metric source type", errors);
    }
    if !TYPES.contains(&kind.text()) {
        kind.not_supported(&TYPES, errors);
        kind.not_supported(&TYPES, errors);
    }
    let present: Vec<&str> = METRICS
        .iter()
        .map(|(_, key)| *key)
        .filter(|key| m.at(key).is_set())
        .collect();
    if let Some(first) = present.first() {
        source(first, &m.at(first), errors);
    }
    let expected = METRICS
        .iter()
        .find(|(name, _)| *name == kind.text())
        .map(|(_, key)| *key);
    if let Some(key) = expected.filter(|key| !present.contains(key)) {
        let why = "must populate information for the given metric source";
        m.at(key).required(why, errors);
    }
    if present.len() != 1 {
        for key in present.iter().filter(|key| Some(**key) != expected) {
            m.at(key)
                .forbidden("must populate the given metric source only", errors);
        }
    }
}

fn source(kind: &str, s: &Field, errors: &mut Errors) {
    let target = s.at("target");
    let (value, average, utilization) = (
        target.at("value"),
        target.at("averageValue"),
        target.at("averageUtilization"),
    );
    match kind {
        "object" => {
            let described = s.at("describedObject");
            reference(&described, errors);
            api_version(&described, false, errors);
        }
        "resource" | "containerResource" if s.at("name").text().is_empty() => {
            s.at("name").required("must specify a resource name", errors);
        }
        "containerResource" => resource_names::of_container(s.at("name").text(), &s.at("name"), errors),
        _ => {}
    }
    if kind == "containerResource" {
        let container = s.at("container");
        if container.text().is_empty() {
            container.required("must specify a container", errors);
        } else {
            container.valid(names::dns_label, errors);
        }
    }
    if matches!(kind, "object" | "external" | "pods") {
        named(&s.at("metric").at("name"), "must specify a metric name", errors);
    }
    amount(&target, errors);
    match (kind, value.is_set(), average.is_set(), utilization.is_set()) {
        ("object", false, false, _) => {
            average.required("must set either a target value or averageValue", errors);
        }
        ("external", false, false, _) => {
            let why = "must set either a target value for metric or a per-pod target";
            average.required(why, errors);
        }
        ("external", true, true, _) => {
            let why = "may not set both a target value for metric and a per-pod target";
            value.forbidden(why, errors);
        }
        ("pods", _, false, _) => average.required("must specify a positive target averageValue", errors),
        ("resource" | "containerResource", _, false, false) => {
            let why = "must set either a target raw value or a target utilization";
            utilization.required(why, errors);
        }
        ("resource" | "containerResource", _, true, true) => {
            let why = "may not set both a target raw value and a target utilization";
            average.forbidden(why, errors);
        }
        _ => {}
    }
}

fn amount(target: &Field, errors: &mut Errors) {
    let (kind, utilization) = (target.at("type"), target.at("averageUtilization"));
    if kind.text().is_empty() {
        kind.required("must specify a metric target type", errors);
    }
    if !["Utilization", "Value", "AverageValue"].contains(&kind.text()) {
        let why = "must be either Utilization, Value, or AverageValue";
        kind.invalid_as(&kind.text().into(), why, errors);
    }
    for amount in [target.at("value"), target.at("averageValue")] {
        if amount.is_set() && amount.quantity() <= Quantity::ZERO {
            amount.invalid_as(&amount.quantity_text().into(), "must be positive", errors);
        }
    }
    utilization.at_least(1, "must be greater than 0", errors);
}

fn scaling(rules: &Field, errors: &mut Errors) {
    let (window, policies, tolerance) = (
        rules.at("stabilizationWindowSeconds"),
        rules.at("policies"),
        rules.at("tolerance"),
    );
    match window.int() {
        Some(n) if n < 0 => window.invalid("must be greater than or equal to zero", errors),
        Some(n) if n > WINDOW_SECONDS_MAX => {
            let why = format!("must be less than or equal to {WINDOW_SECONDS_MAX}");
            window.invalid(&why, errors);
        }
        _ => {}
    }
    rules
        .at("selectPolicy")
        .one_of_if_set(&["Disabled", "Max", "Min"], errors);
    policies.needs_items("must specify at least one Policy", errors);
    for policy in policies.items() {
        policy.at("type").supported(&["Percent", "Pods"], errors);
        let period = policy.at("periodSeconds");
        for field in [&policy.at("value"), &period] {
            let n = field.int().unwrap_or(0);
            if n <= 0 {
                field.invalid_as(&n.into(), "must be greater than zero", errors);
            }
        }
        if period.int().is_some_and(|n| n > PERIOD_SECONDS_MAX) {
            let why = format!("must be less than or equal to {PERIOD_SECONDS_MAX}");
            period.invalid(&why, errors);
        }
    }
    if tolerance.quantity() < Quantity::ZERO {
        let why = "must be greater than or equal to 0";
        tolerance.invalid_as(&tolerance.quantity_text().into(), why, errors);
    }
}
