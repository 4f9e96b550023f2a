//! The rules of admission, each by a request that meets it: of every operation, and of subresources.
use super::harness::{Cluster, User};
use super::*;
use http::Method;

/// Deletes a namespace and what holds it, as its controller would.
async fn finish(admin: &User, name: &str) {
    let path = format!("{NAMESPACES}/{name}");
    let mut going = admin.delete(&path).await.ok();
    going["spec"]["finalizers"] = json!([]);
    admin.put(&format!("{path}/finalize"), going).await.ok();
}

#[tokio::test]
async fn system_namespaces_stay_or_come_back() {
    let c = Cluster::start().await;
    let admin = c.admin();
    for name in ["default", "kube-system", "kube-public"] {
        for query in ["", "?dryRun=All", "?gracePeriodSeconds=0"] {
            let refused = admin.delete(&format!("{NAMESPACES}/{name}{query}")).await.err();
            let why = format!("namespaces {name:?} is forbidden: this namespace may not be deleted");
            assert_eq!(refused, (403, why));
        }
        assert_eq!(
            admin.get(&format!("{NAMESPACES}/{name}")).await.ok()["status"]["phase"],
            "Active"
        );
    }
    let version = admin.get(NAMESPACES).await.ok()["metadata"]["resourceVersion"].clone();
    let one = "fieldSelector=metadata.name%3Dkube-node-lease";
    let watch = format!(
        "{NAMESPACES}?watch=true&{one}&resourceVersion={}",
        version.as_str().unwrap()
    );
    let mut watch = admin.watch(&watch).await;
    // The Service and its endpoints are looked after by the same hand.
    let own = [
        "/api/v1/namespaces/default/endpoints/kubernetes",
        "/api/v1/namespaces/default/services/kubernetes",
    ];
    for path in own {
        admin.delete(path).await.ok();
    }
    finish(&admin, "kube-node-lease").await;
    let mut told = watch.told().await;
    while told != "ADDED kube-node-lease" {
        told = watch.told().await;
    }
    for path in own {
        admin.until_code(path, 200).await;
    }
}

#[tokio::test]
async fn nothing_new_begins_in_a_namespace_that_ends() {
    let c = Cluster::start().await;
    let admin = c.admin();
    admin.create(NAMESPACES, named("Namespace", "n")).await;
    let at = |rest: &str| format!("{NAMESPACES}/n/{rest}");
    admin
        .create(&at("serviceaccounts"), named("ServiceAccount", "default"))
        .await;
    admin.create(&at("pods"), pod("p", json!({}))).await;
    admin.delete(&format!("{NAMESPACES}/n")).await.ok();
    let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": "p"},
        "target": {"kind": "Node", "name": "n1"}});
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p"}});
    let token = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"audiences": []}});
    for (path, body) in [
        ("configmaps", config_map("c", json!({}))),
        ("pods/p/binding", binding),
        ("pods/p/eviction", eviction),
        ("serviceaccounts/default/token", token),
    ] {
        let answer = admin.post(&at(path), body).await;
        let cause = answer.json()["details"]["causes"][0]["reason"].clone();
        assert_eq!((answer.code, &cause), (403, &json!("NamespaceTerminating")), "{path}");
    }
    // What is there may still be changed, and go.
    let label = json!({"metadata": {"labels": {"a": "b"}}});
    admin.merge(&at("pods/p"), label).await;
    admin.delete(&at("pods/p")).await.ok();
    // Whether somebody may do something there is no secret of the namespace.
    let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "LocalSubjectAccessReview",
        "metadata": {"namespace": "none"},
        "spec": {"user": "jane", "resourceAttributes": {"namespace": "none", "verb": "get", "resource": "pods"}}});
    let path = "/apis/authorization.k8s.io/v1/namespaces/none/localsubjectaccessreviews";
    assert_eq!(admin.create(path, review).await["status"]["allowed"], false);
}

