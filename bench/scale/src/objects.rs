//! The objects of the load, about as large as those of a real cluster.

use jiff::Timestamp;
use serde_json::{Value, json};
use std::net::Ipv4Addr;

/// The label of the pods that the NetworkPolicy selects.
pub const GUARDED: &str = "guarded";
pub const ZONES: usize = 3;
const IMAGE: &str = "localhost/bench/web:1.27.3";

fn now() -> String {
    format!("{:.0}", Timestamp::now())
}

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
    let room = json!({"cpu": "16", "memory": "64Gi", "ephemeral-storage": "200Gi", "pods": "110"});
    let image = |n: u64| {
        let names = [
            format!("localhost/bench/app-{n}@sha256:{n:064x}"),
            format!("localhost/bench/app-{n}:1"),
        ];
        json!({"names": names, "sizeBytes": n << 24})
    };
    json!({
        "metadata": {"name": name, "labels": {
            "kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64",
            "beta.kubernetes.io/os": "linux", "beta.kubernetes.io/arch": "amd64",
            "topology.kubernetes.io/zone": format!("zone-{}", number % ZONES), "hollow": "true",
        }},
        "status": {
            "capacity": room, "allocatable": room, "conditions": node_conditions(),
            "addresses": [{"type": "InternalIP", "address": node_address(number)}, {"type": "Hostname", "address": name}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
            "images": Vec::from_iter((1..=15).map(image)),
            "nodeInfo": {
                "machineID": digest()[..32], "systemUUID": digest()[..36], "bootID": digest()[..36],
                "kernelVersion": "6.1.0-37-amd64", "osImage": "Debian GNU/Linux 12 (bookworm)", "architecture": "amd64",
                "containerRuntimeVersion": "containerd://2.1.4", "kubeletVersion": "v1.35.4", "operatingSystem": "linux",
            },
        },
    })
}

pub fn node_conditions() -> Value {
    let condition = |(kind, status): (&str, &str)| {
        json!({"type": kind, "status": status, "reason": format!("Kubelet{kind}"), "lastHeartbeatTime": now(),
            "message": "the hollow node reports its status", "lastTransitionTime": "2026-01-01T00:00:00Z"})
    };
    json!(
        [
            ("MemoryPressure", "False"),
            ("DiskPressure", "False"),
            ("PIDPressure", "False"),
            ("Ready", "True")
        ]
        .map(condition)
    )
}

/// The spec of a node's Lease.
pub fn renewal(node: &str) -> Value {
    json!({"holderIdentity": node, "leaseDurationSeconds": 40, "renewTime": format!("{:.6}", Timestamp::now())})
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
    let (now, host) = (now(), node_address(node));
    let condition = |kind| json!({"type": kind, "status": "True", "observedGeneration": 1, "lastTransitionTime": now});
    let conditions = ["PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady"].map(condition);
    json!({"status": {
        "phase": "Running", "observedGeneration": 1, "startTime": now, "conditions": conditions,
        "podIP": address, "podIPs": [{"ip": address}], "hostIP": host, "hostIPs": [{"ip": host}],
        "containerStatuses": [{
            "name": "web", "ready": true, "started": true, "restartCount": 0, "state": {"running": {"startedAt": now}},
            "image": IMAGE, "imageID": format!("localhost/bench/web@sha256:{:064x}", u128::MAX / 977),
            "containerID": format!("containerd://{}", digest()),
            "resources": resources(), "allocatedResources": resources()["requests"],
            "user": {"linux": {"uid": 0, "gid": 0, "supplementalGroups": [0]}},
            "volumeMounts": [{"name": "cache", "mountPath": "/var/cache/web"}],
        }],
    }})
}
