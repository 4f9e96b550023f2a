//! ResourceQuotas and LimitRanges (upstream: ValidateResourceQuotaSpec, ValidateLimitRange).
use super::field::{Errors, Field};
use super::{Context, Strategy, names, resource_names};
use keelson_machinery::quantity::Quantity;
use keelson_machinery::tree::{self, items, text};
use serde_json::Value;
use std::cell::LazyCell;
use std::collections::{BTreeSet, HashMap, HashSet};

const SCOPES: [&str; 7] = [
    "Terminating",
    "NotTerminating",
    "BestEffort",
    "NotBestEffort",
    "PriorityClass",
    "VolumeAttributesClass",
    "CrossNamespacePodAffinity",
];
const CONFLICTS: [[&str; 2]; 2] = [["BestEffort", "NotBestEffort"], ["Terminating", "NotTerminating"]];
const OF_PODS: [&str; 6] = [
    "cpu",
    "memory",
    "limits.cpu",
    "limits.memory",
    "requests.cpu",
    "requests.memory",
];

pub struct ResourceQuota;

fn amounts(list: &Field, errors: &mut Errors) {
    for (name, amount) in list.entries() {
        resource_names::of_quota(name, &amount, errors);
        resource_names::amount(name, &amount, errors);
    }
}

/// Whether what the scope selects uses the resource.
fn counts(scope: &str, resource: &str) -> bool {
    match scope {
        "BestEffort" => resource == "pods",
        "VolumeAttributesClass" => matches!(resource, "persistentvolumeclaims" | "requests.storage"),
        scope if SCOPES.contains(&scope) => resource == "pods" || OF_PODS.contains(&resource),
        _ => true,
    }
}

/// For each scope, how many of the limited resources it does not apply to.
fn misapplied(hard: &Field) -> HashMap<&'static str, usize> {
    let count = |scope: &str| {
        let listed = hard.entries().map(|(name, _)| name);
        listed
            .filter(|name| resource_names::is_of_quotas(name) && !counts(scope, name))
            .count()
    };
    SCOPES.iter().map(|scope| (*scope, count(scope))).collect()
}

fn conflicts(scopes: &HashSet<&str>) -> usize {
    let both = |pair: &&[&str; 2]| pair.iter().all(|scope| scopes.contains(scope));
    CONFLICTS.iter().filter(both).count()
}

fn scopes(spec: &Field, errors: &mut Errors) {
    let (list, misapplied) = (spec.at("scopes"), LazyCell::new(|| misapplied(&spec.at("hard"))));
    for scope in list.items() {
        if !SCOPES.contains(&scope.text()) {
            list.invalid("unsupported scope", errors);
        }
        for _ in 0..misapplied
            .get(scope.text())
            .copied()
            .filter(|_| !errors.is_full())
            .unwrap_or(0)
        {
            list.invalid("unsupported scope applied to resource", errors);
        }
    }
    let named = list.items().map(|scope| scope.text()).collect();
    for _ in 0..conflicts(&named) {
        list.invalid("conflicting scopes", errors);
    }
}

fn scope_selector(spec: &Field, errors: &mut Errors) {
    let (selector, misapplied) = (spec.at("scopeSelector"), LazyCell::new(|| misapplied(&spec.at("hard"))));
    let list = selector.at("matchExpressions");
    let mut named = HashSet::new();
    for r in list.items() {
        // Upstream names the list, and not which of its items.
        let at = list.with(r.value);
        let (scope, operator, values) = (at.at("scopeName"), at.at("operator"), at.at("values"));
        if !SCOPES.contains(&scope.text()) {
            scope.invalid_as(&scope.text().into(), "unsupported scope", errors);
        }
        for _ in 0..misapplied
            .get(scope.text())
            .copied()
            .filter(|_| !errors.is_full())
            .unwrap_or(0)
        {
            list.invalid_as(selector.value, "unsupported scope applied to resource", errors);
        }
        let has_values = matches!(scope.text(), "PriorityClass" | "VolumeAttributesClass");
        if SCOPES.contains(&scope.text()) && !has_values && operator.text() != "Exists" {
            let why = "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity";
            operator.invalid_as(&operator.text().into(), why, errors);
        }
        match (operator.text(), values.len()) {
            ("In" | "NotIn", 0) => {
                let why = "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector";
                values.required(why, errors);
            }
            ("Exists" | "DoesNotExist", 1..) => {
                let why = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector";
                values.invalid(why, errors);
            }
            ("In" | "NotIn" | "Exists" | "DoesNotExist", _) => {}
            _ => operator.invalid_as(&operator.text().into(), "not a valid selector operator", errors),
        }
        named.insert(scope.text());
    }
    for _ in 0..conflicts(&named) {
        list.invalid_as(&spec.value["scopes"], "conflicting scopes", errors);
    }
}

