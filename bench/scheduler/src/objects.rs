//! Nodes and pods, sized as in upstream's scheduler_perf.

use crate::Row;
use keelson_bench_apiserver::objects::WORK;
use serde_json::{Value, json};

const ZONE: &str = "topology.kubernetes.io/zone";
/// How many pods fit a node.
pub const PODS_PER_NODE: u64 = 40;
/// How many victims fill a node.
pub const VICTIMS_PER_NODE: u64 = 4;
pub const ZONES: u64 = 3;

pub fn node(n: u64) -> Value {
    let (name, size) = (
        format!("node-{n}"),
        json!({"cpu": "4", "memory": "32Gi", "pods": "110"}),
    );
    json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, ZONE: format!("zone-{}", n % ZONES)}},
        "status": {"capacity": size, "allocatable": size, "conditions": [{"type": "Ready", "status": "True"}]},
    })
}

pub fn pod(name: &str, cpu: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": WORK, "labels": {"app": "web"}},
        "spec": {
            "schedulerName": "default-scheduler", "terminationGracePeriodSeconds": 0,
            "automountServiceAccountToken": false,
            // No controller runs that would take the taint off a new node.
            "tolerations": [{"key": "node.kubernetes.io/not-ready", "operator": "Exists"}],
            "containers": [{"name": "web", "image": "registry.example.com/web:1",
                "resources": {"requests": {"cpu": cpu, "memory": "500Mi"}}}],
        },
    })
}

pub fn victim(n: u64) -> Value {
    let mut pod = pod(&format!("victim-{n}"), "900m");
    pod["spec"]["nodeName"] = format!("node-{}", n / VICTIMS_PER_NODE).into();
    pod
}

pub fn pending(row: Row, n: u64) -> Value {
    let mut pod = pod(&format!("pod-{n}"), if row == Row::Preemption { "3" } else { "100m" });
    let mut term = json!({"topologyKey": ZONE, "labelSelector": {"matchLabels": {"app": "web"}}});
    let spec = &mut pod["spec"];
    match row {
        Row::Affinity => {
            spec["affinity"]["podAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] = json!([term])
        }
        Row::Spreading => {
            term["maxSkew"] = 5.into();
            term["whenUnsatisfiable"] = "DoNotSchedule".into();
            spec["topologySpreadConstraints"] = json!([term]);
        }
        Row::Preemption => spec["priorityClassName"] = "high".into(),
        _ => {}
    }
    pod
}
