//! Checks requests and limits against `min`, `max` and `maxLimitRequestRatio` of one item of a LimitRange.
use keelson_machinery::limits::CAUSES_MAX;
use keelson_machinery::tree::{items, text};
use keelson_machinery::work;
use keelson_quota::Amounts;
use serde_json::Value;
use std::cmp::Ordering;

/// Requests or limits, with the word for them in messages.
type Side<'a> = (&'static str, &'a Amounts);

pub fn pod_violations(item: &Value, pod: &Value) -> Vec<String> {
    match text(&item["type"]) {
        "Container" => {
            let containers = items(&pod["spec"]["containers"])
                .iter()
                .chain(items(&pod["spec"]["initContainers"]));
            let resources = containers.map(|container| &container["resources"]);
            // Each bound that a container does not state is a violation, so that the work ends with the list of them.
            resources
                .flat_map(|r| violations(item, &Amounts::read(&r["requests"]), &Amounts::read(&r["limits"])))
                .take(CAUSES_MAX)
                .collect()
        }
        "Pod" => {
            let options = keelson_pods::Options {
                exclude_overhead: true,
                ..Default::default()
            };
            let requests = keelson_pods::requests(pod, options).into_iter().collect();
            let limits = keelson_pods::limits(pod, options).into_iter().collect();
            violations(item, &requests, &limits)
        }
        _ => Vec::new(),
    }
}

pub fn claim_violations(item: &Value, claim: &Value) -> Vec<String> {
    if item["type"] != "PersistentVolumeClaim" {
        return Vec::new();
    }
    let requests = ("request", &Amounts::read(&claim["spec"]["resources"]["requests"]));
    [
        MIN.violations(item, requests, None),
        MAX.violations(item, requests, None),
    ]
    .concat()
}

fn violations(item: &Value, requests: &Amounts, limits: &Amounts) -> Vec<String> {
    work::step(1 + requests.names().count() + limits.names().count());
    let (request, limit) = (("request", requests), ("limit", limits));
    [
        MIN.violations(item, request, Some(limit)),
        MAX.violations(item, limit, Some(request)),
        ratio_violations(item, requests, limits),
    ]
    .concat()
}

struct Bound {
    field: &'static str,
    word: &'static str,
    /// How an amount that violates the bound compares to it.
    beyond: Ordering,
}

const MIN: Bound = Bound {
    field: "min",
    word: "minimum",
    beyond: Ordering::Less,
};
const MAX: Bound = Bound {
    field: "max",
    word: "maximum",
    beyond: Ordering::Greater,
};

impl Bound {
    fn violations(&self, item: &Value, required: Side, optional: Option<Side>) -> Vec<String> {
        let bounds = Amounts::read(&item[self.field]);
        let violation = |name: &str| {
            let is_beyond = |(_, list): &Side| {
                list.get(name)
                    .is_some_and(|amount| amount.0.cmp(&bounds.quantity(name)) == self.beyond)
            };
            let fault = if required.1.get(name).is_none() {
                format!(".  No {} is specified", required.0)
            } else {
                let (side, list) = std::iter::once(required).chain(optional).find(is_beyond)?;
                format!(", but {side} is {}", list.text(name))
            };
            let (word, per, bound) = (self.word, text(&item["type"]), bounds.text(name));
            Some(format!("{word} {name} usage per {per} is {bound}{fault}"))
        };
        bounds.names().filter_map(violation).collect()
    }
}

fn ratio_violations(item: &Value, requests: &Amounts, limits: &Amounts) -> Vec<String> {
    let ratios = Amounts::read(&item["maxLimitRequestRatio"]);
    let violation = |name: &str| {
        let (request, limit) = (requests.quantity(name), limits.quantity(name));
        let ratio = limit.nanos as f64 / request.nanos as f64;
        let fault = if request.is_zero() {
            "no request is specified or request is 0".to_owned()
        } else if limit.is_zero() {
            "no limit is specified or limit is 0".to_owned()
        } else if ratio > ratios.quantity(name).as_f64() {
            format!("provided ratio is {ratio:.6}")
        } else {
            return None;
        };
        let (per, bound) = (text(&item["type"]), ratios.text(name));
        Some(format!(
            "{name} max limit to request ratio per {per} is {bound}, but {fault}"
        ))
    };
    ratios.names().filter_map(violation).collect()
}
