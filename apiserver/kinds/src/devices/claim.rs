//! ResourceClaims and their templates: which devices are asked for.
use super::{ITEMS_MAX, allocation, configuration, label, list, qualified_name, selectors, set};
use crate::field::{Errors, Field};
use crate::{Context, Strategy, claims, names, standard};
use keelson_machinery::tree::items;
use keelson_upstream::Gate;
use serde_json::Value;

const ALTERNATIVES_MAX: usize = 8;

pub struct ResourceClaim;

impl Strategy for ResourceClaim {
    fn returns_deleted(&self) -> bool {
        true
    }
    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        standard::prepare_for_update(c, object, old);
        allocation::drop_deallocated(object, old);
    }
    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        claim(&root.at("spec"), errors);
    }
    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        if c.subresource.is_empty() {
            root.at("spec")
                .immutable_type("resource.v1.ResourceClaimSpec", &old["spec"], errors);
        } else {
            allocation::validate(root, old, errors);
        }
    }
}

pub struct ResourceClaimTemplate;

impl Strategy for ResourceClaimTemplate {
    fn returns_deleted(&self) -> bool {
        true
    }
    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        claims::template_metadata(&root.at("spec").at("metadata"), errors);
        claim(&root.at("spec").at("spec"), errors);
    }
    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        self.validate(c, root, errors);
        root.at("spec")
            .immutable_type("resource.v1.ResourceClaimTemplateSpec", &old["spec"], errors);
    }
}

fn claim(spec: &Field, errors: &mut Errors) {
    let devices = spec.at("devices");
    let requests = devices.at("requests");
    set(&requests, "name", ITEMS_MAX, errors, &request);
    list(&devices.at("constraints"), ITEMS_MAX, errors, &|constraint, errors| {
        request_names(constraint, requests.value, errors);
        let attributes = ["matchAttribute", "distinctAttribute"].map(|name| constraint.at(name));
        let Some(attribute) = attributes.into_iter().find(Field::is_set) else {
            if constraint.has_gate(Gate::DRAConsumableCapacity) {
                let why = r#"exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set"#;
                return constraint.required(why, errors);
            }
            return constraint.at("matchAttribute").required("", errors);
        };
        qualified_name(attribute.text(), &attribute, errors);
        if !attribute.text().contains('/') {
            let why = "a fully qualified name must be a domain and a name separated by a slash";
            attribute.invalid(why, errors);
        }
    });
    list(&devices.at("config"), ITEMS_MAX, errors, &|config, errors| {
        request_names(config, requests.value, errors);
        configuration(config, errors);
    });
}

/// The requests that a constraint or a configuration applies to.
pub fn request_names(owner: &Field, requests: &Value, errors: &mut Errors) {
    set(&owner.at("requests"), "", ITEMS_MAX, errors, &|name, errors| {
        request_name(name, requests, errors)
    });
}

/// Names one of `requests`, as `request` or `request/alternative`.
pub fn request_name(name: &Field, requests: &Value, errors: &mut Errors) {
    let parts = name.text().split('/');
    if parts.clone().count() <= 2 {
        parts.clone().for_each(|part| label(&name.with(&part.into()), errors));
    }
    let found = parts.into_iter().try_fold(requests, |list, part| {
        let request = items(list)
            .iter()
            .take(ITEMS_MAX)
            .find(|request| request["name"] == part)?;
        Some(&request["firstAvailable"])
    });
    if found.is_none() {
        let why =
            "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'";
        name.invalid_as(&name.text().into(), why, errors);
    }
}

fn request(request: &Field, errors: &mut Errors) {
    label(&request.at("name"), errors);
    let (exactly, first) = (request.at("exactly"), request.at("firstAvailable"));
    match (exactly.is_set(), first.len() > 0) {
        (false, false) => {
            let why = "exactly one of `exactly` or `firstAvailable` is required";
            request.required(why, errors);
        }
        (true, true) => {
            let why = "exactly one of `exactly` or `firstAvailable` is required, but multiple fields are set";
            request.invalid_as(&Value::Null, why, errors);
        }
        (true, false) => device(&exactly, errors),
        (false, true) => set(&first, "name", ALTERNATIVES_MAX, errors, &|alternative, errors| {
            label(&alternative.at("name"), errors);
            device(alternative, errors);
        }),
    }
}

fn device(asked: &Field, errors: &mut Errors) {
    let (class, mode, count) = (
        asked.at("deviceClassName"),
        asked.at("allocationMode"),
        asked.at("count"),
    );
    class.required_and_valid(names::dns_subdomain, errors);
    selectors(&asked.at("selectors"), errors);
    let n = count.int().unwrap_or(0);
    match mode.text() {
        "All" if n != 0 => count.invalid("must not be specified when allocationMode is 'All'", errors),
        "All" => {}
        "ExactCount" if n <= 0 => count.invalid_as(&n.into(), "must be greater than zero", errors),
        "ExactCount" => {}
        _ => mode.not_supported(&["All", "ExactCount"], errors),
    }
    super::taints::tolerations(&asked.at("tolerations"), errors);
}
