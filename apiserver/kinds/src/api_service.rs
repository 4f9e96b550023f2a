//! APIServices (upstream: kube-aggregator, pkg/apis/apiregistration/validation).
use super::field::{Errors, Field};
use super::{Context, Strategy, names, standard};
use crate::crd::{self, Condition};
use serde_json::Value;

pub struct ApiService;

/// Of an APIService without a Service.
pub fn local_condition() -> Condition {
    Condition {
        kind: "Available",
        is_true: true,
        reason: "Local",
        message: "Local APIServices are always available".into(),
    }
}

impl Strategy for ApiService {
    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        standard::prepare_for_create(c, object);
        if !object["spec"]["service"].is_object() {
            let now = keelson_machinery::time::format(jiff::Timestamp::now());
            crd::set_condition(object, &local_condition(), &now);
        }
    }
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let (metadata, spec) = (root.at("metadata"), root.at("spec"));
        let (group, version) = (spec.at("group"), spec.at("version"));
        let (name, expected) = (metadata.at("name"), format!("{}.{}", version.text(), group.text()));
        if names::path_segment(name.text(), false).is_empty() && name.text() != expected {
            name.invalid(&format!("must be `spec.version+\".\"+spec.group`: {expected:?}"), e);
        }
        if !group.text().is_empty() {
            group.valid(names::dns_subdomain, e);
        } else if version.text() != "v1" {
            let why = "only v1 may have an empty group and it better be legacy kube";
            group.required(why, e);
        }
        version.valid(names::dns_1035_label, e);
        for (key, max) in [("groupPriorityMinimum", 20_000), ("versionPriority", 1_000)] {
            let n = spec.at(key).int().unwrap_or(0);
            if !(1..=max).contains(&n) {
                let why = format!("must be positive and less than {max}");
                spec.at(key).invalid_as(&n.into(), &why, e);
            }
        }
        service(&spec, e);
    }
    fn validate_update(&self, c: &Context<'_>, root: &Field, _old: &Value, errors: &mut Errors) {
        if c.subresource.is_empty() {
            return self.validate(c, root, errors);
        }
        for condition in root.at("status").at("conditions").items() {
            condition.at("status").supported(&["True", "False", "Unknown"], errors);
        }
    }
    fn name_rule(&self) -> names::Rule {
        names::Rule::PathSegment
    }
    fn allow_unconditional_update(&self) -> bool {
        false
    }
}

fn service(spec: &Field, errors: &mut Errors) {
    let (service, ca, insecure) = (
        spec.at("service"),
        spec.at("caBundle"),
        spec.at("insecureSkipTLSVerify"),
    );
    let has_ca = !ca.text().is_empty();
    if !service.is_set() {
        if has_ca {
            let bytes = ca.text().trim_end_matches('=').len() * 3 / 4;
            let shown = format!("{bytes} bytes").into();
            ca.invalid_as(&shown, "local APIServices may not have a caBundle", errors);
        }
        if insecure.is_true() {
            insecure.invalid("local APIServices may not have insecureSkipTLSVerify", errors);
        }
        return;
    }
    for key in ["namespace", "name"] {
        service.at(key).not_empty(errors);
    }
    let port = service.at("port");
    for why in names::port_number(port.int().unwrap_or(0)) {
        port.invalid(&format!("port is not valid: {why}"), errors);
    }
    if insecure.is_true() && has_ca {
        insecure.invalid("may not be true if caBundle is present", errors);
    }
}
