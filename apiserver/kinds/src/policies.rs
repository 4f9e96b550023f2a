//! Validating and mutating admission policies and their bindings (upstream: pkg/apis/admissionregistration/validation).
use super::field::{Errors, Field};
use super::{Context, Strategy, conditions, meta, names, policy_expressions, webhooks};
use keelson_cel::admission::Compiler;
use serde_json::Value;
use std::collections::HashSet;

fn is_mutating(c: &Context<'_>) -> bool {
    c.resource.plural.starts_with("mutating")
}

pub struct Policy;

impl Strategy for Policy {
    fn validate(&self, c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        spec.at("failurePolicy").supported(&["Fail", "Ignore"], e);
        param_kind(&spec.at("paramKind"), e);
        let constraints = spec.at("matchConstraints");
        if constraints.is_set() {
            matched(&constraints, e);
            constraints.at("resourceRules").needs_items("", e);
        } else {
            constraints.required("", e);
        }
        let mut compiler = Compiler::new(spec.at("paramKind").is_set());
        webhooks::conditions(&spec.at("matchConditions"), &compiler, e);
        policy_expressions::variables(&spec.at("variables"), &mut compiler, e);
        if is_mutating(c) {
            no_deletions(&constraints, e);
            policy_expressions::mutations(&spec.at("mutations"), &compiler, e);
            spec.at("reinvocationPolicy").one_of(&["IfNeeded", "Never"], e);
        } else {
            policy_expressions::validations(&spec, root.at("metadata").at("name").text(), &compiler, e);
        }
    }
    fn validate_update(&self, c: &Context<'_>, root: &Field, _old: &Value, errors: &mut Errors) {
        if c.subresource.is_empty() {
            return self.validate(c, root, errors);
        }
        let status = root.at("status");
        for entry in status.at("typeChecking").at("expressionWarnings").items() {
            entry.at("warning").not_empty(errors);
            let reference = entry.at("fieldRef");
            let path = reference.text().trim();
            if path.is_empty() {
                reference.required("", errors);
            } else if let Err(why) = crate::json_path::JsonPath::parse(path) {
                reference.invalid_as(&path.into(), &format!("invalid JSONPath: {why}"), errors);
            }
        }
        conditions::validate(&status.at("conditions"), errors);
    }
    fn allow_unconditional_update(&self) -> bool {
        false
    }
}

/// A deletion has no object to mutate.
fn no_deletions(resources: &Field, errors: &mut Errors) {
    let rules = resources.at("resourceRules");
    for rule in rules.items() {
        for operation in rule.at("operations").items().filter(|o| o.text() == "DELETE") {
            rules
                .at("operations")
                .with(&operation.text().into())
                .not_supported(&["*", "CONNECT", "CREATE", "UPDATE"], errors);
        }
    }
}

fn param_kind(param: &Field, errors: &mut Errors) {
    if !param.is_set() {
        return;
    }
    let (version, kind) = (param.at("apiVersion"), param.at("kind"));
    let (group, number) = version.text().split_once('/').unwrap_or(("", version.text()));
    let mut wrong = |shown: &str, why: Vec<String>| {
        if !why.is_empty() {
            version.invalid_as(&shown.into(), &why.join(","), errors);
        }
    };
    if !group.is_empty() {
        wrong(group, names::dns_subdomain(group));
    }
    if !number.is_empty() {
        wrong(number, names::dns_1035_label(number));
    }
    if version.text().is_empty() {
        version.required("", errors);
    } else if number.is_empty() {
        version.invalid("version must be specified", errors);
    }
    let wrong = names::dns_1035_label(&kind.text().to_lowercase());
    if kind.text().is_empty() {
        kind.required("", errors);
    } else if !wrong.is_empty() {
        let why = format!("may have mixed case, but should otherwise match: {}", wrong.join(","));
        kind.invalid(&why, errors);
    }
}

/// What a policy or a binding is for.
fn matched(resources: &Field, errors: &mut Errors) {
    resources.at("matchPolicy").supported(&["Equivalent", "Exact"], errors);
    for key in ["namespaceSelector", "objectSelector"] {
        meta::label_selector(&resources.at(key), errors);
    }
    for list in ["resourceRules", "excludeResourceRules"] {
        for rule in resources.at(list).items() {
            let mut seen = HashSet::new();
            for name in rule.at("resourceNames").items() {
                name.each(names::path_segment(name.text(), false), errors);
                name.unique(&mut seen, errors);
            }
            webhooks::rule_with_operations(&rule, errors);
        }
    }
}

pub struct Binding;

impl Strategy for Binding {
    fn validate(&self, c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        spec.at("policyName").required_and_valid(names::dns_subdomain, e);
        if spec.at("paramRef").is_set() {
            parameters(&spec.at("paramRef"), e);
        }
        if spec.at("matchResources").is_set() {
            matched(&spec.at("matchResources"), e);
        }
        match is_mutating(c) {
            true => no_deletions(&spec.at("matchResources"), e),
            false => actions(&spec.at("validationActions"), e),
        }
    }
    fn allow_unconditional_update(&self) -> bool {
        false
    }
}

fn parameters(reference: &Field, errors: &mut Errors) {
    let (name, selector) = (reference.at("name"), reference.at("selector"));
    name.each(names::path_segment(name.text(), false), errors);
    meta::label_selector(&selector, errors);
    match (name.text().is_empty(), selector.is_set()) {
        (false, true) => {
            for field in [&name, &selector] {
                field.forbidden("name and selector are mutually exclusive", errors);
            }
        }
        (true, false) => reference.required("one of name or selector must be specified", errors),
        _ => {}
    }
    reference
        .at("parameterNotFoundAction")
        .one_of(&["Deny", "Allow"], errors);
}

fn actions(list: &Field, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for action in list.items() {
        action.one_of_if_set(&["Audit", "Deny", "Warn"], errors);
        action.unique(&mut seen, errors);
    }
    if seen.contains("Deny") && seen.contains("Warn") {
        let why = "must not contain both Deny and Warn (repeating the same validation failure information in the API response and headers serves no purpose)";
        list.invalid(why, errors);
    }
    if seen.is_empty() {
        list.required("at least one validation action is required", errors);
    }
}
