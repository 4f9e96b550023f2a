//! What a simulated node reports about itself.

use crate::{SIMULATED_LABEL, identifier};
use jiff::Timestamp;
use keelson_machinery::time;
use keelson_machinery::tree::{entries, items};
use keelson_upstream::Features;
use serde_json::{Value, json};
use std::net::Ipv4Addr;

/// The type, status, reason and message of each condition of a healthy node.
const HEALTHY: [[&str; 4]; 4] = [
    [
        "MemoryPressure",
        "False",
        "KubeletHasSufficientMemory",
        "the simulated node has enough memory",
    ],
    [
        "DiskPressure",
        "False",
        "KubeletHasNoDiskPressure",
        "the simulated node has enough disk space",
    ],
    [
        "PIDPressure",
        "False",
        "KubeletHasSufficientPID",
        "the simulated node has enough process IDs",
    ],
    [
        "Ready",
        "True",
        "KubeletReady",
        "the node is simulated, and its pods run no process",
    ],
];

/// Returns a healthy Node.
pub fn node(name: &str, address: Ipv4Addr, features: &Features) -> Value {
    let capacity = json!({"cpu": "16", "memory": "64Gi", "ephemeral-storage": "200Gi", "pods": "110"});
    let machine_id = identifier(name);
    json!({
        "metadata": {"name": name, "labels": {
            "kubernetes.io/hostname": format!("{name:.63}").trim_end_matches(['-', '.']),
            "kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64",
            "beta.kubernetes.io/os": "linux", "beta.kubernetes.io/arch": "amd64",
            SIMULATED_LABEL: "true",
        }},
        "status": {
            "capacity": capacity,
            "allocatable": capacity,
            "conditions": healthy_conditions(Timestamp::now()),
            "addresses": [{"type": "InternalIP", "address": address}, {"type": "Hostname", "address": name}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
            "declaredFeatures": keelson_pods::declared_features::declared(features),
            "nodeInfo": {
                "machineID": machine_id[..32], "systemUUID": machine_id[16..48], "bootID": machine_id[32..],
                "operatingSystem": "linux", "architecture": "amd64",
                "osImage": "Simulated node", "kernelVersion": "6.12.0-simulated",
                "containerRuntimeVersion": concat!("simulated://", env!("CARGO_PKG_VERSION")),
                "kubeletVersion": format!("{}+simulated", features.version().release()),
            },
        },
    })
}

/// Returns the conditions of a node that has been healthy since that time.
pub fn healthy_conditions(since: Timestamp) -> Vec<Value> {
    let now = time::format(Timestamp::now());
    let condition = |[kind, status, reason, message]: [&str; 4]| {
        json!({"type": kind, "status": status, "reason": reason, "message": message,
            "lastHeartbeatTime": now, "lastTransitionTime": time::format(since)})
    };
    HEALTHY.map(condition).into()
}

/// Returns the spec of a node's Lease, renewed now.
pub fn lease_spec(name: &str) -> Value {
    json!({"holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": time::format_micro(Timestamp::now())})
}

/// Returns the labels and the status of a Node, with those of `healthy` where it has none. So whatever a test has
/// written stays, such as a capacity or a condition.
///
/// A node that is off gets the conditions that the controller manager would write 50 seconds later.
pub(crate) fn completed(node: &Value, mut healthy: Value, is_on: bool) -> Value {
    let mut completed = json!({"metadata": {"labels": node["metadata"]["labels"]}, "status": node["status"]});
    for (resource, quantity) in entries(&node["status"]["capacity"]) {
        healthy["status"]["allocatable"][resource] = quantity.clone();
    }
    fill(&mut completed, &healthy);
    let mut conditions = items(&node["status"]["conditions"]).to_vec();
    for mut wanted in healthy_conditions(Timestamp::now()) {
        if !is_on {
            wanted["status"] = "Unknown".into();
            wanted["reason"] = "NodeStatusUnknown".into();
            wanted["message"] = "the simulated node is switched off".into();
        }
        match conditions
            .iter_mut()
            .find(|condition| condition["type"] == wanted["type"])
        {
            Some(condition) if (condition["status"] == "Unknown") == is_on => *condition = wanted,
            Some(_) => {}
            None => conditions.push(wanted),
        }
    }
    completed["status"]["conditions"] = conditions.into();
    completed
}

fn fill(value: &mut Value, default: &Value) {
    if value.is_object() {
        for (key, default) in entries(default) {
            fill(&mut value[key], default);
        }
    } else if value.is_null() || *value == "" || *value == 0 {
        value.clone_from(default);
    }
}
