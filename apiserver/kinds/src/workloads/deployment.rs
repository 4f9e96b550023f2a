//! Deployments and ReplicaSets.
use super::super::field::{Errors, Field};
use super::super::{Context, Strategy, pod, standard};
use super::{always_restarts, at_most_100_percent, collisions, count_or_percent, immutable_selector, parts_of};
use keelson_machinery::tree;
use serde_json::Value;

const COUNTS: [&str; 9] = [
    "observedGeneration",
    "replicas",
    "fullyLabeledReplicas",
    "updatedReplicas",
    "readyReplicas",
    "availableReplicas",
    "unavailableReplicas",
    "terminatingReplicas",
    "collisionCount",
];

/// Counts in the status of kinds that have `replicas`.
pub(super) fn replica_counts(root: &Field, e: &mut Errors) {
    let status = root.at("status");
    status.not_negative_fields(&COUNTS, e);
    let parts = [
        "fullyLabeledReplicas",
        "updatedReplicas",
        "readyReplicas",
        "availableReplicas",
    ];
    parts_of(&status, "replicas", "status.replicas", &parts, e);
    parts_of(&status, "readyReplicas", "readyReplicas", &["availableReplicas"], e);
}

fn template(spec: &Field, errors: &mut Errors) {
    super::selector(spec, "deployment", errors);
    let template = spec.at("template");
    pod::spec::template(&template, errors);
    always_restarts(&template, "ReplicaSet", errors);
}

pub struct Deployment;

impl Strategy for Deployment {
    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        super::prepare_for_create(c, object);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        super::prepare_for_update(c, object, old);
        // Upstream: annotations count too, for they are copied to the ReplicaSets.
        let (a, b) = (&object["metadata"], &old["metadata"]);
        if c.subresource.is_empty()
            && a["generation"] == b["generation"]
            && !tree::same(&a["annotations"], &b["annotations"])
        {
            let next = b["generation"].as_i64().unwrap_or(0) + 1;
            tree::set(object, "metadata", "generation", next.into());
        }
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        spec.at("replicas").not_negative(e);
        template(&spec, e);
        strategy(&spec.at("strategy"), e);
        let keys = ["minReadySeconds", "revisionHistoryLimit", "progressDeadlineSeconds"];
        spec.not_negative_fields(&keys, e);
        let deadline = spec.at("progressDeadlineSeconds");
        let ready = spec.at("minReadySeconds").int().unwrap_or(0);
        if deadline.int().is_some_and(|n| n <= ready) {
            deadline.invalid("must be greater than minReadySeconds", e);
        }
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        match c.subresource {
            "" => {
                self.validate(c, root, errors);
                immutable_selector(&root.at("spec"), old, errors);
            }
            "status" => {
                replica_counts(root, errors);
                collisions(&root.at("status"), old, errors);
            }
            _ => {}
        }
    }

    fn warnings(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        warnings(c, object, old)
    }
}

fn warnings(c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
    let mut found = Vec::new();
    if old.is_none() {
        super::name_warning(object, &mut found);
    }
    found.extend(super::template_warnings(c, object, old));
    found
}

fn strategy(s: &Field, errors: &mut Errors) {
    let rolling = s.at("rollingUpdate");
    match s.at("type").text() {
        "Recreate" if rolling.is_set() => {
            rolling.forbidden("may not be specified when strategy `type` is 'Recreate'", errors);
        }
        "Recreate" => {}
        "RollingUpdate" if !rolling.is_set() => {
            rolling.required("this should be defaulted and never be nil", errors);
        }
        "RollingUpdate" => {
            let (unavailable, surge) = (rolling.at("maxUnavailable"), rolling.at("maxSurge"));
            let counts = (count_or_percent(&unavailable, errors), count_or_percent(&surge, errors));
            if counts == (0, 0) {
                unavailable.invalid("may not be 0 when `maxSurge` is 0", errors);
            }
            at_most_100_percent(&unavailable, errors);
        }
        _ => s.not_supported_type("apps.v1.DeploymentStrategy", &["Recreate", "RollingUpdate"], errors),
    }
}

pub struct ReplicaSet;

impl Strategy for ReplicaSet {
    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        super::prepare_for_create(c, object);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        super::prepare_for_update(c, object, old);
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        let spec = root.at("spec");
        spec.not_negative_fields(&["replicas", "minReadySeconds"], errors);
        template(&spec, errors);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        match c.subresource {
            "" => {
                self.validate(c, root, errors);
                immutable_selector(&root.at("spec"), old, errors);
            }
            "status" => replica_counts(root, errors),
            _ => {}
        }
    }

    fn warnings(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        warnings(c, object, old)
    }

    fn selectable_fields(&self) -> &'static [&'static str] {
        &["status.replicas"]
    }

    fn selectable_field(&self, object: &Value, path: &str) -> String {
        match path {
            "status.replicas" => object["status"]["replicas"].as_i64().unwrap_or(0).to_string(),
            _ => standard::scalar_at(object, path),
        }
    }
}
