//! Writes that begin with the cached object, and renewals without a tree, have the outcome of the ordinary way.
use super::harness::{Answer, Cluster, JSON, PROTOBUF, User, protobuf};
use super::lagging_storage::Lagging;
use super::{CONFIG_MAPS, PODS, config_map, pod};
use http::Method;
use serde_json::{Value, json};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
const MERGE: &str = "application/merge-patch+json";
const EARLY: &str = "2026-01-02T03:04:05.000000Z";
const LATE: &str = "2026-01-02T03:04:15.999999Z";

#[tokio::test]
async fn an_outdated_cache_changes_no_response() {
    let cluster = Cluster::start().await;
    let store = Lagging::delayed(cluster.storage(), Duration::ZERO);
    let server = cluster.server_with(store.clone(), |_| {}).await.unwrap();
    let (other, behind) = (cluster.admin(), User(server.transport("admin", &["system:masters"])));
    let cache = async |collection: &str, object| {
        let created = other.create(collection, object).await;
        behind.get(collection).await.ok();
        (
            format!("{collection}/{}", keelson_machinery::meta::name(&created)),
            created,
        )
    };
    let (path, _) = cache(CONFIG_MAPS, config_map("current", json!({}))).await;
    behind.merge(&path, json!({"data": {"a": "1"}})).await;
    assert!(!store.read_keys.lock().iter().any(|key| key.ends_with(b"/current")));

    // The cache has `a: 1`, and the store `a: 2`.
    for case in 0..8 {
        let (path, old) = cache(CONFIG_MAPS, config_map(&format!("c{case}-unseen"), json!({"a": "1"}))).await;
        let new = other.merge(&path, json!({"data": {"a": "2"}})).await;
        let test = |value| {
            behind.patch(
                &path,
                "json",
                json!([{"op": "test", "path": "/data/a", "value": value}]),
            )
        };
        match case {
            0 => assert_eq!(
                behind.merge(&path, json!({"data": {"b": "3"}})).await["data"],
                json!({"a": "2", "b": "3"})
            ),
            1 => assert_eq!(
                behind.merge(&path, json!({"data": {"a": "1"}})).await,
                other.get(&path).await.ok()
            ),
            2 => assert_eq!(behind.merge(&path, new.clone()).await, new),
            3 => assert_eq!((test("1").await.code, test("2").await.code), (422, 200)),
            4 => assert_eq!(behind.put(&path, old).await.code, 409),
            5 => assert_eq!(behind.patch(&path, "merge", old).await.code, 409),
            6 => assert_eq!(behind.put(&path, new.clone()).await.ok(), new),
            _ => {
                other.delete(&path).await.ok();
                assert_eq!((behind.put(&path, old).await.code, test("1").await.code), (404, 404));
            }
        }
    }

    let mut gated = pod("p-unseen", json!({}));
    gated["spec"]["schedulingGates"] = json!([{"name": "wait"}]);
    let (path, _) = cache(PODS, gated).await;
    other.merge(&path, json!({"spec": {"schedulingGates": null}})).await;
    behind
        .create(
            &format!("{path}/binding"),
            json!({"metadata": {"name": "p-unseen"}, "target": {"name": "n"}}),
        )
        .await;

    let (path, _) = cache(LEASES, lease("n-unseen")).await;
    other.merge(&path, json!({"spec": {"leaseTransitions": 7}})).await;
    assert_eq!(
        behind.merge(&path, renewal("n-unseen", LATE)).await["spec"]["leaseTransitions"],
        7
    );
}

fn renewal(node: &str, time: &str) -> Value {
    json!({"spec": {"holderIdentity": node, "leaseDurationSeconds": 40, "renewTime": time}})
}

fn lease(node: &str) -> Value {
    json!({"metadata": {"name": node}, "spec": renewal(node, EARLY)["spec"]})
}

async fn plain_renewals(cluster: &Cluster) -> usize {
    let page = cluster.admin().metrics().await;
    page.lines()
        .find_map(|line| {
            line.strip_prefix("keelson_apiserver_plain_renewals_total ")?
                .parse()
                .ok()
        })
        .unwrap()
}

