//! What a kubelet may read and write: its own, and what its pods need.
use super::harness::{Cluster, User, node_of};
use super::*;

const SECRETS: &str = "/api/v1/namespaces/default/secrets";

fn secret(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"k": "v"}})
}

fn with_secret(name: &str) -> Value {
    let mut p = pod(name, json!({}));
    p["spec"]["volumes"] = json!([{"name": "s", "secret": {"secretName": name}}]);
    p
}

async fn bind(admin: &User, pod: &str, node: &str) {
    let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": pod},
        "target": {"kind": "Node", "name": node}});
    admin.create(&format!("{PODS}/{pod}/binding"), binding).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kubelet_reads_at_once_what_its_pods_name_and_nothing_else() {
    let c = Cluster::start().await;
    let admin = c.admin();
    // A server that hears of a binding by its own watch of the store.
    let other = c.second_server().await;
    for i in 0..10 {
        let name = format!("s{i}");
        admin.create(SECRETS, secret(&name)).await;
        admin.create(PODS, with_secret(&name)).await;
        let (path, server) = (format!("{SECRETS}/{name}"), if i % 2 == 0 { &c.server } else { &other });
        let (one, two) = (node_of(server, "n1"), node_of(server, "n2"));
        assert_eq!(one.get(&path).await.code, 403, "before the binding");
        bind(&admin, &name, "n1").await;
        assert_eq!(
            one.get(&path).await.ok()["data"]["k"],
            "dg==",
            "right after the binding"
        );
        let message = two.get(&path).await.refusal(403);
        assert_eq!(
            message,
            format!(
                "secrets {name:?} is forbidden: User \"system:node:n2\" cannot get resource \"secrets\" in API group \"\" \
                 in the namespace \"default\": no relationship found between node 'n2' and this object"
            )
        );
    }
    let one = c.node("n1");
    // The kubelet's watch of a single object.
    let by_name = |name: &str| format!("{SECRETS}?fieldSelector=metadata.name%3D{name}");
    assert_eq!(one.get(&by_name("s1")).await.ok()["items"].as_array().unwrap().len(), 1);
    assert_eq!(one.get(SECRETS).await.err().0, 403);
    assert_eq!(one.get("/api/v1/secrets").await.err().0, 403);
    assert_eq!(one.get("/api/v1/pods?fieldSelector=spec.nodeName%3Dn1").await.code, 200);
    assert_eq!(
        one.get("/api/v1/pods?fieldSelector=spec.nodeName%3Dn2").await.err().0,
        403
    );
    assert_eq!(one.get("/api/v1/nodes").await.err().0, 403);
    // With its pod goes the right.
    admin.delete(&format!("{PODS}/s0?gracePeriodSeconds=0")).await.ok();
    one.until_code(&format!("{SECRETS}/s0"), 403).await;
    other.shutdown().await;
}

#[tokio::test]
async fn a_kubelet_writes_only_what_is_its_own() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let (one, nodes) = (c.node("n1"), "/api/v1/nodes");
    let node = |name: &str, labels: Value| json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}});
    let refused = one.post(nodes, node("n2", json!({}))).await.err();
    let why = "nodes \"n2\" is forbidden: node \"n1\" is not allowed to modify node \"n2\"";
    assert_eq!(refused, (403, why.into()));
    let master = json!({"node-role.kubernetes.io/control-plane": ""});
    let message = one.post(nodes, node("n1", master.clone())).await.refusal(403);
    assert!(
        message.ends_with("set the following labels: node-role.kubernetes.io/control-plane"),
        "{message}"
    );
    one.create(nodes, node("n1", json!({"kubernetes.io/hostname": "n1"})))
        .await;
    let own = format!("{nodes}/n1");
    let labelled = one.patch(&own, "merge", json!({"metadata": {"labels": master}}));
    assert_eq!(labelled.await.err().0, 403);
    let untaint = one.patch(&own, "merge", json!({"spec": {"taints": null}}));
    let why = "nodes \"n1\" is forbidden: node \"n1\" is not allowed to modify taints";
    assert_eq!(untaint.await.refusal(403), why);
    one.merge(&format!("{nodes}/n1/status"), json!({"status": {"phase": "Running"}}))
        .await;

    for (name, on) in [("mine", "n1"), ("other", "n2")] {
        admin.create(PODS, pod(name, json!({}))).await;
        bind(&admin, name, on).await;
    }
    let status = json!({"status": {"phase": "Running"}});
    one.merge(&format!("{PODS}/mine/status"), status.clone()).await;
    let foreign = one.patch(&format!("{PODS}/other/status"), "merge", status).await;
    assert_eq!(foreign.code, 403);
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "other"}});
    let evicted = one.post(&format!("{PODS}/other/eviction"), eviction).await.err();
    let why = "pods \"other\" is forbidden: node n1 can only evict pods with spec.nodeName set to itself";
    assert_eq!(evicted, (403, why.into()));
    let deleted = one.delete(&format!("{PODS}/other")).await.err();
    let why = "pods \"other\" is forbidden: node \"n1\" can only delete pods with spec.nodeName set to itself";
    assert_eq!(deleted, (403, why.into()));
    assert_eq!(one.delete(PODS).await.err().0, 403);
    assert_eq!(one.post(PODS, pod("new", json!({}))).await.err().0, 403);
    let binding =
        json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": "mine"}, "target": {"name": "n1"}});
    assert_eq!(one.post(&format!("{PODS}/mine/binding"), binding).await.err().0, 403);

    let lease =
        |name: &str| json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": name}});
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
    one.create(leases, lease("n1")).await;
    assert_eq!(one.post(leases, lease("n2")).await.err().0, 403);
    one.delete(&format!("{PODS}/mine?gracePeriodSeconds=0")).await.ok();
}

