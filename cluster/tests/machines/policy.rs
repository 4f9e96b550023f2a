//! NetworkPolicy and cluster DNS on two nodes.

use crate::harness::{Case, Cluster, IMAGE, WAIT, eventually, shared};
use serde_json::{Value, json};
use std::net::SocketAddr;

pub fn cases() -> Vec<Case> {
    vec![
        shared("network_policy_isolates_pods_across_nodes", policies),
        shared("dns_follows_its_configmap_on_every_node", dns),
    ]
}

fn pod(namespace: &str, name: &str, node: &str) -> Value {
    let container = json!({
        "name": "main", "image": IMAGE, "ports": [{"name": "http", "containerPort": 8080}],
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 30},
    });
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": namespace, "labels": {"app": name}},
        "spec": {"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [container]},
    })
}

fn policy(name: &str, spec: Value) -> Value {
    let meta = json!({"name": name, "namespace": "policy"});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": meta, "spec": spec})
}

/// Creates the objects, and waits until the pods of the namespace are ready.
fn deploy(c: &Cluster, namespace: &str, items: &[Value]) {
    c.master
        .apply(json!({"apiVersion": "v1", "kind": "List", "items": items}));
    c.master.sh(&format!(
        "kubectl -n {namespace} wait --for=condition=Ready pod --all --timeout=120s"
    ));
}

fn policies(c: &Cluster) {
    let m = &c.master;
    m.create_namespace("policy");
    let app = |name: &str| json!({"matchLabels": {"app": name}});
    let dns = json!({
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}},
        "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}},
    });
    let egress =
        json!([{"to": [dns], "ports": [{"protocol": "UDP", "port": 53}]}, {"to": [{"podSelector": app("web")}]}]);
    let ingress = json!([{"from": [{"podSelector": app("friend")}], "ports": [{"port": "http"}]}]);
    deploy(
        c,
        "policy",
        &[
            policy("all", json!({"podSelector": {}, "egress": egress})),
            policy("web", json!({"podSelector": app("web"), "ingress": ingress})),
            pod("policy", "web", "master"),
            pod("policy", "friend", "worker"),
        ],
    );
    m.sh("kubectl -n policy expose pod web --port 80 --target-port http");
    let fetch = |target: &str, seconds: u8| {
        format!("kubectl -n policy exec friend -- sh -c 'timeout {seconds} wget -qO- http://{target} || echo blocked'")
    };
    let ips = m.sh("kubectl -n policy get pod web -o 'jsonpath={.status.podIPs[*].ip}'");
    let mut targets: Vec<String> = ips
        .split_whitespace()
        .map(|ip| SocketAddr::new(ip.parse().unwrap(), 8080).to_string())
        .collect();
    targets.push("web.policy.svc.cluster.local.".to_owned());
    for target in &targets {
        m.sh_eventually(&format!("{} | grep 'hello from web'", fetch(target, 20)));
    }

    // The very first packet of a new pod is already subject to the policy.
    c.worker.sh_eventually("nft list ruleset | grep 'proto-src 53'");
    let listener = c
        .client
        .in_network(|| std::net::TcpListener::bind((c.client.ip, 0)).unwrap());
    let outside = listener.local_addr().unwrap().to_string();
    listener.set_nonblocking(true).unwrap();
    let mut eager = pod("policy", "eager", "worker");
    let command = json!(["sh", "-c", format!("timeout 1 wget http://{outside}; true")]);
    eager["spec"]["initContainers"] = json!([{"name": "first", "image": IMAGE, "command": command}]);
    deploy(c, "policy", &[eager]);
    assert!(listener.accept().is_err());

    m.sh("kubectl -n policy label pod friend app=stranger --overwrite");
    for target in &targets {
        m.sh_eventually(&format!("{} | grep blocked", fetch(target, 1)));
    }
    m.sh("kubectl -n policy delete networkpolicy --all");
    for node in [m, &c.worker] {
        node.sh_eventually("! nft list tables | grep policy");
    }
    eventually("a connection without policies", WAIT, || {
        m.sh(&fetch(&outside, 1));
        listener.accept().map_err(|error| error.to_string())
    });
    m.sh("kubectl delete namespace policy --wait=false");
}

fn dns(c: &Cluster) {
    let m = &c.master;
    m.create_namespace("dns");
    deploy(c, "dns", &["master", "worker"].map(|node| pod("dns", node, node)));
    let resolves = |query: &str, address: &str| {
        for pod in ["master", "worker"] {
            m.sh_eventually(&format!(
                "kubectl -n dns exec {pod} -- nslookup {query} | grep 'Address: {address}$'"
            ));
        }
    };
    resolves(
        "-type=AAAA kube-dns.kube-system.svc.cluster.local. fd00:10:96::a",
        "fd00:10:96::a",
    );
    // What the proxy of a stock node would choose.
    let slices = "kubectl -n kube-system get endpointslices -l kubernetes.io/service-name=kube-dns";
    let servers = m.sh_eventually(&format!("{slices} -o 'jsonpath={{..addresses[0]}}' | grep ' '"));
    for server in servers.split_whitespace() {
        resolves(
            &format!("-type=A kubernetes.default.svc.cluster.local. {server}"),
            "10.96.0.1",
        );
    }

    let default = m.sh("kubectl -n kube-system get configmap coredns -o 'jsonpath={.data.Corefile}'");
    let configure = |corefile: &str| {
        let patch = json!({"data": {"Corefile": corefile}}).to_string();
        m.kubectl(&["-n", "kube-system", "patch", "configmap", "coredns", "-p", &patch]);
    };
    configure(&format!(
        "{default}\ncorp.test {{\n hosts {{\n 192.0.2.99 git.corp.test\n }}\n}}"
    ));
    resolves("-type=A git.corp.test.", "192.0.2.99");
    configure(". {\n etcd\n}");
    m.sh_eventually(
        "kubectl -n kube-system events --for configmap/coredns | grep 'Corefile:2: .etcd. is not supported'",
    );
    resolves("-type=A git.corp.test.", "192.0.2.99");
    configure(&default);
    m.sh("kubectl delete namespace dns --wait=false");
}