/// Without what differs between any two runs.
fn comparable(answer: &Answer) -> (u16, Value) {
    let mut object = answer.json();
    for path in [
        "uid",
        "resourceVersion",
        "creationTimestamp",
        "managedFields/0/time",
        "managedFields/1/time",
    ] {
        object.pointer_mut(&format!("/metadata/{path}")).map(Value::take);
    }
    (answer.code, object)
}

#[tokio::test]
async fn a_renewal_stores_the_same_either_way() {
    let cluster = Cluster::start().await;
    let (node, path) = (cluster.node("n"), format!("{LEASES}/n"));
    // An edit of the request, its user agent, and whether it is a plain renewal.
    let cases = [
        ("", "", "kubelet", true),
        (".999999", ".000000", "kubelet", true),
        ("", "", "other", false),
        (LATE, EARLY, "kubelet", false),
        (LATE, "0001-01-01T00:00:00.000000Z", "kubelet", false),
        (":40,", ":41,", "kubelet", false),
        (":40,", ":0,", "kubelet", false),
        ("Identity\":\"n", "Identity\":\"m", "kubelet", false),
        ("\"spec\":{", "\"spec\":{\"leaseTransitions\":1,", "kubelet", false),
    ];
    for (from, to, agent, is_plain) in cases {
        for form in [MERGE, JSON, PROTOBUF] {
            let (mut outcomes, before) = (Vec::new(), plain_renewals(&cluster).await);
            for query in ["", "?fieldValidation=Warn"] {
                let created = node.post(&format!("{LEASES}?fieldManager=kubelet"), lease("n")).await;
                let (method, text) = match form {
                    MERGE => (Method::PATCH, renewal("n", LATE).to_string()),
                    _ => (Method::PUT, created.text().replace(EARLY, LATE)),
                };
                let text = text.replace(from, to);
                let body = if form == PROTOBUF {
                    protobuf(&text.parse().unwrap())
                } else {
                    text.into()
                };
                let answer = node
                    .send(
                        method,
                        &format!("{path}{query}"),
                        &[("content-type", form), ("user-agent", agent)],
                        body,
                    )
                    .await;
                outcomes.push([answer, node.get(&path).await].each_ref().map(comparable));
                node.delete(&path).await.ok();
            }
            assert_eq!(outcomes[0], outcomes[1], "{form} {to}");
            assert_eq!(
                plain_renewals(&cluster).await - before,
                usize::from(is_plain),
                "{form} {to}"
            );
        }
    }
}

#[tokio::test]
async fn a_renewal_passes_admission() {
    let cluster = Cluster::start().await;
    let (admin, node, path) = (cluster.admin(), cluster.node("n"), format!("{LEASES}/n"));
    node.create(LEASES, lease("n")).await;
    let authorized = cluster.user("system:node:m", &["system:nodes", "system:masters"]);
    authorized
        .patch(&path, "merge", renewal("n", LATE))
        .await
        .assert_refused(403, "the same name");
    for (resource, time, code) in [("pods", LATE, 200), ("leases", EARLY, 422)] {
        let policies = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic";
        let rule = json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["UPDATE"], "resources": [resource]});
        let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}]});
        for (ending, spec) in [
            ("ies", policy),
            (
                "ybindings",
                json!({"policyName": resource, "validationActions": ["Deny"]}),
            ),
        ] {
            admin
                .create(
                    &format!("{policies}{ending}"),
                    json!({"metadata": {"name": resource}, "spec": spec}),
                )
                .await;
        }
        assert_eq!(node.patch(&path, "merge", renewal("n", time)).await.code, code);
        assert_eq!(plain_renewals(&cluster).await, 1);
    }
}

