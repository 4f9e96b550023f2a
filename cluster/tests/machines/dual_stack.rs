//! The addresses of nodes, pods and Services in both IP families.

use crate::harness::{Case, IMAGE, Lab, Machine, alone, shared};
use serde_json::json;
use std::net::{IpAddr, SocketAddr};

pub fn cases() -> Vec<Case> {
    vec![
        shared("dual stack: IPv4 first", |c| {
            check(&c.master, &c.worker, c.worker.ips())
        }),
        alone("dual stack: IPv6 first", || {
            let lab = Lab::new();
            let a = lab.add("a");
            a.sh(
                "keelson up --cluster-cidr fd00:10:244::/56,10.244.0.0/16 --service-cidr fd00:10:96::/112,10.96.0.0/16",
            );
            check(&a, &a, [a.ip6.into(), a.ip.into()]);
        }),
    ]
}

/// Starts the pod and the Service `web`. The pod has its addresses in variables.
fn start_web(master: &Machine, node: &Machine) {
    master.create_namespace("dual");
    let metadata = json!({"namespace": "dual", "name": "web", "labels": {"app": "web"}});
    let env = ["podIPs", "hostIPs"]
        .map(|name| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": format!("status.{name}")}}}));
    let probe = json!({"httpGet": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 30});
    let pod = json!({"nodeName": node.name,
        "containers": [{"name": "web", "image": IMAGE, "env": env, "readinessProbe": probe}]});
    let service = json!({"ipFamilyPolicy": "RequireDualStack", "selector": {"app": "web"}, "ports": [{"port": 8080}]});
    for (kind, spec) in [("Pod", pod), ("Service", service)] {
        master.apply(json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec}));
    }
    master.sh_eventually("kubectl -n dual wait --for=condition=Ready pod/web");
}

/// `node_ips` are in the order that every list must have.
fn check(master: &Machine, node: &Machine, node_ips: [IpAddr; 2]) {
    start_web(master, node);
    let pair = |listed: String| -> [IpAddr; 2] {
        let ips: Vec<IpAddr> = listed.trim().split([' ', ',']).map(|ip| ip.parse().unwrap()).collect();
        assert!(
            ips.iter().map(IpAddr::is_ipv4).eq(node_ips.map(|ip| ip.is_ipv4())),
            "{listed}"
        );
        [ips[0], ips[1]]
    };
    let field =
        |object: &str, path: &str| pair(master.sh(&format!("kubectl -n dual get {object} -o 'jsonpath={{{path}}}'")));
    let in_pod = |line: &str| master.sh_eventually(&format!("kubectl -n dual exec web -- sh -c '{line}'"));

    let internal = r#".status.addresses[?(@.type=="InternalIP")].address"#;
    assert_eq!(field(&format!("node/{}", node.name), internal), node_ips);
    assert_eq!(field("pod/web", ".status.hostIPs[*].ip"), node_ips);
    assert_eq!(pair(in_pod("echo $hostIPs")), node_ips);
    let pod_ips = field("pod/web", ".status.podIPs[*].ip");
    assert_eq!(pair(in_pod("echo $podIPs")), pod_ips);
    let hosts = in_pod("cat /etc/hosts");
    assert!(
        pod_ips.iter().all(|ip| hosts.contains(&format!("{ip}\tweb"))),
        "{hosts}"
    );

    for ip in field("service/web", ".spec.clusterIPs[*]") {
        let url = format!("http://{}/", SocketAddr::new(ip, 8080));
        let page = master.sh_eventually(&format!("timeout 3 busybox wget -Y off -qO- '{url}'"));
        assert!(page.contains("hello from web"), "{page}");
    }
    master.sh("kubectl delete namespace dual --wait=false");
}
