//! `kube-controller-manager` with kubeadm's command line, on our API server and on a stock one.

use crate::plane::{Plane, keelson, port};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::process::Command;

const NAME: &str = "kube-controller-manager";
const KUBEADM: &str = "--allocate-node-cidrs=true --client-ca-file=ca.crt --cluster-cidr=10.244.0.0/16,fd00::/48
    --cluster-name=kubernetes --cluster-signing-cert-file=ca.crt --cluster-signing-key-file=ca.key
    --controllers=*,bootstrapsigner,tokencleaner --leader-elect=true --requestheader-client-ca-file=front-proxy-ca.crt
    --root-ca-file=ca.crt --service-account-private-key-file=sa.key --service-cluster-ip-range=10.244.0.0/23
    --use-service-account-credentials=true";
const MONITOR: &[&str] = &["--cert", "monitor.pem"];
const PODS: &str = "-n shop get pods -o jsonpath={.items[*].kind}";

#[test]
fn every_flag_of_the_stock_program_is_known() {
    let stock = std::env::var_os("KUBE_CONTROLLER_MANAGER")
        .expect("set KUBE_CONTROLLER_MANAGER to what `bench/peers/build kube-controller-manager` prints");
    let help = String::from_utf8(Command::new(stock).arg("--help").output().unwrap().stdout).unwrap();
    let flags: Vec<&str> = help
        .lines()
        .filter_map(|l| l.strip_prefix("      --")?.split(' ').next())
        .collect();
    assert!(flags.len() > 100, "{help}");
    let is_unknown = |flag: &&str| {
        let out = keelson()
            .args([NAME, &format!("--{flag}=1"), "--help"])
            .output()
            .unwrap();
        String::from_utf8_lossy(&out.stderr).contains("unexpected argument")
    };
    assert!(is_unknown(&"made-up"));
    assert_eq!(flags.into_iter().filter(is_unknown).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn it_manages_a_cluster_on_our_api_server() {
    manage(&Plane::ours());
}

#[test]
fn it_manages_a_cluster_on_a_stock_api_server() {
    let stock = std::env::var_os("KUBE_APISERVER")
        .expect("set KUBE_APISERVER to what `bench/peers/build kube-apiserver` prints");
    manage(&Plane::start(&mut Command::new(stock)));
}

fn manage(plane: &Plane) {
    let first_port = port();
    let mut first = [plane.component(NAME, first_port, KUBEADM)];
    plane.leader(NAME, &first);
    let second_port = port();
    let second = [plane.component(NAME, second_port, KUBEADM)];

    plane.create(&json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}}));
    plane.until("get node n1 -o jsonpath={.spec.podCIDRs[*]}", "10.244.2.0/24 fd00::/64");
    plane.run("create namespace shop");
    plane.until(
        "-n shop get configmaps,serviceaccounts -o name",
        "configmap/kube-root-ca.crt\nserviceaccount/default",
    );
    plane.run("-n shop create deployment web --image=web --replicas=2");
    plane.until(PODS, "Pod Pod");
    plane.run("-n kube-system get serviceaccount replicaset-controller");
    the_port_is_guarded(plane, first_port);

    let scrape = |port, series: &str| plane.answers(port, "/metrics", MONITOR, series);
    let waiting = scrape(second_port, "master_status{name=\"kube-controller-manager\"} 0");
    assert!(!waiting.contains("workqueue"), "only the leader works");
    scrape(first_port, "master_status{name=\"kube-controller-manager\"} 1");
    scrape(first_port, "rest_client_requests_total{code=\"201\",host=\"127.0.0.1:");
    let before = scrape(first_port, "workqueue_adds_total{name=\"deployment\"}");
    assert!(!before.contains("disruption"), "no budget, no controller");
    plane.run("-n shop create pdb web --selector=app=web --min-available=1");
    plane.until("-n shop get pdb web -o jsonpath={.status.expectedPods}", "2");
    scrape(first_port, ",name=\"disruption-controller\"} 1");

    // The Lease outlasts this test, so the second leads only if the first gives it up.
    kill_process(Pid::from_child(&first[0].0), Signal::TERM).unwrap();
    assert!(first[0].0.wait().unwrap().success());
    plane.leader(NAME, &second);
    plane.run("-n shop scale deployment web --replicas=3");
    plane.until(PODS, "Pod Pod Pod");
    plane.run("-n shop delete deployment web");
    plane.until(PODS, "");
    plane.run("delete namespace shop --timeout=2m");
    plane.until("-n shop get pdb -o name", "");
    for log in plane.logs(NAME) {
        assert!(log.contains("--cluster-name has no effect"), "{log}");
        assert!(!log.contains(" ERROR "), "{log}");
    }
}

fn the_port_is_guarded(plane: &Plane, port: u16) {
    let (plain, prometheus) = (plane.bearer("plain"), plane.bearer("prometheus"));
    plane.run("create clusterrolebinding p --clusterrole=system:monitoring --serviceaccount=default:prometheus");
    let naming = |certificate| ["--cert", certificate, "-H", "X-Remote-User: jane"];
    let cases: [(&str, &[&str], &str); 12] = [
        ("/healthz", &[], "ok"),
        ("/metrics", &[], r#"system:anonymous\" cannot get"#),
        ("/metrics", &["-H", "Authorization: Bearer wrong"], "\"code\":401"),
        ("/metrics", &["-H", &plain], r#"plain\" cannot get"#),
        ("/metrics", &["-H", &prometheus], "kubernetes_build_info{"),
        (
            "/metrics",
            &["-H", "Authorization: Bearer admin-token"],
            "kubernetes_build_info{",
        ),
        ("/metrics", MONITOR, "process_resident_memory_bytes"),
        ("/configz", MONITOR, r#"monitor\" cannot get"#),
        ("/configz", &["--cert", "admin.pem"], "\"ClusterCIDR\":\"10.244.0.0/16,"),
        // A proxy may name users and is none itself; a user may name nobody.
        ("/configz", &naming("proxy.pem"), r#"jane\" cannot get"#),
        ("/configz", &["--cert", "proxy.pem"], r#"system:anonymous\" cannot get"#),
        ("/configz", &naming("monitor.pem"), r#"monitor\" cannot get"#),
    ];
    for (path, args, wanted) in cases {
        plane.answers(port, path, args, wanted);
    }
}