#[tokio::test]
async fn admission_reads_the_cache_but_never_misses_a_write_of_its_own_server() {
    const ACCOUNTS: &str = "/api/v1/namespaces/n-late/serviceaccounts";
    let cluster = Cluster::start().await;
    let store = Lagging::delayed(cluster.storage(), Duration::from_millis(50));
    let server = cluster.server_with(store.clone(), |_| {}).await.unwrap();
    let user = User(server.transport("admin", &["system:masters"]));
    user.create("/api/v1/namespaces", json!({"metadata": {"name": "n-late"}}))
        .await;
    user.create(ACCOUNTS, json!({"metadata": {"name": "a-unseen"}})).await;
    for collection in ["/api/v1/namespaces", ACCOUNTS] {
        user.get(collection).await.ok();
    }
    let create = async |name| {
        let mut pod = pod(name, json!({}));
        pod["spec"]["serviceAccountName"] = "a-unseen".into();
        user.post("/api/v1/namespaces/n-late/pods", pod).await.code
    };
    store.read_keys.lock().clear();
    assert_eq!(create("first").await, 201);
    let is_of_admission = |key: &Vec<u8>| key.ends_with(b"/a-unseen") || key.ends_with(b"/n-late");
    assert!(!store.read_keys.lock().iter().any(is_of_admission));
    user.delete(&format!("{ACCOUNTS}/a-unseen")).await.ok();
    assert_eq!(create("second").await, 403);
    user.delete("/api/v1/namespaces/n-late").await.ok();
    assert_eq!(user.post(ACCOUNTS, json!({"metadata": {"name": "b"}})).await.code, 403);
}

#[tokio::test]
async fn a_changed_account_or_priority_class_binds_the_next_pod() {
    const CLASSES: &str = "/apis/scheduling.k8s.io/v1/priorityclasses";
    const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
    let cluster = Cluster::start().await;
    let store = Lagging::delayed(cluster.storage(), Duration::ZERO);
    let server = cluster.server_with(store.clone(), |_| {}).await.unwrap();
    let user = User(server.transport("admin", &["system:masters"]));
    user.create(ACCOUNTS, json!({"metadata": {"name": "app"}})).await;
    for round in 1..=3 {
        let secrets = json!([{"name": format!("secret-{round}")}]);
        user.merge(&format!("{ACCOUNTS}/app"), json!({"imagePullSecrets": secrets}))
            .await;
        user.create(CLASSES, json!({"metadata": {"name": "urgent"}, "value": round}))
            .await;
        // The first pod may come before the cache has these writes. After a list it has them.
        for is_cached in [false, true] {
            let mut pod = pod(&format!("pod-{round}-{is_cached}"), json!({}));
            pod["spec"]["serviceAccountName"] = "app".into();
            pod["spec"]["priorityClassName"] = "urgent".into();
            store.read_keys.lock().clear();
            let created = user.create(PODS, pod).await;
            assert_eq!(created["spec"]["priority"], round);
            assert_eq!(created["spec"]["imagePullSecrets"], secrets);
            assert!(!(is_cached && store.read_keys.lock().iter().any(|key| key.ends_with(b"/urgent"))));
            user.get(CLASSES).await.ok();
            user.get(ACCOUNTS).await.ok();
        }
        user.delete(&format!("{CLASSES}/urgent")).await.ok();
    }
}

