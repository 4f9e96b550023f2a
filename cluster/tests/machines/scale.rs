//! What a cluster needs to grow: pod ranges, and workers that cost the master little.

use crate::harness::{Case, IMAGE, Lab, alone};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub fn cases() -> Vec<Case> {
    vec![
        alone("scale: a full cluster gets a further pod range", add_range),
        alone(
            "scale: a hollow node has a worker's watches, and node 257 gets a range",
            defaults,
        ),
    ]
}

fn add_range() {
    let lab = Lab::new();
    let [master, early, late] = ["master", "early", "late:2"].map(|spec| lab.add(spec));
    master.sh("keelson up --cluster-cidr 10.244.0.0/23");
    early.join(&master, &[]);
    for (flag, message) in [
        ("--cluster-cidr 10.244.0.0/16", "use --add-cluster-cidr"),
        ("--add-cluster-cidr 10.96.0.0/12", "overlap"),
        ("--add-cluster-cidr 192.0.0.0/16", "which a route"),
        ("--add-cluster-cidr fd00::/48", "address family"),
        ("--add-cluster-cidr 10.64.0.0/16@28", "/27 or larger"),
    ] {
        master.refuses(&format!("keelson up {flag}"), message);
    }
    master.sh("keelson up --add-cluster-cidr 10.64.0.0/16@25");
    master.sh_eventually("kubectl -n kube-system get configmap keelson-cluster -o yaml | grep 10.64.0.0");
    late.join(&master, &[]);
    let ranges = master.sh("kubectl get nodes master early late -o jsonpath={.items[*].spec.podCIDR}");
    assert_eq!(ranges, "10.244.0.0/24 10.244.1.0/24 10.64.0.0/25");
    master.apply(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"},
        "spec": {"nodeName": "late", "containers": [{"name": "web", "image": IMAGE}]}}));
    let address = master.sh_eventually("kubectl get pod web -o jsonpath={.status.podIP} | grep 10.64.0");
    for machine in [&master, &early] {
        machine.sh_eventually(&format!("busybox ping -c1 -W1 {address}"));
    }
}

fn defaults() {
    let lab = Lab::new();
    let [master, worker] = ["master", "worker"].map(|spec| lab.add(spec));
    let audit = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"],
        "rules": [{"level": "Metadata", "users": ["system:node:worker"], "verbs": ["watch"]}]});
    std::fs::write(master.path("/run/audit.json"), audit.to_string()).unwrap();
    let flags = ["audit-policy-file=/run/audit.json", "audit-log-path=/run/audit.log"];
    master.keelson(&["up", "--kube-apiserver-arg", flags[0], "--kube-apiserver-arg", flags[1]]);
    master.apply(
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"},
        "spec": {"ingress": [{"from": [{"namespaceSelector": {}}]}]}}),
    );
    worker.join(&master, &[]);

    let mut hollow = Vec::from_iter(
        keelson_bench_scale::watches::of_worker("worker")
            .into_iter()
            .map(|watch| format!("{} {} {}", watch.path, watch.selector.replace('=', "%3D"), watch.user)),
    );
    master.sh_eventually(&format!(
        "test $(grep -c ResponseStarted /run/audit.log) -ge {}",
        hollow.len()
    ));
    master.sh_eventually(&format!(
        "test $(ss -Htn state established sport 6443 dst {} | wc -l) = 1",
        worker.ip
    ));
    let mut open = BTreeMap::new();
    for event in master
        .sh("cat /run/audit.log")
        .lines()
        .map(|line| line.parse::<Value>().unwrap())
    {
        let (path, query) = event["requestURI"].as_str().unwrap().split_once('?').unwrap();
        let selector = query
            .split('&')
            .find_map(|pair| pair.strip_prefix("fieldSelector="))
            .unwrap_or_default();
        let user = event["impersonatedUser"]["username"].as_str().unwrap_or_default();
        let watch = (event["stage"] == "ResponseStarted").then(|| format!("{path} {selector} {user}"));
        open.insert(event["auditID"].to_string(), watch);
    }
    let mut real = Vec::from_iter(open.into_values().flatten());
    real.sort();
    hollow.sort();
    assert_eq!(real, hollow);
    master.sh("kubectl get --raw /metrics | grep 'batch_bytes_total.*endpointslices.* [1-9]'");

    let node = |n| json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": format!("n{n}")}});
    master.apply(json!({"apiVersion": "v1", "kind": "List", "items": Vec::from_iter((0..256).map(node))}));
    master.sh_eventually("kubectl get nodes -o jsonpath={.items[*].spec.podCIDR} | grep 10.192.1.0/24");
}
