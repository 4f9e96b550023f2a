//! Requests and limits of a whole Pod (KEP-2837; upstream: `defaultHugePagePodLimits`, `defaultPodRequests`).
use super::fields::{Object, items, object, object_mut, text};
use crate::quantity::{Format, Quantity};
use keelson_upstream::{Features, Gate};
use serde_json::Value;
use std::collections::BTreeMap;

const HUGE_PAGES: &str = "hugepages-";

fn is_supported(name: &str) -> bool {
    matches!(name, "cpu" | "memory") || name.starts_with(HUGE_PAGES)
}

/// Amounts by the name of the resource, each with the format in which it was written.
pub type Amounts = BTreeMap<String, (Quantity, Format)>;

fn read(container: &Object, what: &str) -> Amounts {
    let list = object(container, "resources").and_then(|r| object(r, what));
    let parsed = |(name, amount): (&String, &Value)| {
        let text = amount.as_str().map_or_else(|| amount.to_string(), str::to_owned);
        Some((name.clone(), Quantity::parse_with_format(text.trim()).ok()?))
    };
    list.into_iter().flatten().filter_map(parsed).collect()
}

fn add(to: &mut Amounts, from: &Amounts) {
    for (name, (amount, format)) in from {
        let entry = to.entry(name.clone()).or_insert((Quantity::ZERO, *format));
        entry.0 = entry.0 + *amount;
    }
}

/// What the containers of a pod's spec need together, of their `requests` or `limits`: the sum, or more where an
/// init container needs more; restartable init containers run beside all that come after them.
pub fn aggregate(spec: &Object, what: &str) -> Amounts {
    let mut sum = Amounts::new();
    for c in items(spec, "containers") {
        add(&mut sum, &read(c, what));
    }
    let (mut sidecars, mut initial) = (Amounts::new(), Amounts::new());
    for c in items(spec, "initContainers") {
        let mut own = read(c, what);
        if text(c, "restartPolicy") == "Always" {
            add(&mut sum, &own);
            add(&mut sidecars, &own);
            continue;
        }
        // What only sidecars name is in the sum already.
        for (name, (amount, _)) in &mut own {
            *amount = *amount + sidecars.get(name).map_or(Quantity::ZERO, |beside| beside.0);
        }
        raise(&mut initial, own);
    }
    raise(&mut sum, initial);
    sum
}

fn raise(to: &mut Amounts, from: Amounts) {
    for (name, amount) in from {
        let entry = to.entry(name).or_insert(amount);
        if amount.0 > entry.0 {
            *entry = amount;
        }
    }
}

fn is_empty(resources: &Object, what: &str) -> bool {
    object(resources, what).is_none_or(serde_json::Map::is_empty)
}

fn put(resources: &mut Object, what: &str, found: Vec<(String, Value)>) {
    if found.is_empty() {
        return;
    }
    if let Some(list) = object_mut(resources, what) {
        for (name, amount) in found {
            list.entry(name).or_insert(amount);
        }
    }
}

/// Completes the resources of a pod that states some as a whole.
pub fn apply(pod: &mut Value, features: &Features) {
    let Some(Value::Object(spec)) = pod.get_mut("spec") else {
        return;
    };
    let derives_limits = features.has(Gate::PodLevelResourcesFixDefaulting);
    let Some(resources) = object(spec, "resources") else {
        return;
    };
    if is_empty(resources, "limits") && is_empty(resources, "requests") {
        return;
    }
    let as_value = |(name, (amount, format)): (String, (Quantity, Format))| (name, Value::from(amount.to_text(format)));
    let requested = |name: &str| object(resources, "requests").is_some_and(|r| r.contains_key(name));
    let limits: Vec<_> = aggregate(spec, "limits")
        .into_iter()
        .filter(|(n, _)| n.starts_with(HUGE_PAGES) && !requested(n))
        .map(as_value)
        .collect();
    let requests: Vec<_> = aggregate(spec, "requests")
        .into_iter()
        .filter(|(n, _)| is_supported(n) && !n.starts_with(HUGE_PAGES))
        .map(as_value)
        .collect();
    let Some(resources) = object_mut(spec, "resources") else {
        return;
    };
    put(resources, "limits", limits);
    if is_empty(resources, "limits") && !derives_limits {
        return;
    }
    put(resources, "requests", requests);
    let limits = object(resources, "limits").cloned().unwrap_or_default();
    put(
        resources,
        "requests",
        limits.into_iter().filter(|(n, _)| is_supported(n)).collect(),
    );
    if derives_limits {
        let limits = derived_limits(spec).into_iter().map(as_value).collect();
        if let Some(resources) = object_mut(spec, "resources") {
            put(resources, "limits", limits);
        }
    }
}

/// Returns a limit for each resource that the pod requests and all of its containers limit.
fn derived_limits(spec: &Object) -> Amounts {
    let mut limits = read(spec, "requests");
    limits.retain(|name, _| is_supported(name));
    for container in ["containers", "initContainers", "ephemeralContainers"]
        .into_iter()
        .flat_map(|list| items(spec, list))
    {
        let own = read(container, "limits");
        limits.retain(|name, _| own.contains_key(name));
    }
    let mut sums = aggregate(spec, "limits");
    sums.retain(|name, _| limits.contains_key(name));
    raise(&mut sums, limits);
    sums
}