#[tokio::test]
async fn only_the_event_of_a_workers_own_cached_pod_needs_no_read() {
    let cluster = Cluster::start().await;
    let store = Lagging::delayed(cluster.storage(), Duration::ZERO);
    let server = cluster.server_with(store.clone(), super::workers::as_up_does);
    let server = server.await.unwrap();
    let admin = User(server.transport("admin", &["system:masters"]));
    let worker = super::harness::node_of(&server, "worker");
    let account = json!({"metadata": {"name": "default"}});
    admin.post("/api/v1/namespaces/default/serviceaccounts", account).await;
    for (name, node, names_uid, code, is_read) in [
        ("own", "worker", true, 201, false),
        ("own-without-uid", "worker", false, 201, true),
        ("foreign", "master", true, 403, true),
    ] {
        let mut pod = pod(name, json!({}));
        pod["spec"]["nodeName"] = node.into();
        let uid = admin.create(PODS, pod).await["metadata"]["uid"].take();
        // After a list, the cache has the pod.
        admin.get(PODS).await.ok();
        store.read_keys.lock().clear();
        let subject = json!({"kind": "Pod", "namespace": "default", "name": name, "uid": names_uid.then_some(uid)});
        let event = json!({"metadata": {"name": name}, "involvedObject": subject, "source": {"host": "worker"}});
        let response = worker.post("/api/v1/namespaces/default/events", event).await;
        assert_eq!(response.code, code, "{name}: {}", response.text());
        let key = format!("/pods/default/{name}");
        let was_read = store.read_keys.lock().iter().any(|read| read.ends_with(key.as_bytes()));
        assert_eq!(was_read, is_read, "{name}");
    }
}

#[tokio::test]
async fn a_generated_name_that_is_taken_is_tried_eight_times() {
    let cluster = Cluster::start().await;
    let store = Lagging::delayed(cluster.storage(), Duration::ZERO);
    let server = cluster.server_with(store.clone(), |_| {}).await.unwrap();
    let admin = User(server.transport("admin", &["system:masters"]));
    let object = json!({"metadata": {"generateName": "crowded-"}, "data": {"a": "1"}, "unknown": 1});

    store.taken_names_left.store(7, Relaxed);
    let response = admin.post(CONFIG_MAPS, object.clone()).await;
    assert_eq!(super::harness::warnings(&response).len(), 1);
    let created = response.ok();
    assert_eq!(created["data"], object["data"]);
    let path = format!("{CONFIG_MAPS}/{}", keelson_machinery::meta::name(&created));
    assert_eq!(admin.get(&path).await.ok(), created);

    store.taken_names_left.store(9, Relaxed);
    admin
        .post(CONFIG_MAPS, object)
        .await
        .assert_refused(409, "already exists");
    assert_eq!(store.taken_names_left.load(Relaxed), 1);
    let named = config_map("crowded-named", json!({}));
    admin
        .post(CONFIG_MAPS, named)
        .await
        .assert_refused(409, "already exists");
}

#[tokio::test]
async fn a_token_takes_its_node_from_the_cache_and_its_pod_from_the_store() {
    let cluster = Cluster::start().await;
    let store = Lagging::delayed(cluster.storage(), Duration::ZERO);
    let server = cluster.server_with(store.clone(), |_| {}).await.unwrap();
    let admin = User(server.transport("admin", &["system:masters"]));
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    admin.create(accounts, json!({"metadata": {"name": "robot"}})).await;
    let node = admin
        .create("/api/v1/nodes", json!({"metadata": {"name": "worker"}}))
        .await;
    let mut bound_pod = pod("pod-unseen", json!({}));
    bound_pod["spec"]["nodeName"] = "worker".into();
    bound_pod["spec"]["serviceAccountName"] = "robot".into();
    admin.create(PODS, bound_pod).await;
    for collection in ["/api/v1/nodes", PODS] {
        admin.get(collection).await.ok();
    }

    store.read_keys.lock().clear();
    let request = json!({"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "pod-unseen"}}});
    let issued = admin.create(&format!("{accounts}/robot/token"), request).await;
    assert!(!store.read_keys.lock().iter().any(|key| key.ends_with(b"/worker")));
    let review = async || {
        let review = json!({"spec": {"token": issued["status"]["token"]}});
        admin
            .create("/apis/authentication.k8s.io/v1/tokenreviews", review)
            .await["status"]
            .take()
    };
    let status = review().await;
    assert_eq!(
        status["user"]["extra"]["authentication.kubernetes.io/node-uid"][0],
        node["metadata"]["uid"]
    );

    let at_once = json!({"gracePeriodSeconds": 0});
    admin.delete_with(&format!("{PODS}/pod-unseen"), at_once).await.ok();
    assert_ne!(review().await["authenticated"], true);
}