impl Strategy for ResourceQuota {
    fn returns_deleted(&self) -> bool {
        true
    }
    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        let spec = root.at("spec");
        amounts(&spec.at("hard"), errors);
        scopes(&spec, errors);
        scope_selector(&spec, errors);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        if c.subresource == "status" {
            let status = root.at("status");
            amounts(&status.at("hard"), errors);
            amounts(&status.at("used"), errors);
            return;
        }
        self.validate(c, root, errors);
        let set = |v: &Value| {
            items(&v["spec"]["scopes"])
                .iter()
                .map(|s| text(s).to_owned())
                .collect::<HashSet<_>>()
        };
        if set(root.value) != set(old) {
            root.at("spec").at("scopes").invalid("field is immutable", errors);
        }
    }

    fn warnings(&self, _c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        let root = Field::root(object);
        let spec = root.at("spec");
        let (hard, mut found) = (spec.at("hard"), Vec::new());
        for resource in ["cpu", "memory", "ephemeral-storage"].iter().filter(|_| old.is_none()) {
            let mut name = format!("requests.{resource}");
            if !hard.key(&name).is_set() && *resource != "ephemeral-storage" {
                name = (*resource).to_owned();
            }
            let limit_name = format!("limits.{resource}");
            let (request, limit) = (hard.key(&name), hard.key(&limit_name));
            if request.is_set() && limit.is_set() && request.quantity() > limit.quantity() {
                found.push(format!(
                    "ResourceQuota {name} ({}) should be less than {limit_name} ({})",
                    request.quantity_text(),
                    limit.quantity_text()
                ));
            }
        }
        found
    }
}

pub struct LimitRange;

impl Strategy for LimitRange {
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let mut seen = HashSet::new();
        for limit in root.at("spec").at("limits").items() {
            let kind = limit.at("type");
            limit_type(&kind, e);
            kind.unique(&mut seen, e);
            bounds(&limit, e);
        }
    }

    fn allow_create_on_update(&self) -> bool {
        true
    }
}

fn limit_type(kind: &Field, errors: &mut Errors) {
    let wrong = names::qualified_name(kind.text());
    let standard = ["Pod", "Container", "PersistentVolumeClaim"].contains(&kind.text());
    if wrong.is_empty() && !kind.text().contains('/') && !standard {
        kind.invalid("must be a standard limit type or fully qualified", errors);
    }
    kind.each(wrong, errors);
}

fn bounds(limit: &Field, errors: &mut Errors) {
    let kind = limit.at("type").text();
    let (min, max, ratio) = (limit.at("min"), limit.at("max"), limit.at("maxLimitRequestRatio"));
    let (default, request) = (limit.at("default"), limit.at("defaultRequest"));
    let mut lists = vec![&max, &min];
    if kind == "Pod" {
        for list in [&default, &request].iter().filter(|list| list.len() > 0) {
            list.forbidden("may not be specified when `type` is 'Pod'", errors);
        }
    } else {
        lists.extend([&default, &request]);
    }
    lists.push(&ratio);
    let mut resources = BTreeSet::new();
    for (name, amount) in lists.iter().flat_map(|list| list.entries()) {
        if matches!(kind, "Pod" | "Container") {
            resource_names::of_container(name, &amount, errors);
        } else {
            resource_names::of_anything(name, &amount, errors);
        }
        resources.insert(name);
    }
    let bounded = min.key("storage").is_set() || max.key("storage").is_set();
    if kind == "PersistentVolumeClaim" && !bounded {
        let why = "either minimum or maximum storage value is required, but neither was provided";
        limit.at("limits").required(why, errors);
    }
    for name in resources {
        let at = |list: &Field| (!tree::is_empty(&list.value[name])).then(|| list.key(name).quantity());
        // The lesser of two amounts is not the greater; `wrong` is the field that says so, with the value of `shown`.
        let mut ordered = |less: (&Field, &str), more: (&Field, &str), wrong: &Field, shown: &Field| {
            if let (Some(a), Some(b)) = (at(less.0), at(more.0))
                && a > b
            {
                let (a, b) = (less.0.key(name).quantity_text(), more.0.key(name).quantity_text());
                let why = format!("{} value {a} is greater than {} value {b}", less.1, more.1);
                let shown = shown.key(name).quantity_text().into();
                wrong.key(name).invalid_as(&shown, &why, errors);
            }
        };
        ordered((&min, "min"), (&max, "max"), &min, &min);
        if kind != "Pod" {
            ordered((&min, "min"), (&request, "default request"), &request, &request);
            ordered((&request, "default request"), (&max, "max"), &request, &request);
            ordered(
                (&request, "default request"),
                (&default, "default limit"),
                &request,
                &request,
            );
            ordered((&min, "min"), (&default, "default"), &default, &min);
            ordered((&default, "default"), (&max, "max"), &default, &max);
        }
        of_ratio(&ratio.key(name), at(&min), at(&max), errors);
        let differs = matches!((at(&default), at(&request)), (Some(a), Some(b)) if a != b);
        if kind != "Pod" && !resource_names::may_overcommit(name) && differs {
            let (limit, asked) = (default.key(name).quantity_text(), request.key(name));
            let shown = asked.quantity_text();
            let why = format!("default value {limit} must equal to defaultRequest value {shown} in {name}");
            asked.invalid_as(&shown.into(), &why, errors);
        }
    }
}

fn of_ratio(ratio: &Field, min: Option<Quantity>, max: Option<Quantity>, errors: &mut Errors) {
    if !ratio.is_set() {
        return;
    }
    let (value, text) = (ratio.quantity().as_f64(), ratio.quantity_text());
    if value < 1.0 {
        let why = format!("ratio {text} is less than 1");
        ratio.invalid_as(&text.as_str().into(), &why, errors);
    }
    if let (Some(min), Some(max)) = (min, max) {
        let most = max.as_f64() / min.as_f64();
        if value > most {
            let why = format!("ratio {text} is greater than max/min = {most:.6}");
            ratio.invalid_as(&text.as_str().into(), &why, errors);
        }
    }
}
