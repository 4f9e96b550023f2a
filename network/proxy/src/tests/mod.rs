//! Routes as they are planned, as the kernel takes them, and as packets meet them. Each test has networks of its own.
#![allow(clippy::unwrap_used)]

mod limits;
mod machines;
mod node;
mod traffic;

use crate::host::Host;
use crate::rules::{Rules, Target};
use crate::written::{Change, Source, Written};
use crate::{host_ports, service, table};
use keelson_nftables::Table;
use keelson_testing::Machine;
use machines::{options, runtime};
use serde_json::{Value, from_value, json};
use std::sync::Arc;

fn host() -> Host {
    Host {
        zone: Some("z1".into()),
        ..Host::new(&options(), None, Vec::new())
    }
}

fn web(extra: Value) -> Value {
    let mut spec = json!({"clusterIP": "10.96.0.5", "ports": [{"port": 80, "nodePort": 30080}]});
    spec.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    let ingress = json!([{"ip": "203.0.113.9"}, {"ip": "2001:db8::9"}]);
    json!({"metadata": {}, "spec": spec, "status": {"loadBalancer": {"ingress": ingress}}})
}

/// The endpoints get the addresses 10.244.0.1, 10.244.0.2 and so on.
fn rules_of(service: Value, mut endpoints: Vec<Value>) -> Rules {
    for (endpoint, n) in endpoints.iter_mut().zip(1..) {
        endpoint["addresses"] = json!([format!("10.244.0.{n}")]);
    }
    let slice = json!({"addressType": "IPv4", "endpoints": endpoints, "ports": [{"port": 8080}]});
    service::rules(
        "default/web",
        &from_value(service).unwrap(),
        &[Arc::new(from_value(slice).unwrap())],
        &options(),
        &host(),
        &mut Default::default(),
    )
    .unwrap()
}

