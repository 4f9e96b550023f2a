//! FlowSchemas and PriorityLevelConfigurations (upstream: pkg/apis/flowcontrol/validation).
use super::field::{Errors, Field};
use super::{Context, Strategy, names};
use crate::flow_defaults::{self, EXEMPT};
use serde_json::Value;

const PRECEDENCE_MAX: i64 = 10_000;
const QUEUES_MAX: i64 = 10_000_000;
const VERBS: [&str; 9] = [
    "create",
    "delete",
    "deletecollection",
    "get",
    "list",
    "patch",
    "proxy",
    "update",
    "watch",
];
/// Kinds of subjects, and the fields that describe them.
const SUBJECTS: [(&str, &str); 3] = [
    ("ServiceAccount", "serviceAccount"),
    ("User", "user"),
    ("Group", "group"),
];

fn status(root: &Field, errors: &mut Errors) {
    let mut seen = std::collections::HashSet::new();
    for condition in root.at("status").at("conditions").items() {
        let kind = condition.at("type");
        kind.not_empty(errors);
        if !seen.insert(kind.text()) {
            kind.with(&kind.text().into()).duplicate(errors);
        }
    }
}

/// The objects `exempt` and `catch-all` must keep their specs, so that every request has a level.
fn mandatory(root: &Field, specs: fn() -> flow_defaults::Specs, errors: &mut Errors) {
    let object = root.value;
    let name = keelson_machinery::meta::name(object);
    let fixed = flow_defaults::is_mandatory(name)
        .then(specs)
        .into_iter()
        .flatten()
        .find(|(known, _)| *known == name);
    if let Some((_, fixed)) = fixed
        && !keelson_machinery::tree::same(&flow_defaults::expected(&fixed, &object["spec"]), &object["spec"])
    {
        let except = fixed.get("exempt").map_or("", |_| " except the 'spec.exempt' field");
        let why = format!("spec of '{name}'{except} must equal the fixed value");
        root.at("spec").invalid(&why, errors);
    }
}

pub struct FlowSchema;

impl Strategy for FlowSchema {
    fn validate_update(&self, c: &Context<'_>, root: &Field, _old: &Value, errors: &mut Errors) {
        match c.subresource {
            "" => self.validate(c, root, errors),
            _ => status(root, errors),
        }
    }
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let (spec, name) = (root.at("spec"), &root.value["metadata"]["name"]);
        let precedence = spec.at("matchingPrecedence");
        match precedence.int().unwrap_or(0) {
            n if n <= 0 => precedence.invalid_as(&n.into(), "must be a positive value", e),
            n if n > PRECEDENCE_MAX => {
                precedence.invalid(&format!("must not be greater than {PRECEDENCE_MAX}"), e);
            }
            1 if name != EXEMPT => {
                let why = "only the schema named 'exempt' may have matchingPrecedence 1";
                precedence.invalid(why, e);
            }
            _ => {}
        }
        let method = spec.at("distinguisherMethod");
        let methods = ["ByNamespace", "ByUser"];
        if method.is_set() && !methods.contains(&method.at("type").text()) {
            let kind = method.at("type").with(method.value);
            kind.not_supported_type("flowcontrol.v1.FlowDistinguisherMethod", &methods, e);
        }
        let level = spec.at("priorityLevelConfiguration");
        let level = level.at("name");
        if level.text().is_empty() {
            level.required("must reference a priority level", e);
        } else {
            level.valid(names::dns_subdomain, e);
        }
        spec.at("rules").items().for_each(|r| rule(&r, e));
        mandatory(root, flow_defaults::schemas, e);
    }
}

fn rule(rule: &Field, errors: &mut Errors) {
    let (subjects, resources, others) = (
        rule.at("subjects"),
        rule.at("resourceRules"),
        rule.at("nonResourceRules"),
    );
    subjects.needs_items("subjects must contain at least one value", errors);
    subjects.items().for_each(|s| subject(&s, errors));
    if resources.len() == 0 && others.len() == 0 {
        let why = "at least one of resourceRules and nonResourceRules has to be non-empty";
        rule.required(why, errors);
    }
    for r in resources.items() {
        verbs(&r.at("verbs"), errors);
        for (key, one, all) in [
            ("apiGroups", "api group", "api groups"),
            ("resources", "resource", "resources"),
        ] {
            let why = format!("resource rules must supply at least one {one}");
            wildcard(&r.at(key), &why, all, errors);
        }
        let namespaces = r.at("namespaces");
        if namespaces.len() > 0 || !r.at("clusterScope").is_true() {
            let why = "resource rules that are not cluster scoped must supply at least one namespace";
            wildcard(&namespaces, why, "namespaces", errors);
        }
        for namespace in namespaces.items().filter(|n| n.text() != "*") {
            for why in names::dns_label(namespace.text()) {
                let why = format!("each member of this list must be '*' or a DNS-1123 label; {why}");
                namespace.invalid(&why, errors);
            }
        }
    }
    for r in others.items() {
        verbs(&r.at("verbs"), errors);
        let urls = r.at("nonResourceURLs");
        let why = "nonResourceURLs must contain at least one value";
        wildcard(&urls, why, "non-resource URLs", errors);
        for url in urls.items().filter(|u| !matches!(u.text(), "*" | "/")) {
            let wrong = match url.text() {
                "" => "must not be empty",
                text if !text.starts_with('/') => "must start with slash",
                text if text.contains(' ') => "must not contain white-space",
                text if text.contains("//") => "must not contain double slash",
                _ => continue,
            };
            url.invalid(wrong, errors);
        }
    }
}

