//! Generates small clusters. Labels have few values, so that rules meet.
use super::claims;
use super::dice::Dice;
use crate::config::drop_nulls;
use serde_json::{Value, json};

pub const ZONE: &str = "topology.kubernetes.io/zone";
pub const ZONES: &str = "z0 z1 z2";
pub const PAST: &str = "2026-01-01T00:00:00Z";
const KEYS: [&str; 3] = ["kubernetes.io/hostname", ZONE, "rack"];
const APPS: &str = "a a b c";
const NAMESPACES: &str = "default default default other";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// A configuration, a pending `pod`, `nominated` pods, and all other objects under the names of their resources.
pub fn generate(seed: u64) -> Value {
    let d = &Dice::new(seed);
    let nodes = 1 + d.below(8);
    let running = |n: usize| {
        let mut pod = pod(d, &format!("p{n}"), 8);
        pod["spec"]["nodeName"] = format!("n{}", d.below(nodes)).into();
        pod["metadata"]["deletionTimestamp"] = d.maybe(5, || PAST);
        // All start times differ, so preemption has no ties.
        pod["status"] = json!({"phase": "Running", "startTime": format!("2026-01-01T00:{:02}:{n:02}Z", d.below(60))});
        pod
    };
    let nominated = |n: usize| {
        let mut pod = pod(d, &format!("w{n}"), 20);
        pod["status"]["nominatedNodeName"] = format!("n{}", d.below(nodes)).into();
        pod
    };
    let meta = |n: usize| json!({"name": format!("x{n}"), "namespace": d.word(NAMESPACES)});
    let mut case = json!({
        "config": config(d),
        "pod": pending(d),
        "nodes": (0..nodes).map(|n| node(d, n)).collect::<Value>(),
        "pods": d.some(97, nodes * 5, running),
        "nominated": d.some(15, 3, nominated),
        "namespaces": (["default", "other"].map(|name| json!({"metadata": {"name": name, "labels": labels(d)}}))),
        "services": d.some(40, 2, |n| json!({"metadata": meta(n), "spec": {"selector": {"app": d.word(APPS)}}})),
        "replicasets": [{"metadata": meta(0), "spec": {"selector": selector(d)}}],
        "poddisruptionbudgets": d.some(50, 2, |n| json!({"metadata": meta(n), "spec": {"selector": selector(d)},
            "status": {"disruptionsAllowed": d.below(3), "disruptedPods": d.maybe(20, || json!({"p0": PAST}))}})),
    });
    match d.below(5) {
        0 => claims::add_volumes(d, &mut case, nodes),
        1 => claims::add_devices(d, &mut case, nodes),
        _ => {}
    }
    drop_port_conflicts(&mut case);
    drop_nulls(&mut case);
    case
}

/// Leaves host ports to one running pod per node. A kubelet runs no two pods with the same port.
fn drop_port_conflicts(case: &mut Value) {
    let mut holders = std::collections::HashMap::new();
    for (n, pod) in case["pods"].as_array_mut().into_iter().flatten().enumerate() {
        let node = pod["spec"]["nodeName"].clone();
        for list in ["containers", "initContainers"] {
            for container in pod["spec"][list].as_array_mut().into_iter().flatten() {
                if container["ports"].is_array() && *holders.entry(node.clone()).or_insert(n) != n {
                    container["ports"].take();
                }
            }
        }
    }
}

fn config(d: &Dice) -> Value {
    let resources = |weights| {
        ["cpu", "memory", "example.com/gpu"].map(|name| json!({"name": name, "weight": 1 + d.below(weights)}))
    };
    let strategy = d.word("LeastAllocated MostAllocated RequestedToCapacityRatio");
    let shape = [10, 60, 100].map(|at| json!({"utilization": at, "score": d.below(11)}));
    let args = || {
        json!([
            {"name": "NodeResourcesFit", "args": {"scoringStrategy": {"type": strategy, "resources": resources(3),
                "requestedToCapacityRatio": strategy.ends_with("Ratio").then(|| json!({"shape": shape}))}}},
            {"name": "NodeResourcesBalancedAllocation", "args": {"resources": resources(1)}},
            {"name": "InterPodAffinity", "args": {"hardPodAffinityWeight": d.below(20),
                "ignorePreferredTermsOfExistingPods": d.chance(50)}},
            {"name": "NodeAffinity", "args": {"addedAffinity": d.maybe(30, || node_affinity(d, 50))}},
        ])
    };
    json!({"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration",
        "profiles": [{"schedulerName": "default-scheduler", "pluginConfig": d.maybe(15, args)}]})
}

fn node(d: &Dice, n: usize) -> Value {
    let name = format!("n{n}");
    let images = [("web:latest", 900_000_000), ("db:1", 310_000_000)];
    json!({
        "metadata": {"name": name, "labels": {KEYS[0]: name, ZONE: d.maybe(90, || d.word(ZONES)),
            "rack": d.maybe(75, || d.word("1 2 3"))}},
        "spec": {"unschedulable": d.chance(4), "taints": d.some(25, 2, |n| json!({"key": format!("t{n}"),
            "value": d.word("x y"), "effect": d.word("NoSchedule NoExecute PreferNoSchedule PreferNoSchedule")}))},
        "status": {
            "allocatable": {"cpu": d.word("2 3500m 4 8"), "memory": d.word("4Gi 7G 16Gi"),
                "pods": d.word("4 110 110 110"), "ephemeral-storage": "10Gi",
                "example.com/gpu": d.maybe(60, || d.word("1 4"))},
            "images": d.some(40, 2, |n| json!({"names": [images[n].0], "sizeBytes": images[n].1})),
        },
    })
}

