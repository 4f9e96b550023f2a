//! Webhook configurations, and how other objects say where a webhook is
//! (upstream: pkg/apis/admissionregistration/validation, apiserver/pkg/util/webhook).
use super::field::{Errors, Field};
use super::policy_expressions::compile;
use super::{Context, Strategy, meta, names};
use keelson_cel::admission::{Compiler, Purpose};
use keelson_upstream::Gate;
use std::collections::HashSet;

/// Versions of the reviews that this server can send.
const REVIEWS: [&str; 2] = ["v1", "v1beta1"];
const OPERATIONS: [&str; 5] = ["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];
const CONDITIONS_MAX: usize = 64;
const URL_FORM: &str = "; desired format: https://host[/path]";

pub struct WebhookConfiguration;

impl Strategy for WebhookConfiguration {
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let (webhooks, mut seen) = (root.at("webhooks"), HashSet::new());
        for hook in webhooks.items() {
            webhook(&hook, e);
            let versions = hook.at("admissionReviewVersions");
            if versions.len() == 0 {
                versions.required(&format!("must specify one of {}", REVIEWS.join(", ")), e);
            } else {
                review_versions(&versions, true, e);
            }
            let name = hook.at("name");
            if !name.text().is_empty() && !seen.insert(name.text()) {
                name.duplicate(e);
            }
        }
    }
    fn warnings(
        &self,
        context: &Context<'_>,
        object: &serde_json::Value,
        _old: Option<&serde_json::Value>,
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        if !context.features.has(Gate::ExcludeAdmissionWebhookVirtualResources) {
            return warnings;
        }
        let is_review = |group: &str| matches!(group, "authentication.k8s.io" | "authorization.k8s.io");
        let reviews: Vec<_> = crate::served(&context.features)
            .filter(|kind| is_review(&kind.group))
            .collect();
        for (webhook_index, webhook) in Field::root(object).at("webhooks").items().enumerate() {
            for (rule_index, rule) in webhook.at("rules").items().enumerate() {
                let lists = |list: &str, name: &str| rule.at(list).items().any(|item| item.text() == name);
                for kind in reviews
                    .iter()
                    .filter(|kind| lists("apiGroups", &kind.group) && lists("resources", &kind.plural))
                {
                    warnings.push(format!(
                        "webhooks[{webhook_index}].rules[{rule_index}]: {}.{} is excluded from admission webhooks; \
                         this rule will have no effect",
                        kind.plural, kind.group
                    ));
                }
            }
        }
        warnings
    }
    fn allow_unconditional_update(&self) -> bool {
        false
    }
}

/// The end of the names of webhook configurations, policies and bindings that come from files.
pub const STATIC_SUFFIX: &str = ".static.k8s.io";

/// Refuses a name that only a file may give.
pub fn unreserved_name(name: &Field, errors: &mut Errors) {
    if name.text().ends_with(STATIC_SUFFIX) {
        let why = format!(
            "names ending with {STATIC_SUFFIX:?} are reserved for static manifest-based configurations and cannot be \
             managed via the API"
        );
        name.invalid(&why, errors);
    }
}

/// None twice, and, where that is asked, one that is known.
pub fn review_versions(versions: &Field, is_known: bool, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for version in versions.items() {
        if seen.insert(version.text()) {
            version.valid(names::dns_1035_label, errors);
        } else {
            version.invalid("duplicate version", errors);
        }
    }
    if is_known && !seen.iter().any(|v| REVIEWS.contains(v)) {
        let why = format!("must include at least one of {}", REVIEWS.join(", "));
        versions.invalid(&why, errors);
    }
}

fn webhook(hook: &Field, errors: &mut Errors) {
    qualified_name(&hook.at("name"), errors);
    for rule in hook.at("rules").items() {
        rule_with_operations(&rule, errors);
    }
    hook.at("failurePolicy").one_of_if_set(&["Fail", "Ignore"], errors);
    hook.at("matchPolicy").one_of_if_set(&["Equivalent", "Exact"], errors);
    hook.at("reinvocationPolicy")
        .one_of_if_set(&["IfNeeded", "Never"], errors);
    let effects = hook.at("sideEffects");
    if effects.is_set() {
        effects.one_of_if_set(&["None", "NoneOnDryRun"], errors);
    } else {
        effects.required("must specify one of None, NoneOnDryRun", errors);
    }
    let timeout = hook.at("timeoutSeconds");
    if timeout.int().is_some_and(|n| !(1..=30).contains(&n)) {
        timeout.invalid("the timeout value must be between 1 and 30 seconds", errors);
    }
    meta::label_selector(&hook.at("namespaceSelector"), errors);
    meta::label_selector(&hook.at("objectSelector"), errors);
    client(&hook.at("clientConfig"), errors);
    conditions(&hook.at("matchConditions"), &Compiler::new(false), errors);
}

/// A domain of three labels or more.
fn qualified_name(name: &Field, errors: &mut Errors) {
    let wrong = names::dns_subdomain(name.text());
    if name.text().is_empty() {
        name.required("", errors);
    } else if !wrong.is_empty() {
        name.invalid(&wrong.join(","), errors);
    } else if name.text().split('.').count() < 3 {
        let why = "should be a domain with at least three segments separated by dots";
        name.invalid(why, errors);
    }
}

