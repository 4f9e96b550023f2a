//! ReplicationControllers (upstream: ValidateReplicationControllerSpec).
use super::super::field::{Errors, Field};
use super::super::{Context, Strategy, pod, standard};
use super::always_restarts;
use super::deployment::replica_counts;
use keelson_machinery::tree;
use serde_json::Value;

pub struct ReplicationController;

impl Strategy for ReplicationController {
    fn default_orphan(&self) -> bool {
        true
    }

    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        super::prepare_for_create(c, object);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        super::prepare_for_update(c, object, old);
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        spec.at("minReadySeconds").not_negative(e);
        let selector = spec.at("selector");
        selector.needs_items("", e);
        spec.at("replicas").not_negative(e);
        let template = spec.at("template");
        if !template.is_set() {
            template.required("", e);
            return;
        }
        let labels = &template.value["metadata"]["labels"];
        if tree::entries(selector.value).any(|(k, v)| labels[k] != *v) {
            super::selects_others(&template, e);
        }
        pod::spec::template(&template, e);
        always_restarts(&template, "ReplicationController", e);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, _old: &Value, errors: &mut Errors) {
        match c.subresource {
            "" => self.validate(c, root, errors),
            "status" => replica_counts(root, errors),
            _ => {}
        }
    }

    fn warnings(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        let mut found = Vec::new();
        if old.is_none() {
            super::name_warning(object, &mut found);
        }
        found.extend(super::template_warnings(c, object, old));
        found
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
