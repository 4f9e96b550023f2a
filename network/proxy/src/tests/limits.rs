//! A Service whose lists multiply to too much gets no rules, and the others get theirs.
use super::machines::options;
use super::{host, web};
use crate::limits::{Budget, Exceeded, NAMESPACE_ELEMENTS_MAX};
use crate::service;
use serde_json::{Value, from_value, json};
use std::sync::Arc;

/// The number of routes of a Service with so many ports, external IPs, load balancer addresses and endpoints.
fn routes(budget: &mut Budget, key: &str, counts: [usize; 4], affinity: &str) -> Result<usize, Exceeded> {
    let [ports, external, balancers, endpoints] = counts;
    let ips = |first: u8, count: usize| (0..count).map(move |n| format!("{first}.0.{}.{}", n / 250, n % 250));
    let ports: Value = (1..=ports)
        .map(|n| json!({"name": format!("p{n}"), "port": n}))
        .collect();
    let external: Value = ips(11, external).collect();
    let mut service = web(json!({"ports": ports, "externalIPs": external, "sessionAffinity": affinity}));
    service["status"]["loadBalancer"]["ingress"] = ips(12, balancers).map(|ip| json!({"ip": ip})).collect();
    let endpoints: Value = ips(13, endpoints).map(|ip| json!({"addresses": [ip]})).collect();
    let slice = from_value(json!({"addressType": "IPv4", "endpoints": endpoints, "ports": ports})).unwrap();
    let rules = service::rules(
        key,
        &from_value(service).unwrap(),
        &[Arc::new(slice)],
        &options(),
        &host(),
        budget,
    );
    rules.map(|rules| rules.routes.len())
}

#[test]
fn every_product_of_a_service_is_bounded() {
    let budget = &mut Budget::default();
    for (counts, affinity) in [
        ([5000, 5000, 0, 0], "None"),
        ([5000, 0, 5000, 0], "None"),
        ([5000, 0, 0, 1000], "None"),
        ([1, 5000, 0, 1000], "None"),
        ([20, 0, 0, 1000], "ClientIP"),
    ] {
        let why = routes(budget, "x/big", counts, affinity).unwrap_err().to_string();
        assert!(
            why.contains(&format!("exceed the limit of {NAMESPACE_ELEMENTS_MAX}")),
            "{why}"
        );
    }
    assert_eq!(routes(budget, "x/big", [10_000, 0, 0, 3], "None"), Ok(10_000));
    assert_eq!(routes(budget, "x/big", [5, 0, 32, 1000], "None"), Ok(5 * 33));
}

#[test]
fn the_large_services_of_a_namespace_share_one_limit() {
    let budget = &mut Budget::default();
    let large = [1, 149, 0, 1000];
    assert_eq!(routes(budget, "x/first", large, "None"), Ok(150));
    assert_eq!(routes(budget, "x/first", large, "None"), Ok(150));
    assert!(routes(budget, "x/second", large, "None").unwrap_err().is_new);
    assert!(!routes(budget, "x/second", large, "None").unwrap_err().is_new);
    assert_eq!(routes(budget, "x/small", [3, 1, 1, 100], "None"), Ok(9));
    assert_eq!(routes(budget, "y/other", large, "None"), Ok(150));
    assert_eq!(budget.waiting_for("x/small").count(), 0);
    assert_eq!(budget.waiting_for("x/first").collect::<Vec<_>>(), ["x/second"]);
    budget.release("x/first");
    assert_eq!(routes(budget, "x/second", large, "None"), Ok(150));
}
