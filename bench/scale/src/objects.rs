//! The objects of the load, about as large as those of a real cluster.

use jiff::Timestamp;
use keelson_simulation::node_status;
use keelson_simulation::pod_status::{self, Situation};
use serde_json::{Value, json};
use std::net::Ipv4Addr;

/// The label of the pods that the NetworkPolicy selects.
pub const GUARDED: &str = "guarded";
pub const ZONES: usize = 3;
const IMAGE: &str = "localhost/bench/web:1.27.3";

fn digest() -> String {
    format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>())
}

pub fn node_name(number: usize) -> String {
    format!("hollow-{number:06}")
}

/// In the range that RFC 2544 reserves for benchmarks.
pub fn node_address(number: usize) -> Ipv4Addr {
    (Ipv4Addr::new(198, 18, 0, 1).to_bits() + number as u32).into()
}

pub fn node(name: &str, number: usize) -> Value {
    let image = |n: u64| {
        let names = [
            format!("localhost/bench/app-{n}@sha256:{n:064x}"),
            format!("localhost/bench/app-{n}:1"),
        ];
        json!({"names": names, "sizeBytes": n << 24})
    };
    let mut node = node_status::node(name, node_address(number), &Default::default());
    node["metadata"]["labels"]["topology.kubernetes.io/zone"] = format!("zone-{}", number % ZONES).into();
    node["metadata"]["labels"]["hollow"] = "true".into();
    node["status"]["images"] = (1..=15).map(image).collect();
    node["status"]["conditions"] = node_conditions();
    node
}

/// Returns the conditions of a node's report, in which only the time of the heartbeat changes.
pub fn node_conditions() -> Value {
    const HEALTHY_SINCE: Timestamp = Timestamp::constant(1_767_225_600, 0);
    node_status::healthy_conditions(HEALTHY_SINCE).into()
}

fn resources() -> Value {
    json!({"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"memory": "128Mi"}})
}

/// A Deployment or a DaemonSet, without its number of replicas.
pub fn workload(name: &str, tier: &str) -> Value {
    json!({
        "metadata": {"name": name, "labels": {"group": "load"}},
        "spec": {"selector": {"matchLabels": {"name": name}}, "template": {
            "metadata": {"labels": {"name": name, "group": "load", "tier": tier}},
            "spec": {
                "nodeSelector": {"hollow": "true"}, "terminationGracePeriodSeconds": 1,
                "volumes": [{"name": "cache", "emptyDir": {}}],
                "containers": [{
                    "name": "web", "image": IMAGE, "resources": resources(),
                    "ports": [{"name": "http", "containerPort": 8080}],
                    "env": [
                        {"name": "APPLICATION", "value": name}, {"name": "REVISION", "value": digest()[..40]},
                        {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                    ],
                    "readinessProbe": {"httpGet": {"path": "/healthz", "port": "http"}},
                    "volumeMounts": [{"name": "cache", "mountPath": "/var/cache/web"}],
                }],
            },
        }},
    })
}

pub fn service(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"selector": {"name": name}, "ports": [{"port": 80, "targetPort": "http"}]}})
}

/// Guarded pods take connections from their own namespace.
pub fn policy() -> Value {
    json!({"metadata": {"name": GUARDED},
        "spec": {"podSelector": {"matchLabels": {"tier": GUARDED}}, "ingress": [{"from": [{"podSelector": {}}]}]}})
}

/// The patch of a pod's status once it runs.
pub fn running(address: Ipv4Addr, node: usize) -> Value {
    // All pods of the load are alike, so that no node has to decode its pods.
    let mut pod = workload("", "")["spec"]["template"].take();
    pod["metadata"] = json!({"uid": digest(), "generation": 1});
    let pod_address = address.to_string();
    let host_address = node_address(node).to_string();
    let situation = Situation {
        pod_address: Some(&pod_address),
        host_address: Some(&host_address),
        now: Timestamp::now(),
        ..Situation::default()
    };
    json!({"status": pod_status::report(&pod, &situation).status})
}