#[tokio::test]
async fn a_kubelet_gets_tokens_for_its_pods_only() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let mut uids = Vec::new();
    for (name, on) in [("mine", "n1"), ("other", "n2")] {
        let made = admin.create(PODS, pod(name, json!({}))).await;
        uids.push(made["metadata"]["uid"].clone());
        bind(&admin, name, on).await;
    }
    let one = c.node("n1");
    admin.create(ACCOUNTS, named("ServiceAccount", "root")).await;
    let ask = |account: &str, spec: Value| {
        let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec});
        let (one, path) = (one.clone(), format!("{ACCOUNTS}/{account}/token"));
        async move { one.post(&path, request).await }
    };
    let bound = |pod: &str, uid: &Value, audiences: Value| {
        let to = json!({"apiVersion": "v1", "kind": "Pod", "name": pod, "uid": uid});
        json!({"audiences": audiences, "boundObjectRef": to})
    };
    let token = ask("default", bound("mine", &uids[0], json!([]))).await.ok();
    assert!(token["status"]["token"].is_string());
    for (account, spec, why) in [
        (
            "root",
            bound("mine", &uids[0], json!([])),
            "no relationship found between node 'n1' and this object",
        ),
        (
            "default",
            json!({"audiences": []}),
            "node requested token not bound to a pod",
        ),
        (
            "default",
            bound("other", &uids[1], json!([])),
            "bound to a pod scheduled on a different node",
        ),
        (
            "default",
            bound("mine", &uids[1], json!([])),
            "does not match the UID in record",
        ),
        (
            "default",
            bound("mine", &uids[0], json!(["vault"])),
            "audience \"vault\" not found in pod spec volume",
        ),
    ] {
        ask(account, spec).await.assert_refused(403, why);
    }
}

/// The server decodes only some fields of the pod for this check, so each way to name an audience has a case.
#[tokio::test]
async fn a_kubelet_gets_tokens_for_the_audiences_that_its_pods_volumes_name() {
    let cluster = Cluster::start().await;
    let admin = cluster.admin();
    let kubelet = cluster.node("n1");
    for (driver, audience) in [("store.example.com", "store"), ("ebs.csi.aws.com", "cloud")] {
        let driver = json!({"metadata": {"name": driver}, "spec": {"tokenRequests": [{"audience": audience}]}});
        admin.create("/apis/storage.k8s.io/v1/csidrivers", driver).await;
    }
    let volume = json!({"metadata": {"name": "disk"}, "spec": {
        "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"},
        "csi": {"driver": "store.example.com", "volumeHandle": "disk"},
    }});
    admin.create("/api/v1/persistentvolumes", volume).await;
    let claim_spec = json!({
        "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "volumeName": "disk",
    });
    for name in ["claim", "ephemeral-data"] {
        let claim = json!({"metadata": {"name": name}, "spec": claim_spec});
        admin
            .create("/api/v1/namespaces/default/persistentvolumeclaims", claim)
            .await;
    }

    let projected = json!({"sources": [{"serviceAccountToken": {"audience": "vault", "path": "token"}}]});
    for (field, source, wanted_audience) in [
        ("projected", projected, "vault"),
        ("csi", json!({"driver": "store.example.com"}), "store"),
        ("persistentVolumeClaim", json!({"claimName": "claim"}), "store"),
        (
            "ephemeral",
            json!({"volumeClaimTemplate": {"spec": claim_spec}}),
            "store",
        ),
        ("awsElasticBlockStore", json!({"volumeID": "disk"}), "cloud"),
    ] {
        let name = field.to_lowercase();
        let mut pod = pod(&name, json!({}));
        pod["spec"]["nodeName"] = "n1".into();
        pod["spec"]["volumes"] = json!([{"name": "data", field: source}]);
        let pod = admin.create(PODS, pod).await;
        let reference = json!({"apiVersion": "v1", "kind": "Pod", "name": name, "uid": pod["metadata"]["uid"]});
        for audience in ["vault", "store", "cloud"] {
            let request = json!({"spec": {"audiences": [audience], "boundObjectRef": reference}});
            let response = kubelet.post(&format!("{ACCOUNTS}/default/token"), request).await;
            if audience == wanted_audience {
                assert_eq!(response.code, 201, "{field}");
            } else {
                response.assert_refused(403, "not found in pod spec volume");
            }
        }
    }
}
