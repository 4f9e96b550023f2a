//! Names and amounts of resources: `cpu`, `hugepages-2Mi`, `example.com/gpu`
//! (upstream: pkg/apis/core/helper, validateResourceName and what is around it).
use super::field::{Errors, Field};
use super::names;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::status::FieldError;

const REQUESTS: &str = "requests.";
const HUGE_PAGES: &str = "hugepages-";
const REQUESTED_HUGE_PAGES: &str = "requests.hugepages-";

/// What a container can use.
const OF_CONTAINERS: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];
/// What is counted, in whole numbers.
const COUNTED: [&str; 9] = [
    "pods",
    "resourcequotas",
    "services",
    "replicationcontrollers",
    "secrets",
    "configmaps",
    "persistentvolumeclaims",
    "services.nodeports",
    "services.loadbalancers",
];
/// What else a quota knows; `storage` is a resource, but none of quotas.
const MEASURED: [&str; 7] = [
    "requests.cpu",
    "requests.memory",
    "requests.ephemeral-storage",
    "limits.cpu",
    "limits.memory",
    "limits.ephemeral-storage",
    "requests.storage",
];

pub fn is_huge_pages(name: &str) -> bool {
    name.starts_with(HUGE_PAGES)
}

pub fn is_of_quotas(name: &str) -> bool {
    OF_CONTAINERS.contains(&name)
        || COUNTED.contains(&name)
        || MEASURED.contains(&name)
        || is_huge_pages(name)
        || name.starts_with(REQUESTED_HUGE_PAGES)
}

/// Without a domain, or in Kubernetes' own.
fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

/// `example.com/gpu`: whole devices of somebody else's.
pub fn is_extended(name: &str) -> bool {
    !is_native(name) && !name.starts_with(REQUESTS) && names::qualified_name(&format!("{REQUESTS}{name}")).is_empty()
}

/// Whether more may be limited than requested.
pub fn may_overcommit(name: &str) -> bool {
    is_native(name) && !is_huge_pages(name)
}

/// Complains about the name under its field, whose path ends with the name; true when it is one at all.
fn any(name: &str, field: &Field, errors: &mut Errors) -> bool {
    let wrong = names::qualified_name(name);
    for why in &wrong {
        field.invalid_as(&name.into(), why, errors);
    }
    if wrong.is_empty() && !name.contains('/') && !is_of_quotas(name) && name != "storage" {
        let why = "must be a standard resource type or fully qualified";
        field.invalid_as(&name.into(), why, errors);
        return false;
    }
    wrong.is_empty()
}

pub fn of_container(name: &str, field: &Field, errors: &mut Errors) {
    any(name, field, errors);
    if !name.contains('/') {
        if !OF_CONTAINERS.contains(&name) && !is_huge_pages(name) {
            field.invalid_as(&name.into(), "must be a standard resource for containers", errors);
        }
    } else if !is_native(name) && !is_extended(name) {
        let why = "doesn't follow extended resource name standard";
        field.invalid_as(&name.into(), why, errors);
    }
}

/// What a pod as a whole can request.
pub fn of_pod(name: &str, field: &Field, errors: &mut Errors) {
    if any(name, field, errors) && !matches!(name, "cpu" | "memory") && !is_huge_pages(name) {
        let supported = ["cpu", "hugepages-", "memory"];
        errors.push(FieldError::not_supported(field.to_string(), &name.into(), &supported));
    }
}

pub fn of_quota(name: &str, field: &Field, errors: &mut Errors) {
    any(name, field, errors);
    if !name.contains('/') && !is_of_quotas(name) {
        field.invalid_as(&name.into(), "must be a standard resource for quota", errors);
    }
}

/// A resource of nodes, claims and limits, with any name that is one.
pub fn of_anything(name: &str, field: &Field, errors: &mut Errors) {
    any(name, field, errors);
}

/// Not negative, and whole where the resource is counted.
pub fn amount(name: &str, field: &Field, errors: &mut Errors) {
    let quantity = field.quantity();
    let shown = field.quantity_text().into();
    if quantity < Quantity::ZERO {
        field.invalid_as(&shown, "must be greater than or equal to 0", errors);
    }
    if (COUNTED.contains(&name) || is_extended(name)) && !is_whole(quantity) {
        field.invalid_as(&shown, "must be an integer", errors);
    }
}

pub fn is_whole(quantity: Quantity) -> bool {
    quantity.nanos % 1_000_000_000 == 0
}

/// An amount of huge pages is a number of them.
pub fn huge_pages(name: &str, field: &Field, errors: &mut Errors) {
    let Some(size) = name.strip_prefix(HUGE_PAGES) else {
        return;
    };
    let size = Quantity::parse(size).unwrap_or_default();
    let divides = size > Quantity::ZERO && is_whole(size) && field.quantity().value() % size.value() == 0;
    if !divides {
        let shown = field.quantity_text();
        let why = format!("{shown} is not positive integer multiple of {name}");
        field.invalid_as(&shown.into(), &why, errors);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn names_and_amounts() {
        let object = json!({"l": {
            "cpu": "1.5", "hugepages-2Mi": "3Mi", "example.com/gpu": "1.5", "gpu": 1, "pods": "1", "kubernetes.io/x": "0.5",
        }});
        let (root, mut errors) = (Field::root(&object), Errors::new());
        for (name, amount_of) in root.at("l").entries() {
            of_container(name, &amount_of, &mut errors);
            amount(name, &amount_of, &mut errors);
            huge_pages(name, &amount_of, &mut errors);
        }
        let shown: Vec<String> = errors.iter().map(ToString::to_string).collect();
        assert_eq!(
            shown,
            [
                "l[example.com/gpu]: Invalid value: \"1500m\": must be an integer",
                "l[gpu]: Invalid value: \"gpu\": must be a standard resource type or fully qualified",
                "l[gpu]: Invalid value: \"gpu\": must be a standard resource for containers",
                "l[hugepages-2Mi]: Invalid value: \"3Mi\": 3Mi is not positive integer multiple of hugepages-2Mi",
                "l[pods]: Invalid value: \"pods\": must be a standard resource for containers",
            ]
        );
    }
}