/// `*` stands for everything, and then alone. True where it is there.
fn wildcard(list: &Field, none: &str, others: &str, errors: &mut Errors) -> bool {
    let has = list.items().any(|i| i.text() == "*");
    if list.len() == 0 {
        list.required(none, errors);
    } else if has && list.len() > 1 {
        let why = format!("if '*' is present, must not specify other {others}");
        list.invalid(&why, errors);
    }
    has
}

fn verbs(list: &Field, errors: &mut Errors) {
    let any = wildcard(list, "verbs must contain at least one value", "verbs", errors);
    if !any && !list.items().all(|v| VERBS.contains(&v.text())) {
        list.not_supported(&VERBS, errors);
    }
}

fn subject(subject: &Field, errors: &mut Errors) {
    let kind = subject.at("kind");
    let Some((_, own)) = SUBJECTS.iter().find(|(k, _)| *k == kind.text()) else {
        return kind.not_supported(&["Group", "ServiceAccount", "User"], errors);
    };
    let described = subject.at(own);
    let (name, namespace) = (described.at("name"), described.at("namespace"));
    if !described.is_set() {
        let why = format!("{own} is required when subject kind is '{}'", kind.text());
        described.required(&why, errors);
    } else if name.text().is_empty() {
        name.required("", errors);
    } else if *own == "serviceAccount" && name.text() != "*" {
        name.valid(names::dns_subdomain, errors);
    }
    if described.is_set() && *own == "serviceAccount" {
        match namespace.text() {
            "" => namespace.required("must specify namespace for service account", errors),
            text => namespace.each(names::dns_label(text), errors),
        }
    }
    for (kind, key) in SUBJECTS.iter().filter(|(_, key)| key != own) {
        if subject.at(key).is_set() {
            let why = format!("{key} is forbidden when subject kind is not '{kind}'");
            subject.at(key).forbidden(&why, errors);
        }
    }
}

pub struct PriorityLevelConfiguration;

impl Strategy for PriorityLevelConfiguration {
    fn validate_update(&self, c: &Context<'_>, root: &Field, _old: &Value, errors: &mut Errors) {
        match c.subresource {
            "" => self.validate(c, root, errors),
            _ => status(root, errors),
        }
    }
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        let (kind, limited, exempt) = (spec.at("type"), spec.at("limited"), spec.at("exempt"));
        if (root.value["metadata"]["name"] == EXEMPT) != (kind.text() == "Exempt") {
            let why = "must be 'Exempt' if and only if `name` is 'exempt'";
            kind.invalid_as(&kind.text().into(), why, e);
        }
        match kind.text() {
            "Exempt" => {
                limited.forbidden_if_set("must be nil if the type is not Limited", e);
                shares(&exempt, e);
            }
            "Limited" => {
                exempt.forbidden_if_set("must be nil if the type is Limited", e);
                if limited.is_set() {
                    self::limited(&limited, e);
                } else {
                    limited.required("must not be empty when type is Limited", e);
                }
            }
            _ => kind.not_supported(&["Exempt", "Limited"], e),
        }
        mandatory(root, flow_defaults::levels, e);
    }
}

fn shares(level: &Field, errors: &mut Errors) {
    let count = level.at("nominalConcurrencyShares");
    count.at_least(0, "must be a non-negative integer", errors);
    level.at("lendablePercent").within(0, 100, errors);
}

fn limited(level: &Field, errors: &mut Errors) {
    shares(level, errors);
    let borrowed = level.at("borrowingLimitPercent");
    borrowed.at_least(0, "if specified, must be a non-negative integer", errors);
    let response = level.at("limitResponse");
    let (kind, queuing) = (response.at("type"), response.at("queuing"));
    match (kind.text(), queuing.is_set()) {
        ("Reject", true) => {
            let why = "must be nil if limited.limitResponse.type is not Limited";
            queuing.forbidden(why, errors);
        }
        ("Queue", false) => {
            let why = "must not be empty if limited.limitResponse.type is Limited";
            queuing.required(why, errors);
        }
        ("Queue", true) => queues(&queuing, errors),
        ("Reject", false) => {}
        _ => kind.not_supported(&["Queue", "Reject"], errors),
    }
}

fn queues(queuing: &Field, errors: &mut Errors) {
    let (length, queues, hand) = (
        queuing.at("queueLengthLimit"),
        queuing.at("queues"),
        queuing.at("handSize"),
    );
    for field in [&length, &queues, &hand] {
        let n = field.int().unwrap_or(0);
        if n <= 0 {
            field.invalid_as(&n.into(), "must be positive", errors);
        }
    }
    let count = queues.int().unwrap_or(0);
    if count > QUEUES_MAX {
        queues.invalid(&format!("must not be greater than {QUEUES_MAX}"), errors);
    }
    if hand.int().is_some_and(|n| n > 0 && n > count) {
        let why = format!("should not be greater than queues ({count})");
        hand.invalid(&why, errors);
    }
}
