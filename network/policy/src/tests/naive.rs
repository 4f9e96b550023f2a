//! Random API objects, and what the API's documentation says about them. It shares no code with the planner.

use ipnet::IpNet;
use rand::prelude::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;

pub const PROTOCOLS: [&str; 3] = ["TCP", "UDP", "SCTP"];
pub const HOSTS: u8 = 6;

pub fn addresses(host: u8) -> [IpAddr; 2] {
    [format!("10.0.0.{host}"), format!("fd00::{host}")].map(|ip| ip.parse().unwrap())
}

#[derive(Debug)]
pub struct Connection {
    pub client: IpAddr,
    pub server: IpAddr,
    pub protocol: &'static str,
    pub port: u16,
}

/// Objects by key; of namespaces, their labels.
#[derive(Default)]
pub struct World {
    pub namespaces: BTreeMap<String, Value>,
    pub pods: BTreeMap<String, Value>,
    pub policies: BTreeMap<String, Value>,
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn empty_or_any(list: &Value, matches: impl Fn(&Value) -> bool) -> bool {
    items(list).next().is_none() || items(list).any(matches)
}

fn selects(selector: &Value, labels: &Value) -> bool {
    let mut equal = selector["matchLabels"].as_object().into_iter().flatten();
    equal.all(|(key, value)| labels[key] == *value)
        && items(&selector["matchExpressions"]).all(|expression| {
            let value = &labels[expression["key"].as_str().unwrap()];
            match expression["operator"].as_str().unwrap() {
                "In" => items(&expression["values"]).any(|v| v == value),
                "NotIn" => items(&expression["values"]).all(|v| v != value),
                operator => value.is_null() != (operator == "Exists"),
            }
        })
}

impl World {
    fn pod(&self, ip: IpAddr) -> Option<&Value> {
        let ip = ip.to_string();
        let running = self
            .pods
            .values()
            .filter(|p| p["status"]["phase"] == "Running" && p["spec"]["hostNetwork"] == false);
        let claiming = running.filter(|p| items(&p["status"]["podIPs"]).any(|entry| entry["ip"] == ip));
        claiming.max_by_key(|p| p["metadata"]["creationTimestamp"].as_str())
    }

    /// Whether the node `here` lets a connection pass in a direction.
    pub fn allows(&self, ingress: bool, c: &Connection) -> bool {
        let (kind, rules, peers, own, other) = match ingress {
            true => ("Ingress", "ingress", "from", c.server, c.client),
            false => ("Egress", "egress", "to", c.client, c.server),
        };
        let Some(pod) = self.pod(own).filter(|pod| pod["spec"]["nodeName"] == "here") else {
            return true;
        };
        let namespace = &pod["metadata"]["namespace"];
        let specs = self
            .policies
            .values()
            .filter(|p| p["metadata"]["namespace"] == *namespace)
            .map(|p| &p["spec"]);
        let specs = specs.filter(|spec| items(&spec["policyTypes"]).any(|t| t == kind));
        let specs: Vec<_> = specs
            .filter(|spec| selects(&spec["podSelector"], &pod["metadata"]["labels"]))
            .collect();
        specs.is_empty()
            || specs.iter().flat_map(|spec| items(&spec[rules])).any(|rule| {
                empty_or_any(&rule[peers], |peer| self.is_peer(peer, namespace, other))
                    && empty_or_any(&rule["ports"], |port| self.is_port(port, c))
            })
    }

    fn is_peer(&self, peer: &Value, namespace: &Value, ip: IpAddr) -> bool {
        if let Some(block) = peer.get("ipBlock") {
            let contains = |cidr: &Value| cidr.as_str().unwrap().parse::<IpNet>().unwrap().contains(&ip);
            return contains(&block["cidr"]) && !items(&block["except"]).any(contains);
        }
        let Some(meta) = self.pod(ip).map(|pod| &pod["metadata"]) else {
            return false;
        };
        let within = match peer.get("namespaceSelector") {
            Some(selector) => self
                .namespaces
                .get(meta["namespace"].as_str().unwrap())
                .is_some_and(|l| selects(selector, l)),
            None => meta["namespace"] == *namespace,
        };
        within && selects(&peer["podSelector"], &meta["labels"])
    }