/// A list where `*` stands for everything, and then stands alone.
fn wildcard(list: &Field, others: &str, errors: &mut Errors) {
    list.needs_items("", errors);
    if list.len() > 1 && list.items().any(|i| i.text() == "*") {
        let why = format!("if '*' is present, must not specify other {others}");
        list.invalid(&why, errors);
    }
}

fn operations(list: &Field, errors: &mut Errors) {
    wildcard(list, "operations", errors);
    for operation in list.items() {
        operation.one_of_if_set(&OPERATIONS, errors);
    }
}

/// Which requests are meant.
pub fn rule_with_operations(rule: &Field, errors: &mut Errors) {
    operations(&rule.at("operations"), errors);
    wildcard(&rule.at("apiGroups"), "API groups", errors);
    let versions = rule.at("apiVersions");
    wildcard(&versions, "API versions", errors);
    for version in versions.items().filter(|v| v.text().is_empty()) {
        version.required("", errors);
    }
    resources(&rule.at("resources"), errors);
    rule.at("scope").one_of_if_set(&["*", "Cluster", "Namespaced"], errors);
}

fn resources(list: &Field, errors: &mut Errors) {
    list.needs_items("", errors);
    let (mut all_below, mut all_above) = (HashSet::new(), HashSet::new());
    let mut has_plain = false;
    for item in list.items() {
        let text = item.text();
        if text.is_empty() {
            item.required("", errors);
            continue;
        }
        let Some((resource, sub)) = text.split_once('/') else {
            has_plain = text != "*";
            continue;
        };
        for (covered, by) in [
            (all_below.contains(resource), format!("{resource}/*")),
            (all_above.contains(sub), format!("*/{sub}")),
        ] {
            if covered {
                let why = format!("if '{by}' is present, must not specify {text}");
                item.invalid(&why, errors);
            }
        }
        if sub == "*" {
            all_below.insert(resource);
        }
        if resource == "*" {
            all_above.insert(sub);
        }
    }
    let has = |text: &str| list.items().any(|i| i.text() == text);
    if list.len() > 1 && has("*/*") {
        let why = "if '*/*' is present, must not specify other resources";
        list.invalid(why, errors);
    }
    if has("*") && has_plain {
        let why = "if '*' is present, must not specify other resources without subresources";
        list.invalid(why, errors);
    }
}

/// The `matchConditions` of a webhook or a policy.
pub fn conditions(list: &Field, compiler: &Compiler, errors: &mut Errors) {
    list.at_most_items(CONDITIONS_MAX, errors);
    let mut seen = HashSet::new();
    for condition in list.items() {
        let (name, expression) = (condition.at("name"), condition.at("expression"));
        if expression.text().trim().is_empty() {
            expression.required("", errors);
        }
        compile(&expression, compiler, Purpose::MatchCondition, errors);
        if name.text().is_empty() {
            name.required("", errors);
            continue;
        }
        name.valid(names::qualified_name, errors);
        name.unique(&mut seen, errors);
    }
}

/// Where a webhook is: a URL, or a Service.
pub fn client(config: &Field, errors: &mut Errors) {
    let (url, service) = (config.at("url"), config.at("service"));
    if url.is_set() == service.is_set() {
        config.required("exactly one of url or service is required", errors);
    } else if url.is_set() {
        self::url(&url, errors);
    } else {
        self::service(&service, errors);
    }
}

fn url(url: &Field, errors: &mut Errors) {
    let (rest, fragment) = url.text().split_once('#').unwrap_or((url.text(), ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (scheme, rest) = rest.split_once(':').unwrap_or(("", rest));
    let authority = rest.strip_prefix("//").map_or("", |r| r.split('/').next().unwrap_or(r));
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let mut wrong = |shown: &str, why: &str| url.invalid_as(&shown.into(), why, errors);
    if !scheme.eq_ignore_ascii_case("https") {
        let why = format!("'https' is the only allowed URL scheme{URL_FORM}");
        wrong(&scheme.to_ascii_lowercase(), &why);
    }
    if host.is_empty() {
        wrong("", &format!("host must be specified{URL_FORM}"));
    }
    if authority.contains('@') {
        wrong(user, "user information is not permitted in the URL");
    }
    if !fragment.is_empty() {
        wrong(fragment, "fragments are not permitted in the URL");
    }
    if !query.is_empty() {
        wrong(query, "query parameters are not permitted in the URL");
    }
}

fn service(service: &Field, errors: &mut Errors) {
    for key in ["name", "namespace"] {
        service.at(key).not_empty(errors);
    }
    let port = service.at("port");
    for why in names::port_number(port.int().unwrap_or(0)) {
        port.invalid(&format!("port is not valid: {why}"), errors);
    }
    let path = service.at("path");
    if matches!(path.text(), "" | "/") {
        return;
    }
    if path.text() == "//" {
        return path.invalid("segment[0] may not be empty", errors);
    }
    if !path.text().starts_with('/') {
        path.invalid("must start with a '/'", errors);
    }
    // Upstream leaves the first character out, whatever it is.
    let mut characters = path.text().chars();
    characters.next();
    let steps = characters.as_str();
    for (i, step) in steps.strip_suffix('/').unwrap_or(steps).split('/').enumerate() {
        if step.is_empty() {
            path.invalid(&format!("segment[{i}] may not be empty"), errors);
            continue;
        }
        for why in names::dns_subdomain(step) {
            path.invalid(&format!("segment[{i}]: {why}"), errors);
        }
    }
}
