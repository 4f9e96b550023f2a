//! DaemonSets.
use super::super::field::{Errors, Field};
use super::super::{Context, Strategy, meta, pod};
use super::{always_restarts, at_most_100_percent, collisions, count_or_percent, immutable_selector};
use keelson_machinery::tree;
use serde_json::Value;

/// Counts changes of the template; the controller labels pods by it.
const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";
const COUNTS: [&str; 9] = [
    "currentNumberScheduled",
    "numberMisscheduled",
    "desiredNumberScheduled",
    "numberReady",
    "observedGeneration",
    "updatedNumberScheduled",
    "numberAvailable",
    "numberUnavailable",
    "collisionCount",
];

pub struct DaemonSet;

fn template_generation(object: &Value) -> i64 {
    let text = object["metadata"]["annotations"][TEMPLATE_GENERATION].as_str();
    text.and_then(|t| t.parse().ok()).unwrap_or(0)
}

fn set_template_generation(object: &mut Value, generation: i64) {
    if let Some(metadata) = tree::child(object, "metadata") {
        let annotations = metadata.entry("annotations").or_insert(Value::Null);
        if annotations.is_null() {
            *annotations = Value::Object(Default::default());
        }
        if let Some(annotations) = annotations.as_object_mut() {
            annotations.insert(TEMPLATE_GENERATION.into(), generation.to_string().into());
        }
    }
}

impl Strategy for DaemonSet {
    fn complete(&self, object: &mut Value) {
        set_template_generation(object, template_generation(object));
    }

    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        super::prepare_for_create(c, object);
        set_template_generation(object, template_generation(object).max(1));
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        super::prepare_for_update(c, object, old);
        if c.subresource.is_empty() {
            let id = crate::internal::type_id("core.v1.PodTemplateSpec");
            let changed = !tree::same_typed(id, &object["spec"]["template"], &old["spec"]["template"]);
            let generation = template_generation(old) + i64::from(changed);
            if generation > 0 {
                set_template_generation(object, generation);
            }
        }
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        let (selector, template) = (spec.at("selector"), spec.at("template"));
        meta::label_selector(&selector, e);
        if super::selects(selector.value, &template.value["metadata"]["labels"]) == Some(false) {
            super::selects_others(&template, e);
        }
        if selector.is_set() && tree::is_empty(selector.value) {
            selector.invalid("empty selector is invalid for daemonset", e);
        }
        pod::spec::template(&template, e);
        always_restarts(&template, "DaemonSet", e);
        spec.at("minReadySeconds").not_negative(e);
        update_strategy(&spec.at("updateStrategy"), e);
        spec.at("revisionHistoryLimit").not_negative(e);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        match c.subresource {
            "" => {
                immutable_selector(&root.at("spec"), old, errors);
                self.validate(c, root, errors);
            }
            "status" => {
                let status = root.at("status");
                status.not_negative_fields(&COUNTS, errors);
                collisions(&status, old, errors);
            }
            _ => {}
        }
    }

    fn warnings(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        if old.is_some_and(|old| template_generation(old) == template_generation(object)) {
            return Vec::new();
        }
        super::template_warnings(c, object, old)
    }
}

fn update_strategy(s: &Field, errors: &mut Errors) {
    let rolling = s.at("rollingUpdate");
    match s.at("type").text() {
        "OnDelete" => {}
        "RollingUpdate" if !rolling.is_set() => rolling.required("", errors),
        "RollingUpdate" => {
            let (unavailable, surge) = (rolling.at("maxUnavailable"), rolling.at("maxSurge"));
            let counts = (count_or_percent(&unavailable, errors), count_or_percent(&surge, errors));
            at_most_100_percent(&unavailable, errors);
            at_most_100_percent(&surge, errors);
            match counts {
                (0, 0) => unavailable.required("cannot be 0 when maxSurge is 0", errors),
                (0, _) | (_, 0) => {}
                _ => surge.invalid("may not be set when maxUnavailable is non-zero", errors),
            }
        }
        _ => {
            let supported = ["RollingUpdate", "OnDelete"];
            s.not_supported_type("apps.v1.DaemonSetUpdateStrategy", &supported, errors);
        }
    }
}
