//! Kinds whose strategy differs from the default only in a few switches and rules.
use super::field::{Errors, Field};
use super::workloads::{at_most_100_percent, count_or_percent};
use super::{Context, Strategy, conditions, meta, names, pod, standard, warnings, workloads};
use keelson_machinery::tree;
use serde_json::Value;
use std::collections::HashSet;

pub struct Lease;

impl Strategy for Lease {
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        spec.at("leaseDurationSeconds").at_least(1, "must be greater than 0", e);
        spec.at("leaseTransitions").not_negative(e);
        let (strategy, holder) = (spec.at("strategy"), spec.at("preferredHolder"));
        strategy.one_of_if_set(&["OldestEmulationVersion"], e);
        if !holder.text().is_empty() && strategy.text().is_empty() {
            holder.forbidden("may only be specified if `strategy` is defined", e);
        }
    }
    fn allow_unconditional_update(&self) -> bool {
        false
    }
    fn allow_create_on_update(&self) -> bool {
        true
    }
}

pub struct PriorityClass;

/// Users' priorities end here; above are the system's.
const PRIORITY_MAX: i64 = 1_000_000_000;
const SYSTEM_PRIORITIES: [(&str, i64); 2] = [
    ("system-node-critical", 2_000_001_000),
    ("system-cluster-critical", 2_000_000_000),
];

impl Strategy for PriorityClass {
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let (metadata, value) = (root.at("metadata"), root.at("value"));
        let (name, priority) = (metadata.at("name"), value.int().unwrap_or(0));
        if name.text().starts_with("system-") {
            let known = SYSTEM_PRIORITIES.iter().find(|(n, _)| *n == name.text());
            let wrong = match known {
                None => Some(format!("{} is not a known system priority class", name.text())),
                Some((n, p)) if *p != priority => Some(format!("value of {n} PriorityClass must be {p}")),
                Some((n, _)) if root.at("globalDefault").is_true() => {
                    Some(format!("globalDefault of {n} PriorityClass must be false"))
                }
                Some(_) => None,
            };
            if let Some(wrong) = wrong {
                let why = "priority class names with 'system-' prefix are reserved for system use only. error: ";
                name.forbidden(&format!("{why}{wrong}"), e);
            }
        } else if priority > PRIORITY_MAX {
            let why = format!("maximum allowed value of a user defined priority is {PRIORITY_MAX}");
            value.forbidden(&why, e);
        }
        pod::spec::preemption_policy(&root.at("preemptionPolicy"), e);
    }

    /// A class keeps the generation that it was made with.
    fn prepare_for_update(&self, _c: &Context<'_>, object: &mut Value, old: &Value) {
        tree::keep_in(object, old, "metadata", "generation");
    }

    fn validate_update(&self, _c: &Context<'_>, root: &Field, old: &Value, e: &mut Errors) {
        if root.at("value").int().unwrap_or(0) != old["value"].as_i64().unwrap_or(0) {
            root.at("value").forbidden("may not be changed in an update.", e);
        }
        root.at("preemptionPolicy").immutable(&old["preemptionPolicy"], e);
    }
}

pub struct PodDisruptionBudget;

impl Strategy for PodDisruptionBudget {
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        let counts = [spec.at("minAvailable"), spec.at("maxUnavailable")];
        if counts.iter().all(Field::is_set) {
            let why = "minAvailable and maxUnavailable cannot be both set";
            spec.invalid_type("policy.v1.PodDisruptionBudgetSpec", why, e);
        }
        for count in counts.iter().filter(|count| count.is_set()) {
            count_or_percent(count, e);
            at_most_100_percent(count, e);
        }
        meta::label_selector(&spec.at("selector"), e);
        spec.at("unhealthyPodEvictionPolicy")
            .one_of_if_set(&["AlwaysAllow", "IfHealthyBudget"], e);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, _old: &Value, errors: &mut Errors) {
        match c.subresource {
            "" => self.validate(c, root, errors),
            "status" => {
                let keys = ["disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods"];
                let status = root.at("status");
                status.not_negative_fields(&keys, errors);
                conditions::validate(&status.at("conditions"), errors);
            }
            _ => {}
        }
    }

    fn name_rule(&self) -> names::Rule {
        names::Rule::PathSegment
    }

    fn allow_unconditional_update(&self) -> bool {
        false
    }
}

pub struct RuntimeClass;

impl Strategy for RuntimeClass {
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let (handler, scheduling) = (root.at("handler"), root.at("scheduling"));
        handler.valid(names::dns_label, e);
        let overhead = root.at("overhead");
        pod::spec::overhead(&overhead.with(&overhead.value["podFixed"]), e);
        meta::labels(&scheduling.at("nodeSelector"), e);
        let tolerations = scheduling.at("tolerations");
        pod::spec::tolerations(&tolerations, e);
        let mut seen = HashSet::new();
        for t in tolerations.items() {
            if !seen.insert(["key", "operator", "value", "effect"].map(|key| t.at(key).text())) {
                t.duplicate_type("core.v1.Toleration", e);
            }
        }
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        self.validate(c, root, errors);
        root.at("handler").immutable_text(&old["handler"], errors);
    }

    fn warnings(&self, _c: &Context<'_>, object: &Value, _old: Option<&Value>) -> Vec<String> {
        let root = Field::root(object);
        let scheduling = root.at("scheduling");
        let selector = scheduling.at("nodeSelector");
        let deprecated = selector.entries().filter_map(|(key, _)| warnings::of_node_label(key));
        deprecated.map(|why| format!("{selector}: {why}")).collect()
    }

    fn allow_unconditional_update(&self) -> bool {
        false
    }
    fn allow_create_on_update(&self) -> bool {
        true
    }
}

pub struct PodTemplate;

impl Strategy for PodTemplate {
    fn returns_deleted(&self) -> bool {
        true
    }
    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        standard::prepare_for_create(c, object);
        pod::prepare::align_account_names(object, None, &["template", "spec"]);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        pod::prepare::align_account_names(object, Some(old), &["template", "spec"]);
        standard::prepare_for_update(c, object, old);
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        pod::spec::template(&root.at("template"), errors);
    }

    fn warnings(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        let mut found = Vec::new();
        if workloads::is_news(c, object, old) {
            pod::warnings::of_spec(&Field::root(object).at("template"), &mut found);
        }
        found
    }
}