fn labels(d: &Dice) -> Value {
    json!({"app": d.maybe(95, || d.word(APPS)), "tier": d.maybe(50, || d.word("x y"))})
}

fn selector(d: &Dice) -> Value {
    match d.below(8) {
        0 => json!({}),
        1 => json!({"matchExpressions": [{"key": "tier", "operator": d.word("Exists DoesNotExist")}]}),
        2 => json!({"matchExpressions": [{"key": "app", "operator": d.word("In NotIn"), "values": ["a", "c"]}]}),
        _ => json!({"matchLabels": {"app": d.word(APPS)}}),
    }
}

fn container(d: &Dice, n: usize) -> Value {
    json!({"name": format!("c{n}"), "image": d.word("web db:1 tool:2"),
        "ports": d.some(8, 1, |_| json!({"containerPort": 80, "hostPort": 80, "protocol": d.word("TCP TCP UDP"),
            "hostIP": d.maybe(40, || d.word("0.0.0.0 192.0.2.1 192.0.2.2"))})),
        "resources": {"requests": {"cpu": d.maybe(80, || d.word("0 100m 333m 1 1500m")),
            "memory": d.maybe(70, || d.word("100M 512Mi 2Gi")), "ephemeral-storage": d.maybe(8, || "6Gi"),
            "example.com/gpu": d.maybe(8, || "1")}}})
}

/// `rules` is the chance of each kind of affinity, in percent.
fn pod(d: &Dice, name: &str, rules: usize) -> Value {
    // For the pending pod, upstream lets `NotIn` and `DoesNotExist` select every namespace. We follow the API instead.
    let namespaces = || Some(selector(d)).filter(|s| name != "pending" || !s.to_string().contains("Not"));
    let term = |_| {
        json!({"topologyKey": KEYS[d.below(3)], "labelSelector": d.maybe(95, || selector(d)),
        "namespaces": d.maybe(15, || vec![d.word("default other")]), "namespaceSelector": d.maybe(15, namespaces)})
    };
    let weighted = |n| json!({"weight": 1 + d.below(100), "podAffinityTerm": term(n)});
    let terms = || json!({REQUIRED: d.some(50, 2, term), PREFERRED: d.some(70, 2, weighted)});
    let init = |n| {
        let mut init = container(d, n + 2);
        init["restartPolicy"] = d.maybe(50, || "Always");
        init
    };
    json!({
        "metadata": {"name": name, "uid": name, "namespace": d.word(NAMESPACES), "labels": labels(d)},
        "spec": {"priority": d.below(4) as i64 * 10 - 10, "schedulerName": "default-scheduler",
            "containers": d.some(100, 2, |n| container(d, n)), "initContainers": d.some(10, 2, init),
            "overhead": d.maybe(5, || json!({"cpu": "50m", "memory": "64Mi"})),
            "resources": d.maybe(4, || json!({"requests": {"cpu": "3"}})),
            "affinity": {"podAffinity": d.maybe(rules, terms), "podAntiAffinity": d.maybe(rules, terms)}},
    })
}

fn node_affinity(d: &Dice, percent: usize) -> Value {
    let name = |_| json!({"key": "metadata.name", "operator": d.word("In In NotIn"), "values": [d.word("n0 n1 n2")]});
    let term = |_| match d.below(4) {
        0 => json!({"matchFields": d.some(100, 2, name)}),
        1 => json!({"matchExpressions": [{"key": "rack", "operator": d.word("Gt Lt"), "values": ["2"]}]}),
        _ => zone_term(d),
    };
    json!({REQUIRED: d.maybe(percent, || json!({"nodeSelectorTerms": d.some(100, 2, term)})),
        PREFERRED: d.some(percent, 3, |n| json!({"weight": 1 + d.below(100), "preference": term(n)}))})
}

pub fn zone_term(d: &Dice) -> Value {
    json!({"matchExpressions": [{"key": ZONE, "operator": d.word("In NotIn"), "values": [d.word(ZONES)]}]})
}

fn pending(d: &Dice) -> Value {
    let mut pod = pod(d, "pending", 25);
    let owner = json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "x0", "uid": "x0", "controller": true}]);
    pod["metadata"]["ownerReferences"] = d.maybe(40, || owner);
    let (spec, first_key) = (&mut pod["spec"], d.below(3));
    spec["priority"] = (d.below(4) * 10).into();
    if d.chance(20) {
        spec["containers"][0]["resources"]["requests"]["cpu"] = d.word("3 7").into();
    }
    spec["preemptionPolicy"] = d.maybe(5, || "Never");
    spec["nodeSelector"] = d.maybe(5, || json!({ZONE: d.word(ZONES)}));
    spec["affinity"]["nodeAffinity"] = node_affinity(d, 20);
    spec["tolerations"] = d.some(40, 2, |_| match d.below(3) {
        0 => json!({"operator": "Exists", "effect": d.maybe(70, || d.word("NoSchedule PreferNoSchedule"))}),
        _ => json!({"key": d.word("t0 t1"), "value": d.word("x y")}),
    });
    spec["topologySpreadConstraints"] = d.some(40, 3, |n| {
        let (when, domains) = [("DoNotSchedule", 20), ("ScheduleAnyway", 0)][d.below(2)];
        let policy = || d.maybe(40, || d.word("Honor Ignore"));
        json!({"topologyKey": KEYS[(first_key + n) % 3], "maxSkew": 1 + d.below(2), "whenUnsatisfiable": when,
            "labelSelector": d.maybe(95, || selector(d)), "minDomains": d.maybe(domains, || 2 + d.below(3)),
            "nodeAffinityPolicy": policy(), "nodeTaintsPolicy": policy()})
    });
    pod
}
