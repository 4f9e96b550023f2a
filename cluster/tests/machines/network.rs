//! The pod network and LoadBalancer Services.

use crate::harness::{Case, Cluster, IMAGE, Lab, Machine, WAIT, alone, eventually, shared};
use serde_json::json;
use std::net::{IpAddr, SocketAddr};

const FETCH: &str = "timeout 3 busybox wget -Y off -qO-";
/// What Docker leaves, loaded as Debian's `nftables.service` loads its rules.
const DROP_FORWARDED: &str = "nft 'flush ruleset; add table ip filter
    add chain ip filter FORWARD { type filter hook forward priority 0; policy drop; }'";

pub fn cases() -> Vec<Case> {
    vec![
        shared(
            "network: pods and hosts reach remote pods in both families",
            remote_pods,
        ),
        shared(
            "network: a LoadBalancer gets the nodes' addresses, unless its port is taken",
            node_addresses,
        ),
        shared(
            "network: pod-network serves a node that Keelson does not run",
            foreign_node,
        ),
        alone(
            "network: a tunnel beside a firewall, an address that moves, and no trace",
            tunnel_and_range,
        ),
    ]
}

/// Starts the pod `on-NODE` on each node, and returns the pods' addresses.
fn start_pods(master: &Machine, namespace: &str, nodes: &[&Machine]) -> Vec<IpAddr> {
    master.create_namespace(namespace);
    for node in nodes {
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"namespace": namespace, "name": format!("on-{}", node.name), "labels": {"app": "web"}},
            "spec": {"nodeName": node.name, "containers": [{"name": "web", "image": IMAGE}]},
        });
        master.apply(pod);
    }
    master.sh_eventually(&format!("kubectl -n {namespace} wait --for=condition=Ready pod --all"));
    let ips = master.kubectl(&["-n", namespace, "get", "pods", "-o", "jsonpath={..podIPs[*].ip}"]);
    ips.split_whitespace().map(|ip| ip.parse().unwrap()).collect()
}

fn fetch(ip: impl Into<IpAddr>, port: u16) -> String {
    format!("{FETCH} 'http://{}/'", SocketAddr::new(ip.into(), port))
}

/// Applies a Service in the namespace `balancers`.
fn balancer(master: &Machine, name: &str, port: u16, mut spec: serde_json::Value) {
    spec["type"] = "LoadBalancer".into();
    spec["ipFamilyPolicy"] = "PreferDualStack".into();
    spec["selector"] = json!({"app": "web"});
    spec["ports"] = json!([{"port": port, "targetPort": 8080}]);
    let metadata = json!({"namespace": "balancers", "name": name});
    master.apply(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}));
}

/// Waits until the Service has exactly `addresses`, and the finalizer or none.
fn wait_for_status(master: &Machine, name: &str, addresses: &str, has_finalizer: bool) {
    let path = "jsonpath={.status.loadBalancer.ingress[*].ip};{.metadata.finalizers[*]}";
    let finalizer = if has_finalizer {
        "service.kubernetes.io/load-balancer-cleanup"
    } else {
        ""
    };
    let expected = format!("{addresses};{finalizer}");
    eventually(&expected, WAIT, || {
        let found = master.kubectl(&["-n", "balancers", "get", "service", name, "-o", path]);
        if found == expected { Ok(()) } else { Err(found) }
    });
}

fn remote_pods(Cluster { master, worker, .. }: &Cluster) {
    let ips = start_pods(master, "routes", &[master, worker]);
    assert_eq!(ips.len(), 4);
    for ip in ips {
        worker.sh_eventually(&fetch(ip, 8080));
        master.sh_eventually(&format!("kubectl -n routes exec on-master -- {}", fetch(ip, 8080)));
    }
    assert_eq!(worker.sh("ip link show type vxlan"), "");
    assert_eq!(worker.sh("cat /proc/sys/net/ipv6/conf/eth0/accept_ra"), "2\n");
    master.sh("kubectl delete namespace routes --wait=false");
}

