//! What containers and pods request (upstream: validateResourceRequirements, validatePodResources).
use super::super::field::{Errors, Field};
use super::super::{names, resource_names};
use keelson_machinery::defaults::aggregate_container_resources;
use keelson_machinery::status::FieldError;
use std::collections::BTreeSet;

/// Names of the pod's resource claims, which containers may use.
pub type Claims<'v> = BTreeSet<&'v str>;

/// `resources` of a container.
pub fn of_container(resources: &Field, claims: &Claims, errors: &mut Errors) {
    requirements(resources, resource_names::of_container, claims, errors);
}

fn requirements(resources: &Field, check_name: fn(&str, &Field, &mut Errors), claims: &Claims, errors: &mut Errors) {
    let (limits, requests) = (resources.at("limits"), resources.at("requests"));
    let (mut cpu_or_memory, mut huge_pages) = (false, false);
    for (list, requested) in [(&limits, false), (&requests, true)] {
        for (name, amount) in list.entries() {
            check_name(name, &amount, errors);
            resource_names::amount(name, &amount, errors);
            if requested {
                request_within_limit(name, &requests, &limits, errors);
            }
            resource_names::huge_pages(name, &amount, errors);
            cpu_or_memory |= matches!(name, "cpu" | "memory");
            huge_pages |= resource_names::is_huge_pages(name);
        }
    }
    if huge_pages && !cpu_or_memory {
        resources.forbidden("HugePages require cpu or memory", errors);
    }
    used_claims(&resources.at("claims"), claims, errors);
}

fn request_within_limit(name: &str, requests: &Field, limits: &Field, errors: &mut Errors) {
    let (request, limit) = (requests.key(name), limits.key(name));
    let overcommits = resource_names::may_overcommit(name);
    if !limit.is_set() {
        if !overcommits {
            limits.required("Limit must be set for non overcommitable resources", errors);
        }
        return;
    }
    let how = match request.quantity().cmp(&limit.quantity()) {
        std::cmp::Ordering::Equal => return,
        _ if !overcommits => "equal to",
        std::cmp::Ordering::Greater => "less than or equal to",
        std::cmp::Ordering::Less => return,
    };
    let why = format!("must be {how} {name} limit of {}", limit.quantity_text());
    requests.invalid_as(&request.quantity_text().into(), &why, errors);
}

fn used_claims(list: &Field, known: &Claims, errors: &mut Errors) {
    let mut seen: BTreeSet<(&str, &str)> = BTreeSet::new();
    for claim in list.items() {
        let (name, request) = (claim.at("name").text(), claim.at("request"));
        if name.is_empty() {
            claim.required("", errors);
            continue;
        }
        request.valid_or_empty(names::dns_label, errors);
        // A claim that is used whole is not used in part as well.
        let whole = |(n, r): &(&str, &str)| *n == name && (r.is_empty() || request.text().is_empty());
        if seen.range((name, "")..).next().is_some_and(whole) || !seen.insert((name, request.text())) {
            let shown = if request.text().is_empty() || seen.contains(&(name, "")) {
                name.to_owned()
            } else {
                format!("{name}/{}", request.text())
            };
            errors.push(FieldError::duplicate(claim.to_string(), &shown.into()));
        }
        if !known.contains(name) && !errors.is_full() {
            let all: Vec<&str> = known.iter().copied().collect();
            let known = match all.as_slice() {
                [] => " which is empty".to_owned(),
                all => format!(": {}", all.join(", ")),
            };
            let message = format!("Not found: {name:?}: must be one of the names in pod.spec.resourceClaims{known}");
            errors.push(FieldError::new(claim.to_string(), "FieldValueNotFound", message));
        }
    }
}

/// `resources` of the pod as a whole, which bound those of its containers.
pub fn of_pod(spec: &Field, claims: &Claims, errors: &mut Errors) {
    let resources = spec.at("resources");
    if !resources.is_set() {
        return;
    }
    if spec.at("os").at("name").text() == "windows" {
        return resources.forbidden("may not be set for a windows pod", errors);
    }
    let why = "claims may not be set for Resources at pod-level";
    resources.at("claims").forbidden_if_set(why, errors);
    requirements(&resources, resource_names::of_pod, claims, errors);
    let Some(containers) = spec.value.as_object() else {
        return;
    };
    for what in ["requests", "limits"] {
        let list = resources.at(what);
        for (name, (needed, format)) in aggregate_container_resources(containers, what) {
            let amount = list.key(&name);
            let counts = what == "requests" || resource_names::is_huge_pages(&name);
            if counts && amount.is_set() && needed > amount.quantity() {
                let needed = needed.to_text(format);
                let why = format!("must be greater than or equal to aggregate container {what} of {needed}");
                amount.invalid_as(&amount.quantity_text().into(), &why, errors);
            }
        }
    }
    let limits = resources.at("limits");
    for (i, container) in spec.at("containers").items().enumerate() {
        for (name, amount) in container.at("resources").at("limits").entries() {
            let of_pod = limits.key(name);
            if of_pod.is_set() && amount.quantity() > of_pod.quantity() {
                // Upstream's path, whose parts stand in an order of their own.
                let path = format!("{resources}.containers[{i}][{name}].limits");
                let why = format!("must be less than or equal to pod limits of {}", of_pod.quantity_text());
                errors.push(FieldError::invalid(path, &amount.quantity_text().into(), &why));
            }
        }
    }
}
