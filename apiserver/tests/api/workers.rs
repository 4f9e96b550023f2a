//! What `keelson up` adds to upstream's rules: the restriction of workers, and the administrators' group.
use super::harness::{Answer, Cluster, Store, User, until};
use keelson_admission::workers::Workers;
use keelson_apiserver::Options;
use keelson_machinery::patch::merge_patch;
use serde_json::{Value, json};

const NODES: &str = "/api/v1/nodes";
const OWN: &str = "/api/v1/nodes/worker";
const VOLUMES: &str = "/api/v1/persistentvolumes";
const ADMINISTRATORS: &str = "example:admins";

pub fn as_up_does(options: &mut Options) {
    options.access.administrators = Some(ADMINISTRATORS.into());
    options.access.workers = Some(Workers {
        own_node: "master".into(),
        without_renewal: ["shut-out".into()].into(),
        has_foreign_cni: false,
        pod_ranges: vec!["10.244.0.0/16".parse().unwrap()],
        service_ranges: options.service_cidrs.clone(),
    });
}

fn addresses(all: &[&str]) -> Value {
    let all: Value = all
        .iter()
        .map(|a| json!({"type": "InternalIP", "address": a}))
        .collect();
    json!({"status": {"addresses": all}})
}

fn with(mut object: Value, patch: &Value) -> Value {
    merge_patch(&mut object, patch);
    object
}