fn node_addresses(c: &Cluster) {
    let (master, worker, client) = (&c.master, &c.worker, &c.client);
    start_pods(master, "balancers", &[worker]);
    balancer(
        master,
        "foreign",
        8090,
        json!({"loadBalancerClass": "example.com/other"}),
    );
    balancer(master, "first", 8090, json!({"allocateLoadBalancerNodePorts": false}));
    wait_for_status(
        master,
        "first",
        &format!("{} {} {} {}", master.ip, worker.ip, master.ip6, worker.ip6),
        true,
    );
    for ip in master.ips().into_iter().chain(worker.ips()) {
        assert!(client.sh_eventually(&fetch(ip, 8090)).contains("on-worker"));
    }

    let wait_for_event = |text: &str| master.sh_eventually(&format!("kubectl -n balancers get events | grep '{text}'"));
    balancer(master, "second", 8090, json!({"externalTrafficPolicy": "Local"}));
    wait_for_event("service/second.*8090/TCP of the nodes is used by Service balancers/first");
    balancer(master, "first", 22, json!({}));
    wait_for_event("service/first.*22/TCP of the nodes is used by SSH");
    wait_for_status(master, "first", "", true);
    wait_for_status(master, "second", &format!("{} {}", worker.ip, worker.ip6), true);
    wait_for_status(master, "foreign", "", false);

    master.sh(r#"kubectl -n balancers patch service second -p '{"spec": {"type": "NodePort"}}'"#);
    wait_for_status(master, "second", "", false);
    master.sh("kubectl -n balancers delete services --all; kubectl delete namespace balancers --wait=false");
}

fn foreign_node(Cluster { lab, master, .. }: &Cluster) {
    let stock = lab.add("foreign:2");
    let kubeconfig = master
        .sh("kubectl config view --raw --flatten")
        .replace("127.0.0.1", &master.ip.to_string());
    std::fs::write(stock.path("/run/kubeconfig"), kubeconfig).unwrap();
    let node = json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": stock.name},
        "status": {"addresses": [{"type": "InternalIP", "address": stock.ip}]},
    });
    master.apply(node);
    let command = "keelson pod-network --kubeconfig /run/kubeconfig --cluster-cidr 10.244.0.0/16,fd00:10:244::/56";
    stock.sh(&format!(
        "setsid flock -F /run/agent {command} </dev/null >/run/agent.log 2>&1 & echo $! >/run/agent.pid"
    ));
    stock.sh_eventually("busybox ping -c1 -W1 10.244.0.2; busybox ping -c1 -W1 fd00:10:244::2");
    stock.sh(r#"grep '"mtu": 1450' /etc/cni/net.d/10-keelson.conflist"#);

    master.kubectl(&["delete", "node", &stock.name]);
    master.sh_eventually("! ip link show keelson-vxlan");
    stock.sh(&format!(
        "kill $(cat /run/agent.pid); flock /run/agent {command} --cleanup"
    ));
    assert_eq!(
        stock.sh("ip link show type vxlan; nft list ruleset; find /etc/cni -name '*keelson*'"),
        ""
    );
    stock.power_off();
}

fn tunnel_and_range() {
    let lab = Lab::with_mtu(1300);
    let [a, b, client] = ["a", "b", "client:3"].map(|spec| lab.add(spec));
    let kernel = || a.sh("ip -4 route show table all; ip link show type vxlan; nft list ruleset");
    a.sh(DROP_FORWARDED);
    let before = kernel();
    a.sh("keelson up --vxlan --load-balancer-range 192.0.2.192/28");
    b.join(&a, &[]);
    let on_b = start_pods(&a, "balancers", &[&a, &b])[1];
    let in_pod = |line: &str| a.sh_eventually(&format!("kubectl -n balancers exec on-a -- {line}"));
    assert_eq!(in_pod("cat /sys/class/net/eth0/mtu"), "1250\n");
    for node in [&a, &b] {
        node.sh(DROP_FORWARDED);
        node.sh_eventually("ip route show proto 107 | grep keelson-vxlan");
    }
    in_pod(&format!("ping -c1 -W1 -s 4000 {on_b}"));

    // The label makes b the holder, and the policy keeps each node's traffic on its own pod.
    a.sh("kubectl label node a node.kubernetes.io/exclude-from-external-load-balancers=");
    balancer(
        &a,
        "web",
        80,
        json!({"externalTrafficPolicy": "Local", "loadBalancerIP": "192.0.2.200"}),
    );
    balancer(&a, "other", 80, json!({}));
    wait_for_status(&a, "other", "192.0.2.193", true);
    client.sh_eventually(&format!("{} | grep on-a", fetch([192, 0, 2, 193], 80)));
    let request = fetch([192, 0, 2, 200], 80);
    assert!(client.sh_eventually(&request).contains("on-b"));
    a.sh("kubectl label node a node.kubernetes.io/exclude-from-external-load-balancers-");
    b.power_off();
    assert!(client.sh_eventually(&request).contains("on-a"));

    a.sh("keelson down");
    assert_eq!(kernel(), before);
    a.sh("keelson up --disable load-balancer");
    wait_for_status(&a, "web", "", false);
}
