//! Components as processes of their own: the API server on a datastore that is another process, the scheduler and
//! the controller manager with a kubeconfig, and a real kubectl.
#![allow(clippy::unwrap_used)]

#[path = "../certificates/mod.rs"]
mod certificates;
mod controller_manager;
#[path = "../../../kvstore/server/tests/common/free.rs"]
mod free;
mod kubelet;
mod plane;
mod scale;
mod sign_in;
mod tls;
mod yaml;

use plane::{Plane, eventually, keelson, port};

#[test]
fn an_api_server_and_schedulers_run_on_a_store_of_their_own() {
    let plane = Plane::ours();
    let ports = [port(), port()];
    let schedulers = ports.map(|port| {
        plane.component(
            "kube-scheduler",
            port,
            "--leader-elect --profiling=false --kube-api-qps=100 -v=2",
        )
    });
    let objects = serde_json::json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"},
            "status": {"allocatable": {"cpu": "2", "memory": "4Gi", "pods": "10"}}},
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default", "namespace": "default"}},
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "namespace": "default"},
            "spec": {
                // A new Node is tainted until it is ready, and no kubelet makes this one so.
                "tolerations": [{"operator": "Exists"}],
                "containers": [{"name": "c", "image": "x", "resources": {"requests": {"cpu": "1"}}}]}},
    ]});
    plane.create(&objects);
    plane.until("get pod p -o jsonpath={.spec.nodeName}", "n1");
    let leader = ports[plane.leader("kube-scheduler", &schedulers)];
    // The authority of this certificate comes from the API server.
    let scheduled = r#"scheduler_schedule_attempts_total{profile="default-scheduler",result="scheduled"} 1"#;
    let metrics = plane.answers(leader, "/metrics", &["--cert", "monitor.pem"], scheduled);
    for series in [
        r#"scheduler_pending_pods{queue="active"} 0"#,
        "scheduler_pod_scheduling_sli_duration_seconds_count{",
        r#"leader_election_master_status{name="kube-scheduler"} 1"#,
    ] {
        assert!(metrics.contains(series), "{series}: {metrics}");
    }
    plane.run("create clusterrole configz --verb=get --non-resource-url=/configz");
    plane.run("create clusterrolebinding configz --clusterrole=configz --group=system:monitoring");
    eventually(
        "the settings",
        &mut plane.curl(leader, "/configz", &["--cert", "monitor.pem"]),
        |out| out.contains(r#""leaseDuration":"600s""#) && out.contains("PodTopologySpread"),
    );

    plane.run("run intolerant --image=x");
    plane.explains(
        "pod intolerant",
        "n1    TaintToleration: node(s) had untolerated taint(s)",
    );
    plane.explains("pod/p", "Pod default/p is bound to n1");
    plane.explains("pod p -n default -o json", r#""TaintToleration": 300"#);
}

#[test]
fn objects_are_stored_below_the_etcd_prefix() {
    let plane = Plane::start(keelson().args(["kube-apiserver", "--etcd-prefix=/tenant"]));
    plane.run("create configmap a");
    plane.run("create configmap b");
    plane.until("get configmaps --chunk-size=1 -o name", "configmap/a\nconfigmap/b");
    let keys = plane.stored_keys();
    assert!(keys.iter().any(|key| key == "/tenant/configmaps/default/a"), "{keys:?}");
    assert!(keys.iter().all(|key| key.starts_with("/tenant/")), "{keys:?}");
}

#[test]
fn flags_that_are_not_honoured_are_errors() {
    let said = |args: &[&str]| {
        let out = keelson().args(args).output().unwrap();
        assert!(!out.status.success());
        String::from_utf8_lossy(&out.stderr).into_owned()
    };
    let unknown = said(&["kube-scheduler", "--kubeconfig=x", "--feature-gates=A=true"]);
    assert!(unknown.contains("unrecognized feature gate: A"), "{unknown}");
    let timing = said(&["kube-scheduler", "--kubeconfig=x", "--leader-elect-lease-duration=5s"]);
    assert!(
        timing.contains("must be greater than --leader-elect-renew-deadline"),
        "{timing}"
    );
    assert!(said(&["kube-apiserver"]).contains("--etcd-servers"));
}