#[tokio::test]
async fn a_refusal_of_generated_names_is_always_the_same() {
    let c = Cluster::start().await;
    let mut p = pod("", json!({}));
    p["metadata"] = json!({"generateName": "web-"});
    p["spec"]["serviceAccountName"] = "none".into();
    let message = c.admin().post(PODS, p).await.refusal(403);
    assert!(
        message.starts_with("pods \"web-\" is forbidden: error looking up service account"),
        "{message}"
    );
}

#[tokio::test]
async fn pods_get_what_admission_gives_them() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let labels = json!({"topology.kubernetes.io/zone": "z1", "topology.kubernetes.io/region": "r1", "other": "x"});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1", "labels": labels}});
    let made = admin.create("/api/v1/nodes", node).await;
    assert_eq!(made["spec"]["taints"][0]["key"], "node.kubernetes.io/not-ready");
    let made = admin.create(PODS, pod("p", json!({"app": "x"}))).await;
    let spec = &made["spec"];
    assert_eq!(spec["serviceAccountName"], "default");
    assert_eq!(spec["priority"], 0);
    assert_eq!(spec["tolerations"][0]["tolerationSeconds"], 300);
    let mut unknown = pod("q", json!({}));
    unknown["spec"]["priorityClassName"] = "none".into();
    let why = "pods \"q\" is forbidden: no PriorityClass with name none was found";
    assert_eq!(admin.post(PODS, unknown).await.refusal(403), why);
    let hint = json!({"status": {"nominatedNodeName": "n1"}});
    admin.merge(&format!("{PODS}/p/status"), hint).await;
    let binding = json!({"apiVersion": "v1", "kind": "Binding",
        "metadata": {"name": "p", "labels": {"from": "binding"}, "annotations": {"also": "this"}},
        "target": {"kind": "Node", "name": "n1"}});
    let mut stale = binding.clone();
    stale["metadata"]["resourceVersion"] = "1".into();
    assert_eq!(admin.post(&format!("{PODS}/p/binding"), stale).await.err().0, 409);
    admin.create(&format!("{PODS}/p/binding"), binding.clone()).await;
    let bound = admin.get(&format!("{PODS}/p")).await.ok();
    let expected = json!({"app": "x", "from": "binding",
        "topology.kubernetes.io/zone": "z1", "topology.kubernetes.io/region": "r1"});
    assert_eq!(bound["metadata"]["labels"], expected);
    assert_eq!(bound["metadata"]["annotations"]["also"], "this");
    assert!(bound["status"]["nominatedNodeName"].is_null());
    let message = admin.post(&format!("{PODS}/p/binding"), binding).await.refusal(409);
    assert_eq!(
        message,
        "Operation cannot be fulfilled on pods/binding \"p\": pod p is already assigned to node \"n1\""
    );
}

#[tokio::test]
async fn nobody_grants_or_creates_what_they_may_not() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let group = "rbac.authorization.k8s.io";
    let roles = format!("/apis/{group}/v1/namespaces/default/roles");
    let role = |name: &str, verbs: Value, resources: Value| {
        json!({"apiVersion": format!("{group}/v1"), "kind": "Role", "metadata": {"name": name},
            "rules": [{"verbs": verbs, "apiGroups": ["", group], "resources": resources}]})
    };
    let own = role("own", json!(["get", "create", "update", "patch"]), json!(["roles"]));
    admin.create(&roles, own).await;
    let limits = role("limits", json!(["get", "update"]), json!(["limitranges"]));
    admin.create(&roles, limits).await;
    for name in ["own", "limits"] {
        let binding = json!({"apiVersion": format!("{group}/v1"), "kind": "RoleBinding", "metadata": {"name": name},
            "roleRef": {"apiGroup": group, "kind": "Role", "name": name},
            "subjects": [{"apiGroup": group, "kind": "User", "name": "jane"}]});
        admin.create(&roles.replace("roles", "rolebindings"), binding).await;
    }
    let jane = c.user("jane", &["system:authenticated"]);
    jane.until_code(&format!("{roles}/own"), 200).await;
    let more = role("more", json!(["get"]), json!(["secrets"]));
    let answer = jane.post(&roles, more.clone()).await;
    answer.assert_refused(403, "is attempting to grant RBAC permissions not currently held");
    let widen = json!({"rules": more["rules"]});
    assert_eq!(jane.patch(&format!("{roles}/own"), "merge", widen).await.err().0, 403);
    // A PUT of what is not there creates: it needs the right to.
    let limit = json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "l"}, "spec": {"limits": []}});
    let path = "/api/v1/namespaces/default/limitranges/l";
    let answer = jane.put(path, limit.clone()).await;
    answer.assert_refused(403, "User \"jane\" cannot create resource \"limitranges\"");
    assert_eq!(admin.put(path, limit.clone()).await.code, 201);
    assert_eq!(jane.put(path, limit).await.code, 200);
}