/// A cluster with the nodes `master` and `worker`, and the worker's client with the rights that a join gives it.
async fn start() -> (Cluster, User) {
    let c = Cluster::start_with(tempfile::tempdir().unwrap(), Store::Embedded, as_up_does).await;
    let (admin, worker) = (c.admin(), c.node("worker"));
    for (name, n) in [("master", 1), ("worker", 2)] {
        let node = json!({"metadata": {"name": name}, "spec": {"podCIDR": format!("10.244.{n}.0/24")}});
        admin
            .create(NODES, with(node, &addresses(&[&format!("192.0.2.{n}")])))
            .await;
    }
    admin
        .create("/api/v1/namespaces", json!({"metadata": {"name": "other"}}))
        .await;
    let rules = json!([{"apiGroups": [""], "resources": ["persistentvolumes"], "verbs": ["*"]},
        {"apiGroups": [""], "resources": ["nodes"], "verbs": ["delete"]}]);
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let role = json!({"metadata": {"name": "worker"}, "rules": rules});
    admin.create(&format!("{rbac}/clusterroles"), role).await;
    let binding = json!({"metadata": {"name": "worker"}, "subjects": [{"kind": "Group", "name": "system:nodes"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "worker"}});
    admin.create(&format!("{rbac}/clusterrolebindings"), binding).await;
    worker.until_code(VOLUMES, 200).await;
    (c, worker)
}

/// `why` is a part of the refusal, or empty if the request must succeed.
#[track_caller]
fn expect(answer: Answer, why: &str, case: &Value) {
    let text = answer.text();
    let is_expected = match why {
        "" => answer.code < 300,
        why => answer.code == 403 && text.contains(why),
    };
    assert!(is_expected, "{case}: expected {why:?}, got {text}");
}

#[tokio::test]
async fn only_a_node_reports_the_result_of_its_command() {
    let (cluster, worker) = start().await;
    let admin = cluster.admin();
    let result = |text: Value| json!({"metadata": {"annotations": {"keelson.io/order-outcome": text}}});
    for path in [OWN.to_owned(), format!("{OWN}/status")] {
        let steps = [
            (&admin, result(json!("forged")), "only the node itself"),
            (&worker, result(json!("failed")), ""),
            (&admin, result(json!("forged")), "only the node itself"),
            (&admin, json!({"metadata": {"labels": {"other": "change"}}}), ""),
            (&admin, result(Value::Null), ""),
        ];
        for (user, patch, refusal) in steps {
            expect(user.patch(&path, "merge", patch.clone()).await, refusal, &patch);
        }
    }
}

#[tokio::test]
async fn a_worker_claims_nothing_of_others_on_its_node() {
    let (c, worker) = start().await;
    let hostname = |name| json!({"metadata": {"labels": {"kubernetes.io/hostname": name}}});
    let many: Vec<String> = (10..20).map(|n| format!("192.0.2.{n}")).collect();
    let cases = [
        (hostname("worker"), ""),
        (hostname("master"), "kubernetes.io/hostname"),
        (json!({"metadata": {"finalizers": ["example.com/stay"]}}), "finalizers"),
        (addresses(&["192.0.2.9", "2001:db8::9", "worker"]), ""),
        (addresses(&["192.0.2.1"]), "of node \\\"master"),
        (addresses(&["::ffff:192.0.2.1"]), "of node \\\"master"),
        (addresses(&["master"]), "not its name"),
        (addresses(&["127.0.0.1"]), "cannot reach"),
        (addresses(&["fe80::1"]), "cannot reach"),
        (addresses(&["10.96.0.1"]), "range of Services"),
        (addresses(&["10.244.1.5"]), "range of pods"),
        (
            addresses(&many.iter().map(String::as_str).collect::<Vec<_>>()),
            "more than 8",
        ),
    ];
    for (patch, why) in &cases {
        // The status subresource can change metadata too.
        let path = format!("{OWN}/status?dryRun=All");
        expect(worker.patch(&path, "merge", patch.clone()).await, why, patch);
    }
    let cordon = |is: bool| json!({"spec": {"unschedulable": is}});
    for (patch, why) in [(cordon(true), ""), (cordon(false), "uncordon")] {
        expect(worker.patch(OWN, "merge", patch.clone()).await, why, &patch);
    }

    c.admin().delete(OWN).await.ok();
    let range = (json!({"spec": {"podCIDR": "10.244.1.0/24"}}), "pod range");
    for (patch, why) in cases.iter().chain([&range]) {
        let node = with(json!({"metadata": {"name": "worker"}}), patch);
        expect(worker.post(&format!("{NODES}?dryRun=All"), node).await, why, patch);
    }
    let own = c
        .node("master")
        .patch("/api/v1/nodes/master/status", "merge", addresses(&["10.244.1.1"]))
        .await;
    assert_eq!(own.code, 200);
}

#[tokio::test]
async fn a_node_that_registers_again_keeps_what_administrators_set() {
    let (c, worker) = start().await;
    let (admin, label) = (c.admin(), "node-restriction.kubernetes.io/untrusted");
    let taint = json!({"key": "quarantine", "value": "yes", "effect": "NoExecute"});
    let set = json!({"metadata": {"labels": {label: "true"}}, "spec": {"unschedulable": true, "taints": [taint]}});
    admin.merge(OWN, set).await;
    let own_taint = with(taint.clone(), &json!({"value": "tolerated"}));
    let fresh = json!({"metadata": {"name": "worker"}, "spec": {"taints": [own_taint]}});
    for (deleter, is_cordoned) in [(&worker, true), (&worker, true), (&admin, false)] {
        deleter.delete(OWN).await.ok();
        let node = worker.create(NODES, fresh.clone()).await;
        assert!(node["spec"]["taints"].as_array().unwrap().contains(&taint), "{node}");
        assert_eq!(node["spec"]["unschedulable"] == true, is_cordoned, "{node}");
        assert_eq!(node["metadata"]["labels"][label] == "true", is_cordoned, "{node}");
    }
    admin.merge(OWN, json!({"spec": {"taints": null}})).await;
    worker.delete(OWN).await.ok();
    let node = worker.create(NODES, json!({"metadata": {"name": "worker"}})).await;
    assert!(!node["spec"].to_string().contains("quarantine"), "{node}");
}

#[tokio::test]
async fn a_record_is_kept_only_for_a_machine_that_may_return() {
    const RECORD: &str = "/api/v1/namespaces/kube-system/configmaps/keelson-removed-node.worker";
    const LAST_SEEN: &str = "keelson.io/last-seen";
    let (c, worker) = start().await;
    let admin = c.admin();
    let delete_with_taints = async |keys: &[&str]| {
        let taints: Value = keys
            .iter()
            .map(|key| json!({"key": key, "effect": "NoSchedule"}))
            .collect();
        admin.merge(OWN, json!({"spec": {"taints": taints}})).await;
        admin.delete(OWN).await.ok();
    };
    delete_with_taints(&["karpenter.sh/disrupted", "ToBeDeletedByClusterAutoscaler"]).await;
    assert_eq!(admin.get(RECORD).await.code, 404);

    worker.create(NODES, json!({"metadata": {"name": "worker"}})).await;
    delete_with_taints(&["quarantine"]).await;
    let last_seen = async || admin.get(RECORD).await.ok()["metadata"]["annotations"][LAST_SEEN].take();
    assert!(last_seen().await.is_string());
    let long_ago = "2020-01-01T00:00:00Z";
    admin
        .merge(RECORD, json!({"metadata": {"annotations": {LAST_SEEN: long_ago}}}))
        .await;
    let key = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::default();
    parameters
        .distinguished_name
        .push(rcgen::DnType::CommonName, "system:node:worker");
    let pem = parameters.serialize_request(&key).unwrap().pem().unwrap();
    let spec = json!({
        "request": k8s_openapi::ByteString(pem.into()),
        "signerName": "kubernetes.io/kube-apiserver-client-kubelet",
        "usages": ["client auth"],
    });
    let requests = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
    worker
        .create(requests, json!({"metadata": {"name": "renewal"}, "spec": spec}))
        .await;
    assert_ne!(last_seen().await, long_ago);
}

#[tokio::test]
async fn a_worker_provisions_only_the_claims_that_were_placed_on_it() {
    let (c, worker) = start().await;
    let affinity = |node| {
        let here = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
        json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}})
    };
    let mut volumes = Vec::new();
    for (name, node) in [("here", Some("worker")), ("there", Some("master")), ("nowhere", None)] {
        let mut claim = json!({
            "metadata": {"name": name, "annotations": {"volume.kubernetes.io/storage-provisioner": "keelson.io/local"}},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}});
        if let Some(node) = node {
            claim["metadata"]["annotations"]["volume.kubernetes.io/selected-node"] = node.into();
        }
        let claim = c
            .admin()
            .create("/api/v1/namespaces/other/persistentvolumeclaims", claim)
            .await;
        let uid = claim["metadata"]["uid"].as_str().unwrap();
        volumes.push(json!({
            "metadata": {"name": format!("pvc-{uid}"), "annotations": {"keelson.io/local-node": "worker"}},
            "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1"}, "local": {"path": "/v"},
                "claimRef": {"namespace": "other", "name": name, "uid": uid}, "nodeAffinity": affinity("worker")}}));
    }
    let own = |patch: Value| with(volumes[0].clone(), &patch);
    let csi = json!({"driver": "d", "volumeHandle": "h"});
    for (volume, why) in [
        (volumes[1].clone(), "has selected it"),
        (volumes[2].clone(), "has selected it"),
        (own(json!({"spec": {"claimRef": null}})), "has selected it"),
        (own(json!({"spec": {"claimRef": {"uid": null}}})), "has selected it"),
        (own(json!({"spec": {"claimRef": {"name": "there"}}})), "has selected it"),
        (
            own(json!({"metadata": {"name": volumes[1]["metadata"]["name"]}})),
            "has selected it",
        ),
        (
            own(json!({"spec": {"nodeAffinity": affinity("master")}})),
            "its own local volumes",
        ),
        (
            own(json!({"spec": {"local": null, "csi": csi}})),
            "its own local volumes",
        ),
        (volumes[0].clone(), ""),
    ] {
        expect(worker.post(VOLUMES, volume.clone()).await, why, &volume);
    }
    let path = format!("{VOLUMES}/{}", volumes[0]["metadata"]["name"].as_str().unwrap());
    for (patch, why) in [
        (json!({"spec": {"claimRef": null}}), "but its finalizers"),
        (
            json!({"spec": {"claimRef": volumes[1]["spec"]["claimRef"]}}),
            "but its finalizers",
        ),
        (json!({"spec": {"storageClassName": "fast"}}), "but its finalizers"),
        (json!({"spec": {"capacity": {"storage": "9Ti"}}}), "but its finalizers"),
        (json!({"metadata": {"labels": {"a": "b"}}}), "but its finalizers"),
        (json!({"metadata": {"finalizers": null}}), ""),
    ] {
        expect(worker.patch(&path, "merge", patch.clone()).await, why, &patch);
    }
    worker.delete(&path).await.ok();
}

