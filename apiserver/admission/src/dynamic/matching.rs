//! Which requests a webhook, a policy or a binding applies to.
use crate::Request;
use keelson_cel::admission::{Compiled, Compiler, Purpose, Scope};
use keelson_kinds::Kind;
use keelson_machinery::labels::Selector;
use keelson_machinery::status::aggregate;
use keelson_machinery::tree::{items, strings, text};
use keelson_stdx::Interner;
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::{Arc, LazyLock};

/// The cost budget of all match conditions of one webhook or binding.
pub const CONDITIONS_BUDGET: u64 = 2_500_000;

/// Reads a LabelSelector. An absent one selects everything.
pub fn selector(value: &Value) -> Result<Selector, String> {
    if value.is_null() {
        return Ok(Selector::default());
    }
    Selector::from_structured(&serde_json::from_value(value.clone()).map_err(|e| e.to_string())?)
}

fn fits(pattern: &str, value: &str) -> bool {
    pattern == "*" || pattern == value
}

#[derive(PartialEq, Eq, Hash)]
struct Rule {
    operations: Vec<String>,
    groups: Vec<String>,
    versions: Vec<String>,
    /// Resource and subresource.
    resources: Vec<(String, String)>,
    names: Vec<String>,
    /// `None` for both scopes.
    namespaced: Option<bool>,
}

impl Rule {
    fn new(rule: &Value) -> Self {
        let split = |item: &Value| {
            let (resource, subresource) = text(item).split_once('/').unwrap_or((text(item), ""));
            (resource.to_owned(), subresource.to_owned())
        };
        Rule {
            operations: strings(&rule["operations"]),
            groups: strings(&rule["apiGroups"]),
            versions: strings(&rule["apiVersions"]),
            resources: items(&rule["resources"]).iter().map(split).collect(),
            names: strings(&rule["resourceNames"]),
            namespaced: rule["scope"]
                .as_str()
                .filter(|scope| *scope != "*")
                .map(|scope| scope == "Namespaced"),
        }
    }

    /// Whether it matches the request, had that been sent to `kind`.
    fn matches(&self, r: &Request<'_>, kind: &Kind) -> bool {
        let any = |patterns: &[String], value: &str| patterns.iter().any(|pattern| fits(pattern, value));
        self.resources
            .iter()
            .any(|(resource, sub)| fits(resource, &kind.plural) && fits(sub, r.subresource))
            && any(&self.operations, r.operation.name())
            && any(&self.groups, &kind.group)
            && any(&self.versions, &kind.version)
            && self.namespaced.is_none_or(|namespaced| namespaced == kind.namespaced)
            && (self.names.is_empty() || self.names.iter().any(|name| name == r.name))
    }
}

/// Rules and label selectors.
#[derive(PartialEq, Eq, Hash)]
pub struct Matcher {
    /// `None` matches every resource.
    rules: Option<Vec<Rule>>,
    excluded: Vec<Rule>,
    is_exact: bool,
    pub namespaces: Result<Selector, String>,
    pub objects: Result<Selector, String>,
}

fn rules(list: &Value) -> Vec<Rule> {
    items(list).iter().map(Rule::new).collect()
}

impl Matcher {
    /// Reads `matchConstraints` or `matchResources`. Most policies have the same ones, and share them: a copy for each
    /// would have left the processor's cache by the next request.
    pub fn of_policy(spec: &Value) -> Arc<Self> {
        static RECENT: LazyLock<Mutex<Interner<Matcher>>> = LazyLock::new(Mutex::default);
        let matcher = Self::new(spec);
        RECENT.lock().intern(matcher)
    }

    fn new(spec: &Value) -> Self {
        Matcher {
            rules: Some(rules(&spec["resourceRules"])).filter(|rules| !rules.is_empty()),
            excluded: rules(&spec["excludeResourceRules"]),
            is_exact: spec["matchPolicy"] == "Exact",
            namespaces: selector(&spec["namespaceSelector"]),
            objects: selector(&spec["objectSelector"]),
        }
    }

    /// A webhook without rules matches nothing.
    pub fn of_webhook(spec: &Value) -> Self {
        Matcher {
            rules: Some(rules(&spec["rules"])),
            ..Self::new(spec)
        }
    }

    /// The version of the resource that the rules ask for: the request's own, or else one of `equivalents`.
    pub fn version<'a>(&self, r: &Request<'a>, equivalents: &[&'a Kind]) -> Option<&'a Kind> {
        let equivalents = if self.is_exact { &[] } else { equivalents };
        let find = |rules: &[Rule]| match rules.iter().any(|rule| rule.matches(r, r.resource)) {
            true => Some(r.resource),
            false => rules
                .iter()
                .find_map(|rule| equivalents.iter().copied().find(|kind| rule.matches(r, kind))),
        };
        self.rules
            .as_deref()
            .map_or(Some(r.resource), find)
            .filter(|_| find(&self.excluded).is_none())
    }
}

/// Compiles the `matchConditions` of a webhook or a policy.
pub fn conditions(spec: &Value, compiler: &Compiler) -> Vec<Compiled> {
    let compile = |condition: &Value| compiler.compile(text(&condition["expression"]), Purpose::MatchCondition);
    items(&spec["matchConditions"]).iter().map(compile).collect()
}

/// Whether all conditions hold. One that is false outweighs the errors of others.
pub fn all_hold<'a>(conditions: &'a [Compiled], scope: &Scope<'a>) -> Result<bool, String> {
    let mut errors = Vec::new();
    for condition in conditions {
        match scope.evaluate(condition) {
            Ok(keelson_cel::Value::Bool(false)) => return Ok(false),
            Ok(_) => {}
            Err(e) if scope.is_spent() => return Err(e),
            Err(e) => errors.push(e),
        }
    }
    aggregate(&errors).map_or(Ok(true), Err)
}
