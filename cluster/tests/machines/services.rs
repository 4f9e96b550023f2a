//! Services across nodes, and `keelson kube-proxy`.

use crate::harness::{Case, Cluster, IMAGE, Machine, shared};
use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};

pub fn cases() -> Vec<Case> {
    vec![
        shared("services_follow_traffic_policies_in_both_families", policies),
        shared("services_are_served_by_kube_proxy_under_upstreams_role", kube_proxy),
    ]
}

const CURL: &str = "curl -gs --noproxy '*' --max-time 5";

/// Waits until twelve answers in a row come from the pod on `node`.
fn served_by(from: &Machine, ip: IpAddr, port: u16, node: &Machine) {
    let (to, name) = (SocketAddr::new(ip, port), &node.name);
    from.sh_eventually(&format!(
        "for i in $(seq 12); do {CURL} 'http://{to}/' | grep 'from on-{name},' || exit 1; done"
    ));
}

fn policies(c: &Cluster) {
    let nodes = [&c.master, &c.worker];
    c.master.create_namespace("services");
    for Machine { name, .. } in nodes {
        let pod = json!({"apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": format!("on-{name}"), "namespace": "services", "labels": {"app": "web", "on": name}},
            "spec": {"nodeName": name, "terminationGracePeriodSeconds": 0, "containers": [{"name": "web", "image": IMAGE}]}});
        c.master.apply(pod);
    }
    let expose = |name: &str, field: &str, value: Value| {
        let mut service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "services"},
            "spec": {"type": "NodePort", "ipFamilyPolicy": "RequireDualStack", "selector": {"app": "web"}, "ports": [{"port": 8080}]}});
        service["spec"][field] = value;
        c.master.apply(service);
        let spec = &c.master.get(&["-n", "services", "service", name])["spec"];
        serde_json::from_value::<([IpAddr; 2], u16)>(json!([spec["clusterIPs"], spec["ports"][0]["nodePort"]])).unwrap()
    };
    let remote = expose("remote", "selector", json!({"on": c.worker.name}));
    let external = expose("external", "externalTrafficPolicy", json!("Local"));
    let internal = expose("internal", "internalTrafficPolicy", json!("Local"));
    let near = expose("near", "trafficDistribution", json!("PreferSameNode"));
    c.master
        .sh_eventually("kubectl -n services wait --for=condition=Ready pod --all");
    for family in [0, 1] {
        served_by(&c.master, remote.0[family], 8080, &c.worker);
        served_by(&c.client, c.master.ips()[family], remote.1, &c.worker);
        for node in nodes {
            served_by(&c.client, node.ips()[family], external.1, node);
            served_by(node, internal.0[family], 8080, node);
            served_by(node, near.0[family], 8080, node);
        }
    }
    c.master.kubectl(&["delete", "namespace", "services", "--wait=false"]);
}

/// It runs on a machine that is no node, under the worker's name, and leads that machine to the API.
fn kube_proxy(c: &Cluster) {
    let (machine, node) = (&c.client, &c.worker.name);
    c.master.sh("kubectl create serviceaccount proxy");
    c.master
        .sh("kubectl create clusterrolebinding proxy --clusterrole=system:node-proxier --serviceaccount=default:proxy");
    let mut kubeconfig: Value =
        serde_json::from_str(&c.master.sh("kubectl config view --minify --flatten -o json")).unwrap();
    kubeconfig["users"][0]["user"] = json!({"token": c.master.sh("kubectl create token proxy").trim()});
    let config = json!({"apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration", "mode": "ipvs",
        "clientConnection": {"kubeconfig": "/run/proxy.conf"}, "conntrack": {"maxPerCore": 0}, "oomScoreAdj": 0});
    std::fs::write(machine.path("/run/proxy.conf"), kubeconfig.to_string()).unwrap();
    std::fs::write(machine.path("/run/proxy.json"), config.to_string()).unwrap();
    machine.sh("nft add table ip kube-proxy && ln -s $(command -v keelson) /var/lib/kube-proxy");
    let flags = format!(
        "--config=/run/proxy.json --hostname-override={node} --master=https://{}:6443",
        c.master.ip
    );
    let pid = machine.sh(&format!("/var/lib/kube-proxy {flags} >/run/proxy.log 2>&1 & echo $!"));

    let answers = |page: &str, text: &str| {
        machine.sh_eventually(&format!("cat /run/proxy.log; {CURL} -ik {page} | grep '{text}'"))
    };
    answers("127.0.0.1:10256/healthz", "200 OK");
    let log = machine.sh("cat /run/proxy.log");
    assert!(log.contains("is served by nftables"), "{log}");
    assert_eq!(
        machine.sh("nft list tables | grep kube-proxy").trim(),
        "table inet kube-proxy"
    );
    let api = c
        .master
        .sh("kubectl get service kubernetes -o jsonpath={.spec.clusterIP}");
    answers(&format!("https://{}/version", api.trim()), "^HTTP/");
    answers("127.0.0.1:10249/proxyMode", "nftables");
    answers(
        "127.0.0.1:10249/metrics",
        "kubeproxy_sync_proxy_rules_duration_seconds_count",
    );
    machine.sh("grep -x 86400 /proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established");
    let taint = format!("kubectl taint node {node} ToBeDeletedByClusterAutoscaler:PreferNoSchedule");
    c.master.sh(&taint);
    answers("127.0.0.1:10256/healthz", "503 Service");
    answers("127.0.0.1:10256/livez", "200 OK");
    c.master.sh(&format!("{taint}-"));

    machine.sh(&format!("kill {pid}"));
    machine.sh_eventually("! ss -Hltn | grep :10256");
    assert!(machine.sh("nft list tables").contains("kube-proxy"));
    machine.keelson(&["kube-proxy", "--cleanup"]);
    assert!(!machine.sh("nft list tables").contains("kube-proxy"));
}