#[tokio::test]
async fn a_workers_pods_take_no_traffic_of_others() {
    let (c, worker) = start().await;
    let admin = c.admin();
    let service = json!({"metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}});
    admin.create("/api/v1/namespaces/default/services", service).await;
    let uid = admin.get(OWN).await.ok()["metadata"]["uid"].clone();
    let mirror = async |namespace: &str, app: &str, why: &str| {
        let owner = json!({"apiVersion": "v1", "kind": "Node", "name": "worker", "uid": uid, "controller": true});
        let mirrored = json!({"spec": {"nodeName": "worker"},
            "metadata": {"annotations": {"kubernetes.io/config.mirror": "x"}, "ownerReferences": [owner]}});
        let pod = with(super::pod(app, json!({"app": app})), &mirrored);
        let path = format!("/api/v1/namespaces/{namespace}/pods");
        expect(worker.post(&path, pod.clone()).await, why, &pod);
    };
    mirror("default", "own", "").await;
    mirror("default", "web", "Service \\\"web").await;
    mirror("other", "own", "keelson.io/mirror-pods=true").await;
    let open = json!({"metadata": {"labels": {"keelson.io/mirror-pods": "true"}}});
    admin.merge("/api/v1/namespaces/other", open).await;
    mirror("other", "own", "").await;

    for (ip, why) in [
        ("10.244.2.7", ""),
        ("192.0.2.2", ""),
        ("198.51.100.7", ""),
        ("10.244.1.7", "outside the node's pod range"),
        ("10.96.0.10", "range of Services"),
        ("192.0.2.1", "of node \\\"master"),
        ("127.0.0.1", "cannot reach"),
    ] {
        let patch = json!({"status": {"podIP": ip, "podIPs": [{"ip": ip}]}});
        let path = "/api/v1/namespaces/default/pods/own/status?dryRun=All";
        expect(worker.patch(path, "merge", patch.clone()).await, why, &patch);
    }
}

#[tokio::test]
async fn a_worker_writes_no_event_of_or_about_others() {
    const EVENTS: &str = "/api/v1/namespaces/default/events";
    let (cluster, worker) = start().await;
    let admin = cluster.admin();
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let rule = json!({"apiGroups": ["events.k8s.io"], "resources": ["events"], "verbs": ["*"]});
    let impersonate = json!({"apiGroups": [""], "resources": ["users"], "verbs": ["impersonate"]});
    admin
        .merge(
            &format!("{rbac}/clusterroles/worker"),
            json!({"rules": [rule, impersonate]}),
        )
        .await;
    worker.until_code("/apis/events.k8s.io/v1/events", 200).await;
    admin
        .post(
            "/api/v1/namespaces/default/serviceaccounts",
            json!({"metadata": {"name": "default"}}),
        )
        .await;
    let mut uids = Vec::new();
    for (name, node) in [("own", "worker"), ("foreign", "master"), ("pending", "")] {
        let spec = json!({"nodeName": node, "containers": [{"name": "c", "image": "i"}]});
        let pod = json!({"metadata": {"name": name}, "spec": spec});
        uids.push(admin.create("/api/v1/namespaces/default/pods", pod).await["metadata"]["uid"].clone());
    }
    let about =
        |kind: &str, name: &str, uid: &Value| json!({"kind": kind, "namespace": "default", "name": name, "uid": uid});
    let none = Value::Null;
    let cases = [
        (about("Pod", "own", &uids[0]), "worker", ""),
        (about("Pod", "deleted", &json!("earlier")), "worker", ""),
        (about("Pod", "foreign", &json!("earlier")), "worker", ""),
        (about("Node", "worker", &none), "worker", ""),
        (about("Service", "any", &none), "worker", ""),
        (about("Pod", "foreign", &uids[1]), "worker", "not on it"),
        (about("Pod", "foreign", &none), "worker", "not on it"),
        (about("Pod", "pending", &uids[2]), "worker", "not on it"),
        (about("Node", "master", &none), "worker", "about node"),
        (about("Pod", "own", &uids[0]), "master", "in the name of"),
    ];
    for (subject, host, why) in cases {
        let core = json!({"metadata": {"name": "e"}, "involvedObject": subject, "source": {"host": host}});
        expect(
            worker.post(&format!("{EVENTS}?dryRun=All"), core.clone()).await,
            why,
            &core,
        );
        let newer = json!({
            "metadata": {"name": "e"}, "regarding": subject, "eventTime": "2026-01-01T00:00:00.000000Z", "type": "Normal",
            "reason": "R", "action": "A", "reportingController": "kubelet", "reportingInstance": host,
        });
        let path = "/apis/events.k8s.io/v1/namespaces/default/events?dryRun=All";
        expect(worker.post(path, newer.clone()).await, why, &newer);
    }

    let unnamed = json!({"metadata": {"name": "unnamed"}, "involvedObject": about("Deployment", "any", &none)});
    assert_eq!(worker.create(EVENTS, unnamed).await["source"]["host"], "worker");
    let anonymous = json!({"source": null});
    let response = worker
        .patch(&format!("{EVENTS}/unnamed"), "merge", anonymous.clone())
        .await;
    expect(response, "remove its name", &anonymous);

    let as_proxy = [
        ("impersonate-user", "system:kube-proxy"),
        ("content-type", "application/json"),
    ];
    for (subject, why) in [
        (about("Service", "any", &none), ""),
        (about("Pod", "foreign", &none), "not on it"),
    ] {
        let event = json!({"metadata": {"generateName": "e"}, "involvedObject": subject});
        let response = worker
            .send(http::Method::POST, EVENTS, &as_proxy, event.to_string().into())
            .await;
        expect(response, why, &event);
    }

    let changes_others = "has not written";
    for (name, host, why) in [
        ("a", "worker", ""),
        ("b", "master", changes_others),
        ("c", "", changes_others),
    ] {
        let subject = about("Pod", "own", &uids[0]);
        let event = json!({"metadata": {"name": name}, "involvedObject": subject, "source": {"host": host}});
        admin.create(EVENTS, event.clone()).await;
        let patch = json!({"message": "changed", "source": {"host": "worker"}});
        expect(
            worker.patch(&format!("{EVENTS}/{name}"), "merge", patch).await,
            why,
            &event,
        );
    }
}

#[tokio::test]
async fn the_rights_of_the_administrators_can_be_withdrawn_for_good() {
    let (c, _) = start().await;
    let admin = c.user("jane", &[ADMINISTRATORS]);
    let schemas = "/apis/flowcontrol.apiserver.k8s.io/v1";
    let exempt = admin
        .get(&format!("{schemas}/prioritylevelconfigurations/exempt"))
        .await
        .ok();
    let level = async || admin.get(NODES).await.headers["x-kubernetes-pf-prioritylevel-uid"].clone();
    let exempt = exempt["metadata"]["uid"].as_str().unwrap();
    until("the group is exempt", async || level().await == exempt).await;

    let binding = format!("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/{ADMINISTRATORS}");
    admin.delete(&binding).await.ok();
    admin.until_code(NODES, 403).await;
    let next = c.second_server().await;
    assert_eq!(c.admin().get(&binding).await.code, 404);
    next.shutdown().await;
}
