//! What real packets meet.

use super::net::{A, B, C, NODE, Net, arrives, ips, pod};
use keelson_testing::{PATIENCE, SILENCE, eventually};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::time::Duration;

fn app(name: &str) -> Value {
    json!({"podSelector": {"matchLabels": {"app": name}}})
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn peers_and_ports_decide_in_both_directions() {
    let net = Net::new();
    let ports =
        json!([{"protocol": "UDP", "port": 250, "endPort": 260}, {"protocol": "SCTP", "port": 90}, {"port": 90}]);
    net.policy("a", json!({"ingress": [{"from": [app("b")], "ports": ports}]}));
    net.expect(
        &[(B, A, 250), (B, A, 260), (A, C, 1), (NODE, A, 1)],
        &[(B, A, 261), (B, A, 90), (C, A, 250)],
    );
    net.api.put("pods", "c", pod("b", C));
    net.expect(&[(C, A, 255)], &[]);

    let blocks = json!([
        {"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.244.0.3/32"]}},
        {"ipBlock": {"cidr": "::/0", "except": ["fd00::2/127"]}},
    ]);
    net.policy(
        "a",
        json!({"egress": [{"to": blocks}, {"ports": [{"protocol": "UDP", "port": "web"}]}]}),
    );
    net.expect(&[(A, C, 1), (A, B, 8003), (B, A, 1)], &[(A, B, 8004)]);
    net.policy("b", json!({"ingress": []}));
    net.expect(&[], &[(A, B, 8003)]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_dns_server_counts_as_a_pod_without_opening_the_node() {
    let net = Net::new();
    let system = json!({"matchLabels": {"name": "kube-system"}});
    let dns = json!({"namespaceSelector": system, "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}});
    let rules = [
        json!({"to": [dns], "ports": [{"protocol": "UDP", "port": 53}]}),
        json!({"to": [{"namespaceSelector": system}]}),
        json!({"ports": [{"protocol": "UDP", "port": "dns"}]}),
        json!({"to": [{"ipBlock": {"cidr": "10.244.0.10/32"}}, {"ipBlock": {"cidr": "fd00::10/128"}}]}),
    ];
    for rule in rules {
        net.policy("a", json!({"egress": [rule]}));
        net.expect(&[(A, NODE, 53)], &[(A, NODE, 22)]);
    }
    net.policy("a", json!({"ingress": [], "egress": [{"to": [{"podSelector": {}}]}]}));
    // Neighbour discovery must pass.
    net.host(A).ip("neigh flush all");
    net.host(NODE).ip("neigh flush all");
    net.expect(&[(NODE, A, 80)], &[(A, NODE, 53)]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_translated_connection_is_judged_by_its_pods_and_ends_with_its_rule() {
    let net = Net::new();
    net.host(NODE).nft(
        "table ip services {
            chain in { type nat hook prerouting priority dstnat; ip daddr 10.96.0.1 tcp dport 80 dnat to 10.244.0.2:8080; }
            chain out { type nat hook postrouting priority srcnat; masquerade; }
        }\n",
    );
    net.policy(
        "a",
        json!({"ingress": [{"from": [app("b")], "ports": [{"port": 8080}]}]}),
    );
    net.policy("b", json!({"egress": [{"to": [app("a")], "ports": [{"port": 8080}]}]}));
    let listener = net.host(A).listen("10.244.0.2:8080");
    let ends = [
        net.host(B).connect("10.96.0.1:80").unwrap(),
        listener.accept().unwrap().0,
    ];
    net.policy("a", json!({"ingress": []}));
    ends.iter().rev().for_each(|mut end| end.write_all(b"late").unwrap());
    for mut end in &ends {
        end.set_read_timeout(Some(SILENCE)).unwrap();
        assert!(end.read(&mut [0; 4]).is_err());
    }
    net.host(A).connect("10.96.0.1:80").expect("a pod reaches itself");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_pod_cannot_send_from_the_address_of_another() {
    let net = Net::new();
    let flows = [0, 1].map(|family| {
        let (foreign, address) = (ips(C)[family], SocketAddr::new(ips(A)[family], 80));
        net.host(B).ip(&format!("address add {foreign} dev lo"));
        let (client, server) = (net.client(B, foreign), net.server(A, address));
        eventually("a packet without policies", || {
            arrives(&client, address, &server).then_some(())
        });
        (client, address, server)
    });
    net.policy("a", json!({"ingress": [{"from": [app("c")]}]}));
    net.expect(&[(C, A, 81)], &[]);
    for (client, address, server) in flows {
        assert!(!arrives(&client, address, &server), "{address}");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn rules_outlast_the_engine_and_a_flush_and_go_with_the_last_policy() {
    let mut net = Net::new();
    assert!(net.admits("a", A, PATIENCE));
    assert_eq!(net.host(NODE).nft("list ruleset"), "");
    assert!(!net.api.is_watched("pods"));
    net.policy("a", json!({"ingress": [{"from": [app("b")]}]}));
    net.stop();
    net.expect(&[(B, A, 1)], &[(C, A, 1)]);
    net.start();
    net.expect(&[], &[(C, A, 1)]);
    assert!(net.admits("a", A, PATIENCE));
    net.host(NODE).nft("flush ruleset");
    net.wait_for_rules(|rules| rules.contains("10.244.0.2"));
    net.expect(&[(B, A, 1)], &[(C, A, 1)]);
    net.api.remove("networkpolicies", "a");
    net.api.remove("networkpolicies", "marker");
    eventually("no watch of pods", || (!net.api.is_watched("pods")).then_some(()));
    eventually("no table", || {
        net.host(NODE).nft("list tables").is_empty().then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_new_pod_has_its_own_rules_when_it_passes_the_gate() {
    let mut net = Net::new();
    net.policy("a", json!({"ingress": [{"from": [app("b")]}]}));
    net.policy("new", json!({"ingress": []}));
    // The API still says that the address is b's.
    assert!(net.admits("new", B, PATIENCE));
    net.expect(&[], &[(C, B, 1), (B, A, 1)]);

    net.stop();
    let beyond_patience = Duration::from_millis(1200);
    assert!(net.admits("free", 20, PATIENCE));
    assert!(!net.admits("new", 21, beyond_patience));
    assert!(!net.admits("heir", A, beyond_patience));
    net.start();
    assert!(net.admits("new", 21, PATIENCE));
    net.expect(&[(C, A, 1)], &[]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_unreadable_policy_closes_its_own_namespace_only() {
    let net = Net::new();
    let unreadable = json!({"metadata": {}, "spec": {"ingress": 1}});
    let late = json!({"managedFields": [{"time": "9999-12-31T23:59:59Z"}]});
    net.api.put("networkpolicies", "other/unreadable", unreadable.clone());
    net.api
        .put("networkpolicies", "other/late", json!({"metadata": late, "spec": {}}));
    net.policy("a", json!({"ingress": []}));
    net.expect(&[(B, C, 1), (A, B, 1)], &[(B, A, 1)]);

    net.api.put("networkpolicies", "unreadable", unreadable);
    net.policy("a", json!({"ingress": []}));
    net.expect(&[], &[(B, C, 1), (A, B, 1)]);
    net.api.remove("networkpolicies", "unreadable");
    net.expect(&[(B, C, 1), (A, B, 1)], &[(B, A, 1)]);
}