fn change(written: &mut Written, name: &str, rules: Rules) -> Change {
    written.change(&options().table, vec![(Source::Service(name.into()), rules)])
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_kernel_takes_every_change_and_keeps_nothing_of_a_deleted_service() {
    let node = Machine::new();
    let work = async {
        let table = Table::new(options().table);
        table
            .apply(&(table.replace_script() + &table::skeleton(&options(), &host())))
            .await
            .unwrap();
        let kinds = [
            json!({"clusterIP": "fd96::5", "loadBalancerSourceRanges": ["::ffff:192.0.2.0/120", "add::/16", "::/128", "ffff::/16"]}),
            json!({}),
            json!({"sessionAffinity": "ClientIP", "externalTrafficPolicy": "Local", "externalIPs": ["203.0.113.9"]}),
            json!({"internalTrafficPolicy": "Local", "loadBalancerSourceRanges": ["192.0.2.0/24", "192.0.2.1/32"]}),
        ];
        let steps = kinds
            .into_iter()
            .flat_map(|kind| [5, 0, 1, 6].map(|n| rules_of(web(kind.clone()), vec![json!({"nodeName": "n1"}); n])));
        let mut written = Written::default();
        for rules in steps.chain([Rules::default()]) {
            let Change { script, elements, .. } = change(&mut written, "web", rules);
            // Kernels before 6.2 would refuse that.
            assert!(!script.contains("delete chain"));
            match script.is_empty() {
                true => table.write(&elements).await.unwrap(),
                false => table.apply(&(script + &elements.script(table.name()))).await.unwrap(),
            }
        }
        // Chains are due a second after their last use.
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        written.unused.delete(&table).await;
    };
    node.run(|| runtime().block_on(work));
    let left = node.nft("list ruleset\n");
    assert!(left.contains("address4_main_8_endpoints"), "{left}");
    for trace in ["elements", "endpoint-", "clients-", "cluster-", "local-", "sources-"] {
        assert!(!left.contains(trace), "{trace}: {left}");
    }
}

#[test]
fn an_ordinary_change_needs_no_script_and_shared_elements_stay() {
    let rules = |ip, n| rules_of(web(json!({"clusterIP": ip})), vec![json!({}); n]);
    let mut written = Written::default();
    change(&mut written, "a", rules("10.96.0.5", 4));
    assert!(change(&mut written, "a", rules("10.96.0.5", 4)).elements.is_empty());
    assert_eq!(change(&mut written, "b", rules("10.96.0.6", 4)).script, "");
    let less = change(&mut written, "b", rules("10.96.0.6", 3));
    assert_eq!(less.script, "");
    assert_eq!(
        less.elements.script("t"),
        "delete element inet t address4_main_4_endpoints { 10.96.0.6 . 6 . 80 . 3 }\n"
    );
}

#[test]
fn endpoints_are_chosen_by_readiness_policy_and_hints() {
    let endpoint = |words: &str| {
        let has = |word| words.split(' ').any(|w| w == word);
        let hints = |names: [&'static str; 2]| {
            Vec::from_iter(names.into_iter().filter(|n| has(*n)).map(|n| json!({"name": n})))
        };
        json!({
            "nodeName": if has("here") { "n1" } else { "n2" },
            "conditions": {"ready": has("ready"), "serving": !has("down"), "terminating": has("ending")},
            "hints": {"forZones": hints(["z1", "z2"]), "forNodes": hints(["n1", "n2"])},
        })
    };
    for (policy, endpoints, expected) in [
        ("Cluster", "ready, ending, down", Some(vec![1])),
        ("Cluster", "ending, ending down", Some(vec![1])),
        ("Cluster", "down", None),
        ("Cluster", "ready z2, ready z1, ending", Some(vec![2])),
        ("Cluster", "ready z2, ready z1, ready", Some(vec![1, 2, 3])),
        ("Cluster", "ready z2, ready z2, ending z1", Some(vec![1, 2])),
        ("Cluster", "ending z2, ending z1", Some(vec![1, 2])),
        ("Cluster", "ready z1 n2, ready z1 n1", Some(vec![2])),
        ("Cluster", "ready z1 n2, ready z2 n2", Some(vec![1])),
        ("Cluster", "ready z1, ready z1 n1", Some(vec![1, 2])),
        ("Local", "ready z1, ready here z2, ending here", Some(vec![2])),
        ("Local", "ready, ending here", Some(vec![2])),
        ("Local", "ready", Some(vec![])),
        ("Local", "down here", None),
    ] {
        let rules = rules_of(
            web(json!({"internalTrafficPolicy": policy})),
            endpoints.split(',').map(endpoint).collect(),
        );
        let random =
            |numbers: Vec<u8>| Target::Random(numbers.into_iter().map(|n| ([10, 244, 0, n], 8080).into()).collect());
        assert_eq!(
            rules.routes[0].1.target,
            expected.map_or(Target::Refuse, random),
            "{policy}: {endpoints}"
        );
    }
}

fn frontends(rules: &Rules) -> String {
    Vec::from_iter(
        rules
            .routes
            .iter()
            .map(|(f, _)| std::net::SocketAddr::new(f.ip, f.port).to_string()),
    )
    .join(" ")
}

#[test]
fn only_the_addresses_that_are_ours_get_routes() {
    let with = |pointer: &str, value: Value| {
        let mut service = web(json!({"externalIPs": ["2001:db8::1", "1.2.3.4 }"], "type": "LoadBalancer"}));
        *service.pointer_mut(pointer).unwrap() = value;
        frontends(&rules_of(service, Vec::new()))
    };
    assert_eq!(
        with("/spec/clusterIP", json!("10.96.0.011")),
        "10.96.0.11:80 203.0.113.9:80 0.0.0.0:30080"
    );
    assert_eq!(
        with("/spec/clusterIP", json!("fd96::5")),
        "[fd96::5]:80 [2001:db8::9]:80 [2001:db8::1]:80 [::]:30080"
    );
    assert_eq!(with("/spec/clusterIP", json!("None")), "");
    assert_eq!(with("/spec/type", json!("ExternalName")), "");
    assert_eq!(
        with(
            "/metadata",
            json!({"labels": {"service.kubernetes.io/service-proxy-name": "x"}})
        ),
        ""
    );
    let ingress = json!([
        {"ip": "203.0.113.1", "ipMode": "Proxy"},
        {"ip": "203.0.113.2", "ports": [{"port": 81, "protocol": "TCP"}]},
        {"ip": "203.0.113.3", "ports": [{"port": 80, "protocol": "TCP"}]},
    ]);
    assert_eq!(
        with("/status/loadBalancer/ingress", ingress),
        "10.96.0.5:80 203.0.113.3:80 0.0.0.0:30080"
    );
}

#[test]
fn host_ports_follow_the_pod_and_its_families() {
    let of = |phase: &str, host_ip: &str| {
        let pod = json!({
            "spec": {"containers": [{"name": "c", "ports": [{"containerPort": 80, "hostPort": 81, "hostIP": host_ip}]}]},
            "status": {"phase": phase, "podIPs": [{"ip": "10.244.0.30"}, {"ip": "fd44::30"}]},
        });
        frontends(&host_ports::rules(&from_value(pod).unwrap(), &options().families))
    };
    assert_eq!(of("Running", ""), "0.0.0.0:81 [::]:81");
    assert_eq!(of("Running", "::"), "[::]:81");
    assert_eq!(of("Running", "192.0.2.9"), "192.0.2.9:81");
    assert_eq!(of("Running", "nonsense"), "");
    assert_eq!(of("Succeeded", ""), "");
}
