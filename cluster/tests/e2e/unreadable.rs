//! One object costs only itself, and `keelson status` shows what the components cannot read or list.

use crate::harness::{Cluster, Flow, WAIT, cluster_flow, eventually, flow};
use serde_json::{Value, json};

pub fn flows() -> Vec<Flow> {
    vec![
        cluster_flow("unreadable: objects with the first and last times work", extreme_times),
        flow(
            "unreadable: status names a damaged pod, which keeps running",
            damaged_pod,
        ),
        flow("unreadable: a component that cannot list is unhealthy", cannot_list),
    ]
}

fn pod_spec() -> Value {
    json!({"terminationGracePeriodSeconds": 1, "containers": [{"name": "c", "image": "localhost/keelson/demo:1.0"}]})
}

/// Waits until the status of `component` is as `wanted` says.
fn status_of(c: &Cluster, component: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    eventually(&format!("the status of {component}"), WAIT, || {
        let status = c.status()["components"][component].take();
        if wanted(&status) {
            Ok(status)
        } else {
            Err(status.to_string())
        }
    })
}

fn extreme_times(c: &Cluster) {
    c.kubectl("create namespace times");
    for (n, time) in [
        "0000-01-01T00:00:00Z",
        "9999-12-31T23:59:59Z",
        "9999-12-31T23:59:59-23:00",
    ]
    .iter()
    .enumerate()
    {
        let name = format!("t{n}");
        let (metadata, labels) = (json!({"name": name, "namespace": "times"}), json!({"app": name}));
        let template = json!({"metadata": {"labels": labels, "creationTimestamp": time}, "spec": pod_spec()});
        let spec = json!({"selector": {"matchLabels": labels}, "template": template});
        c.create(&json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}));
        c.kubectl(&format!("-n times rollout status deployment/{name} --timeout=90s"));
        let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod_spec()});
        pod["metadata"]["managedFields"] = json!([{"manager": "m", "operation": "Update", "apiVersion": "v1", "time": time,
            "fieldsType": "FieldsV1", "fieldsV1": {"f:metadata": {"f:annotations": {"f:z": {}}}}}]);
        c.create(&pod);
        c.kubectl(&format!("-n times wait --for=condition=Ready pod/{name} --timeout=90s"));
    }
    c.kubectl("get deployments --all-namespaces");
    assert_eq!(c.status()["ready"], true);
    c.kubectl("delete namespace times --timeout=90s");
}

fn damaged_pod(c: &Cluster) {
    let metadata = json!({"name": "damaged"});
    c.create(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod_spec()}));
    c.kubectl("wait --for=condition=Ready pod/damaged --timeout=90s");
    let node = c.get("pod damaged")["spec"]["nodeName"].take();
    let pods = format!("get --raw /api/v1/nodes/{}/proxy/pods", node.as_str().unwrap());
    let is_on_node = || c.kubectl(&pods).contains("\"damaged\"");
    crate::store::ok(
        c,
        &["put", &format!("/registry/pods/{}/damaged", c.namespace), "garbage"],
    );
    for component in ["kubelet", "scheduler", "controller-manager"] {
        let status = status_of(c, component, |status| status["unreadableCount"] == 1);
        let object = &status["unreadable"][0];
        assert_eq!(
            [&object["resource"], &object["namespace"], &object["name"]],
            ["pods", &c.namespace, "damaged"]
        );
        assert_eq!(status["healthy"], true);
    }
    let text = c.keelson(&["status"]);
    assert!(
        text.ok && text.out.contains(&format!("pods {}/damaged: ", c.namespace)),
        "{text:?}"
    );
    let events = "get events --field-selector=reason=Unreadable,involvedObject.name=damaged";
    c.await_output(events, |events| events.contains("Warning"));
    assert!(is_on_node());
    c.kubectl("delete pod damaged");
    status_of(c, "kubelet", |status| status["unreadableCount"] == 0);
    eventually("the pod ends", WAIT, || {
        if is_on_node() { Err("it runs".into()) } else { Ok(()) }
    });
}

/// The engine of network policies lists pods once the cluster has a policy.
fn cannot_list(c: &Cluster) {
    let role = "patch clusterrole keelson:network-policy --type=json -p";
    let allow = |resources: Value| {
        let patch = json!([{"op": "replace", "path": "/rules/0/resources", "value": resources}]);
        c.kubectl(&format!("{role} {patch}"))
    };
    allow(json!(["namespaces"]));
    let spec = json!({"podSelector": {"matchLabels": {"app": "none"}}});
    c.create(&json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": {"name": "first"}, "spec": spec}));
    let status = status_of(c, "network-policy", |status| status["healthy"] == false);
    let text = c.keelson(&["status"]);
    allow(json!(["pods", "namespaces"]));
    assert!(
        status["message"].as_str().unwrap().starts_with("cannot list pods: "),
        "{status}"
    );
    assert!(!text.ok && text.out.contains("cannot list pods"), "{text:?}");
    status_of(c, "network-policy", |status| status["healthy"] == true);
    c.kubectl("delete networkpolicy first");
}
