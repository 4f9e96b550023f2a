//! Topology hints: which zone or node should use an endpoint. Pure.
//!
//! `trafficDistribution` keeps traffic where an endpoint is (KEP-4444, KEP-3015). The annotation `topology-mode: Auto`
//! wins over it, and shares the endpoints among the zones in proportion to their CPU (KEP-2433).
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointHints, ForNode, ForZone};
use std::collections::BTreeMap;

/// The deprecated annotation comes first, since it wins.
const ANNOTATIONS: [&str; 2] = [
    "service.kubernetes.io/topology-aware-hints",
    "service.kubernetes.io/topology-mode",
];
/// An endpoint may get this much of an even share of the traffic.
const LOAD_MAX: f64 = 1.2;

/// Allocatable millicores by zone.
pub type Zones = BTreeMap<String, i64>;

/// Whether the Service asks for hints in proportion to CPU.
pub fn is_auto(service: &Service) -> bool {
    let mode = ANNOTATIONS
        .iter()
        .find_map(|key| service.metadata.annotations.as_ref()?.get(*key));
    mode.is_some_and(|mode| mode == "Auto" || mode == "auto")
}

fn set(endpoint: &mut Endpoint, zone: Option<String>, node: Option<String>) {
    let hints = EndpointHints {
        for_zones: zone.filter(|name| !name.is_empty()).map(|name| vec![ForZone { name }]),
        for_nodes: node.map(|name| vec![ForNode { name }]),
    };
    endpoint.hints = (hints != EndpointHints::default()).then_some(hints);
}

/// Sets the hints of `trafficDistribution` on a ready endpoint.
pub fn prefer_local(distribution: &str, endpoint: &mut Endpoint) {
    match distribution {
        "PreferClose" | "PreferSameZone" => set(endpoint, endpoint.zone.clone(), None),
        "PreferSameNode" => set(endpoint, endpoint.zone.clone(), endpoint.node_name.clone()),
        _ => {}
    }
}

/// The endpoints that serve one zone.
#[derive(Default)]
struct Share<'a> {
    fair: f64,
    endpoints: Vec<&'a mut Endpoint>,
}

impl Share<'_> {
    fn least(&self) -> usize {
        (self.fair / LOAD_MAX).ceil() as usize
    }

    fn surplus(&self) -> f64 {
        self.endpoints.len() as f64 - self.fair
    }
}

/// Shares the ready endpoints of one address type among the zones, or says why they get no hints.
pub fn share(zones: &Zones, mut ready: Vec<&mut Endpoint>) -> Result<(), String> {
    if zones.len() < 2 {
        return Err("Insufficient Node information: allocatable CPU or zone not specified on one or more nodes".into());
    }
    let counts = format!("({} endpoints, {} zones)", ready.len(), zones.len());
    if ready.len() < zones.len() {
        return Err(format!("Insufficient number of endpoints {counts}"));
    }
    let total: f64 = zones.values().map(|cpu| *cpu as f64).sum();
    let mut shares = BTreeMap::<String, Share>::new();
    for (zone, cpu) in zones {
        shares.entry(zone.clone()).or_default().fair = *cpu as f64 * ready.len() as f64 / total;
    }
    if shares.values().map(Share::least).sum::<usize>() > ready.len() {
        return Err(format!(
            "Unable to allocate minimum required endpoints to each zone without exceeding overload threshold {counts}"
        ));
    }
    // The same endpoints always give the same hints, so that no slice is rewritten in vain.
    ready.sort_by(|a, b| a.addresses.cmp(&b.addresses));
    for endpoint in ready {
        let zone = endpoint.zone.clone().filter(|zone| !zone.is_empty());
        let zone = zone.ok_or("One or more endpoints do not have a zone specified")?;
        shares.entry(zone).or_default().endpoints.push(endpoint);
    }
    for zone in zones.keys() {
        while lend_one(&mut shares, zone).is_some() {}
    }
    for (zone, share) in shares {
        for endpoint in share.endpoints {
            set(endpoint, Some(zone.clone()), None);
        }
    }
    Ok(())
}

/// Moves an endpoint to `zone` if it is overloaded or lacks a whole one, from the zone that can best spare it.
fn lend_one(shares: &mut BTreeMap<String, Share>, zone: &str) -> Option<()> {
    let taker = shares.get(zone)?;
    let (is_overloaded, is_short) = (taker.endpoints.len() < taker.least(), taker.surplus() <= -1.0);
    let givers = shares
        .values_mut()
        .filter(|share| share.endpoints.len() > share.least());
    let givers = givers.filter(|share| is_overloaded || (is_short && share.surplus() > 0.0));
    let endpoint = givers
        .max_by(|a, b| a.surplus().total_cmp(&b.surplus()))?
        .endpoints
        .pop()?;
    shares.get_mut(zone)?.endpoints.push(endpoint);
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_get_endpoints_in_proportion_to_their_cpu() {
        for (cpus, located, expected) in [
            (&[1, 1][..], "ab", "ab"),
            (&[1, 1], "aaaa", "aabb"),
            (&[3, 1], "aabb", "aaba"),
            (&[1, 1], "aaaabbb", "aaaabbb"),
            (&[1, 1], "az", "ab"),
            (&[1, 1, 1], "ab", "Insufficient number"),
            (&[1, 1, 1], "aabc", "Unable to allocate"),
            (&[1], "aa", "Insufficient Node"),
            (&[1, 1], "a-", "One or more"),
        ] {
            let zones = ('a'..).map(String::from).zip(cpus.iter().copied()).collect();
            let endpoint = |zone: char| Endpoint {
                zone: (zone != '-').then(|| zone.into()),
                ..Endpoint::default()
            };
            let mut endpoints: Vec<_> = located.chars().map(endpoint).collect();
            let refusal = share(&zones, endpoints.iter_mut().collect()).err();
            let hinted = endpoints.into_iter().filter_map(|e| e.hints?.for_zones).flatten();
            let outcome: String = hinted.map(|zone| zone.name).chain(refusal).collect();
            assert!(outcome.starts_with(expected), "{cpus:?} {located}: {outcome}");
        }
    }
}