#[tokio::test]
async fn plugins_can_be_switched_off() {
    let change = |o: &mut keelson_apiserver::Options| o.access.disabled_plugins = vec!["ServiceAccount".into()];
    let dir = tempfile::tempdir().unwrap();
    let c = Cluster::start_with(dir, harness::Store::Embedded, change).await;
    let made = c.admin().create(PODS, pod("p", json!({}))).await;
    assert!(made["spec"]["serviceAccountName"].is_null() && made["spec"]["volumes"].is_null());
    let typed = [("content-type", harness::JSON)];
    let answer = c.admin().send(Method::POST, PODS, &typed, b"{".to_vec()).await;
    assert_eq!(answer.code, 400);
}

#[tokio::test]
async fn limits_and_quotas_bind_only_their_own_namespace_also_after_a_restart() {
    let c = Cluster::start().await;
    let at = pod_security::namespace(&c.admin(), "bound", &[]).await;
    let limits = json!({"limits": [{"type": "Container", "default": {"cpu": "1"}}]});
    let hard = json!({"hard": {"pods": "0"}});
    for (plural, spec) in [("limitranges", limits), ("resourcequotas", hard)] {
        let object = json!({"metadata": {"name": "a"}, "spec": spec});
        c.admin().create(&format!("{at}/{plural}"), object).await;
    }
    let spent = json!({"status": {"hard": {"pods": "0"}, "used": {"pods": "0"}}});
    let status = format!("{at}/resourcequotas/a/status");
    c.admin().merge(&status, spent).await;
    // A server that has not seen them written reads them from its cache.
    let c = Cluster::start_in(c.stop().await).await;
    let free = c.admin().create(PODS, pod("a", json!({}))).await;
    assert_eq!(free["spec"]["containers"][0]["resources"], json!({}));
    let (_, message) = c.admin().post(&format!("{at}/pods"), pod("a", json!({}))).await.err();
    assert!(message.contains("exceeded quota"), "{message}");
}

#[tokio::test]
async fn the_configuration_gives_pods_a_node_selector() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, selectors: Value| {
        let plugin = json!({"name": "PodNodeSelector", "configuration": {"podNodeSelectorPluginConfig": selectors}});
        let file =
            json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": [plugin]});
        harness::write(dir.path(), name, &file.to_string())
    };
    let bad = [file("list", json!(["a=b"])), file("number", json!({"default": 1}))];
    let good = file("good", json!({"clusterDefaultNodeSelector": "pool=a", "other": null}));
    let c = Cluster::start_with(dir, harness::Store::Embedded, |o| {
        for file in bad {
            let error = o.access.admission.read_file(&file).unwrap_err();
            assert!(error.ends_with("must be a map of strings"), "{error}");
        }
        o.access.admission.read_file(&good).unwrap();
        o.access.admission.enabled_plugins.push("PodNodeSelector".into());
    })
    .await;
    let made = c.admin().create(PODS, pod("p", json!({}))).await;
    assert_eq!(made["spec"]["nodeSelector"], json!({"pool": "a"}));
}