    fn is_port(&self, port: &Value, c: &Connection) -> bool {
        port["protocol"] == c.protocol
            && match &port["port"] {
                Value::Null => true,
                Value::Number(first) => {
                    (first.as_u64()..=port["endPort"].as_u64().or(first.as_u64())).contains(&Some(c.port.into()))
                }
                name => self.pod(c.server).is_some_and(|pod| {
                    let wanted = json!({"name": name, "protocol": c.protocol, "containerPort": c.port});
                    items(&pod["spec"]["containers"][0]["ports"]).any(|port| *port == wanted)
                }),
            }
    }
}

fn several(rng: &mut StdRng, most: usize, item: impl Fn(&mut StdRng) -> Value) -> Value {
    (0..rng.random_range(0..=most)).map(|_| item(rng)).collect()
}

fn pick(rng: &mut StdRng, among: Value) -> Value {
    items(&among).choose(rng).unwrap().clone()
}

pub fn labels(rng: &mut StdRng) -> Value {
    pick(rng, json!([{}, {"a": "1"}, {"a": "2"}, {"a": "1", "b": "1"}]))
}

fn selector(rng: &mut StdRng) -> Value {
    let expressions = json!([
        {"key": "a", "operator": "In", "values": ["1"]},
        {"key": "a", "operator": "NotIn", "values": ["1"]},
        {"key": "b", "operator": "Exists"},
        {"key": "b", "operator": "DoesNotExist"},
    ]);
    match rng.random() {
        true => json!({"matchLabels": labels(rng)}),
        false => json!({"matchExpressions": several(rng, 1, |rng| pick(rng, expressions.clone()))}),
    }
}

/// A pod created at `second`. There are few addresses, so it often takes that of an older pod.
pub fn pod(rng: &mut StdRng, namespace: &str, second: usize) -> Value {
    let host = rng.random_range(0..HOSTS);
    let ports = several(
        rng,
        4,
        |rng| json!({"name": (["web", "db"].choose(rng)), "protocol": PROTOCOLS.choose(rng), "containerPort": rng.random_range(80..83)}),
    );
    let created = format!("2026-01-01T00:{:02}:{:02}Z", second / 60, second % 60);
    json!({
        "metadata": {"namespace": namespace, "labels": labels(rng), "creationTimestamp": created},
        "spec": {
            "nodeName": if host < 4 { "here" } else { "there" },
            "hostNetwork": rng.random_bool(0.05),
            "containers": [{"name": "c", "ports": ports}],
        },
        "status": {
            "phase": if rng.random_bool(0.1) { "Failed" } else { "Running" },
            "podIPs": addresses(host).map(|ip| json!({"ip": ip})),
        },
    })
}

fn peer(rng: &mut StdRng) -> Value {
    let blocks = json!([
        {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/30", "10.0.0.2/32"]},
        {"cidr": "10.0.0.3/31"},
        {"cidr": "fd00::/64", "except": ["fd00::4/127"]},
        {"cidr": "::/0"},
        {"cidr": "::ffff:10.0.0.0/120"},
    ]);
    match rng.random_range(0..4) {
        0 => json!({"podSelector": selector(rng)}),
        1 => json!({"namespaceSelector": selector(rng)}),
        2 => json!({"podSelector": selector(rng), "namespaceSelector": selector(rng)}),
        _ => json!({"ipBlock": pick(rng, blocks)}),
    }
}

fn port(rng: &mut StdRng) -> Value {
    let mut port = pick(
        rng,
        json!([{}, {"port": 80}, {"port": 80, "endPort": 81}, {"port": "web"}, {"port": "db"}]),
    );
    port["protocol"] = json!(PROTOCOLS.choose(rng));
    port
}

pub fn policy(rng: &mut StdRng, namespace: &str) -> Value {
    let [ingress, egress] = ["from", "to"].map(|peers| {
        several(
            rng,
            2,
            |rng| json!({peers: several(rng, 3, peer), "ports": several(rng, 2, port)}),
        )
    });
    let types = pick(rng, json!([["Ingress"], ["Egress"], ["Ingress", "Egress"]]));
    json!({
        "metadata": {"namespace": namespace},
        "spec": {"podSelector": selector(rng), "policyTypes": types, "ingress": ingress, "egress": egress},
    })
}
