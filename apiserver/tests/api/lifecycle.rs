//! How objects end, and what stays.
use super::harness::Cluster;
use super::*;

#[tokio::test]
async fn finalizers_hold_an_object() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let mut object = config_map("held", json!({}));
    object["metadata"]["finalizers"] = json!(["example.com/hold"]);
    admin.create(CONFIG_MAPS, object).await;
    let path = format!("{CONFIG_MAPS}/held");
    let going = admin.delete(&path).await.ok();
    assert!(going["metadata"]["deletionTimestamp"].is_string());
    assert!(admin.get(&path).await.ok()["metadata"]["deletionTimestamp"].is_string());
    admin.merge(&path, json!({"metadata": {"finalizers": null}})).await;
    assert_eq!(admin.get(&path).await.err().0, 404);
    admin.create(CONFIG_MAPS, config_map("free", json!({}))).await;
    let gone = admin.delete(&format!("{CONFIG_MAPS}/free")).await.ok();
    assert_eq!((&gone["kind"], &gone["status"]), (&json!("Status"), &json!("Success")));
    assert_eq!(gone["details"]["name"], "free");
    assert_eq!(gone["details"]["kind"], "configmaps");
}

#[tokio::test]
async fn propagation_becomes_finalizers_and_preconditions_hold() {
    let c = Cluster::start().await;
    let admin = c.admin();
    for (name, policy, finalizer) in [("f", "Foreground", "foregroundDeletion"), ("o", "Orphan", "orphan")] {
        admin.create(DEPLOYMENTS, deployment(name, 1)).await;
        let path = format!("{DEPLOYMENTS}/{name}");
        let options = json!({"kind": "DeleteOptions", "apiVersion": "v1", "propagationPolicy": policy});
        let going = admin.delete_with(&path, options).await.ok();
        assert_eq!(going["metadata"]["finalizers"], json!([finalizer]));
    }
    admin.create(CONFIG_MAPS, config_map("a", json!({}))).await;
    let options = json!({"preconditions": {"uid": "other"}});
    let answer = admin.delete_with(&format!("{CONFIG_MAPS}/a"), options).await;
    answer.assert_refused(409, "the UID in the precondition (other) does not match");
}

#[tokio::test]
async fn pods_end_gracefully_once_they_run() {
    let c = Cluster::start().await;
    let admin = c.admin();
    admin.create(PODS, pod("new", json!({}))).await;
    admin.delete(&format!("{PODS}/new")).await.ok();
    assert_eq!(
        admin.get(&format!("{PODS}/new")).await.err().0,
        404,
        "a pod without node goes at once"
    );
    admin.create(PODS, pod("run", json!({}))).await;
    let binding = json!({
        "apiVersion": "v1", "kind": "Binding", "metadata": {"name": "run"},
        "target": {"apiVersion": "v1", "kind": "Node", "name": "n1"},
    });
    assert_eq!(
        admin.post(&format!("{PODS}/run/binding"), binding.clone()).await.code,
        201
    );
    let bound = admin.get(&format!("{PODS}/run")).await.ok();
    assert_eq!(bound["spec"]["nodeName"], "n1");
    assert_eq!(bound["status"]["conditions"][0]["type"], "PodScheduled");
    assert_eq!(admin.post(&format!("{PODS}/run/binding"), binding).await.err().0, 409);
    let going = admin.delete(&format!("{PODS}/run")).await.ok();
    assert_eq!(going["metadata"]["deletionGracePeriodSeconds"], 30);
    let sooner = admin.delete(&format!("{PODS}/run?gracePeriodSeconds=5")).await.ok();
    assert_eq!(sooner["metadata"]["deletionGracePeriodSeconds"], 5);
    let due =
        |pod: &Value| keelson_machinery::time::parse(pod["metadata"]["deletionTimestamp"].as_str().unwrap()).unwrap();
    assert_eq!(due(&going).duration_since(due(&sooner)).as_secs(), 25);
    admin.delete(&format!("{PODS}/run?gracePeriodSeconds=0")).await.ok();
    assert_eq!(admin.get(&format!("{PODS}/run")).await.err().0, 404);
}

#[tokio::test]
async fn a_condition_keeps_its_time_unless_its_status_changes() {
    const LONG_AGO: &str = "2020-01-01T00:00:00Z";
    let c = Cluster::start().await;
    let admin = c.admin();
    for (name, status) in [("a", "True"), ("b", "False")] {
        let path = format!("{PODS}/{name}");
        admin.create(PODS, pod(name, json!({}))).await;
        let condition = json!({"type": "PodScheduled", "status": status, "lastTransitionTime": LONG_AGO});
        let patch = json!({"status": {"conditions": [condition]}});
        admin.merge(&format!("{path}/status"), patch).await;
        let binding = json!({"metadata": {"name": name}, "target": {"name": "n1"}});
        admin.create(&format!("{path}/binding"), binding).await;
        let since = &admin.get(&path).await.ok()["status"]["conditions"][0]["lastTransitionTime"];
        assert_eq!(since == LONG_AGO, status == "True", "{status}");
    }
}

#[tokio::test]
async fn a_collection_of_several_pages_is_deleted_whole() {
    let c = Cluster::start().await;
    let admin = c.admin();
    for round in 0..11 {
        let names = (0..50).map(|i| format!("m{round}-{i}"));
        for answer in futures::future::join_all(names.map(|n| admin.post(CONFIG_MAPS, config_map(&n, json!({}))))).await
        {
            answer.ok();
        }
    }
    admin.delete(CONFIG_MAPS).await.ok();
    assert_eq!(admin.get(CONFIG_MAPS).await.ok()["items"], json!([]));
}

#[tokio::test]
async fn a_collection_is_deleted_by_selector() {
    let c = Cluster::start().await;
    let admin = c.admin();
    for (name, app) in [("a", "x"), ("b", "x"), ("c", "y")] {
        let mut o = config_map(name, json!({}));
        o["metadata"]["labels"] = json!({"app": app});
        admin.create(CONFIG_MAPS, o).await;
    }
    admin.delete(&format!("{CONFIG_MAPS}?labelSelector=app%3Dx")).await.ok();
    assert_eq!(admin.get(&format!("{CONFIG_MAPS}/a")).await.code, 404);
    assert_eq!(admin.get(&format!("{CONFIG_MAPS}/c")).await.code, 200);
}

#[tokio::test]
async fn a_namespace_ends_when_it_is_finalized() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let made = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "n"}});
    let made = admin.create("/api/v1/namespaces", made).await;
    assert_eq!(made["spec"]["finalizers"], json!(["kubernetes"]));
    assert_eq!(made["status"]["phase"], "Active");
    assert_eq!(made["metadata"]["labels"]["kubernetes.io/metadata.name"], "n");
    let mut going = admin.delete("/api/v1/namespaces/n").await.ok();
    assert_eq!(going["status"]["phase"], "Terminating");
    let answer = admin
        .post("/api/v1/namespaces/n/configmaps", config_map("a", json!({})))
        .await;
    answer.assert_refused(
        403,
        "unable to create new content in namespace n because it is being terminated",
    );
    going["spec"]["finalizers"] = json!([]);
    admin.put("/api/v1/namespaces/n/finalize", going).await.ok();
    assert_eq!(admin.get("/api/v1/namespaces/n").await.code, 404);
}

#[tokio::test]
async fn nothing_is_lost_by_a_restart() {
    let c = Cluster::start().await;
    let before = c.admin().create(DEPLOYMENTS, deployment("web", 1)).await;
    let c = Cluster::start_in(c.stop().await).await;
    assert_eq!(c.admin().get(&format!("{DEPLOYMENTS}/web")).await.ok(), before);
    let list = c.admin().get(DEPLOYMENTS).await.ok();
    let version = |v: &Value| keelson_machinery::meta::resource_version(v).parse::<u64>().unwrap();
    assert!(version(&list) >= version(&before));
}

#[tokio::test]
async fn the_plain_watch_of_a_component_resumes_across_a_restart() {
    let cluster = Cluster::start().await;
    let seen = cluster.admin().create(DEPLOYMENTS, deployment("seen", 1)).await;
    cluster.admin().create(DEPLOYMENTS, deployment("missed", 1)).await;
    let cluster = Cluster::start_in(cluster.stop().await).await;
    let revision = keelson_machinery::meta::resource_version(&seen);
    let path = format!("{DEPLOYMENTS}?watch=true&resourceVersion={revision}");

    let refusal = cluster.admin().watch(&path).await.next().await;
    assert_eq!(refusal["object"]["code"], 410, "others get upstream's response");
    let component = cluster.user("system:kube-controller-manager", &["system:authenticated"]);
    let event = component.watch(&path).await.next().await;
    assert_eq!(event["type"], "ADDED");
    assert_eq!(event["object"]["metadata"]["name"], "missed");
}

#[tokio::test]
async fn nobody_may_what_no_role_allows() {
    let c = Cluster::start().await;
    let nobody = c.user("jane", &["system:authenticated"]);
    let message = nobody.get(PODS).await.refusal(403);
    assert_eq!(
        message,
        "pods is forbidden: User \"jane\" cannot list resource \"pods\" in API group \"\" in the namespace \"default\""
    );
    assert_eq!(nobody.get("/api").await.code, 200);
    let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview",
        "spec": {"resourceAttributes": {"verb": "list", "resource": "pods", "namespace": "default"}}});
    let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    assert_eq!(nobody.create(path, review.clone()).await["status"]["allowed"], false);
    assert_eq!(c.admin().create(path, review).await["status"]["allowed"], true);
}

#[tokio::test]
async fn jobs_and_replication_controllers_orphan_their_pods_by_default() {
    let cluster = Cluster::start().await;
    let admin = cluster.admin();
    let template = |policy: &str| {
        let spec = json!({"restartPolicy": policy, "containers": [{"name": "c", "image": "busybox"}]});
        json!({"metadata": {"labels": {"app": "a"}}, "spec": spec})
    };
    for (path, policy, warned) in [
        ("/apis/batch/v1/namespaces/default/jobs", "Never", 1),
        ("/api/v1/namespaces/default/replicationcontrollers", "Always", 0),
    ] {
        for name in ["silent", "told"] {
            let object = json!({"metadata": {"name": name}, "spec": {"template": template(policy)}});
            admin.create(path, object).await;
        }
        let answer = admin.delete(&format!("{path}/silent")).await;
        assert_eq!(crate::harness::warnings(&answer).len(), warned, "{path}");
        assert_eq!(answer.ok()["metadata"]["finalizers"], json!(["orphan"]), "{path}");
        let answer = admin.delete(&format!("{path}/told?propagationPolicy=Background")).await;
        assert_eq!(crate::harness::warnings(&answer).len(), 0, "{path}");
        assert_eq!(admin.get(&format!("{path}/told")).await.code, 404, "{path}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_create_with_a_resource_version_is_refused_after_admission() {
    let cluster = Cluster::start().await;
    let admin = cluster.admin();
    let object = json!({"metadata": {"name": "copied", "resourceVersion": "7"}});
    let (_, message) = admin.post(CONFIG_MAPS, object.clone()).await.err();
    assert_eq!(message, "resourceVersion should not be set on objects to be created");
    let (code, message) = admin.post("/api/v1/namespaces/absent/configmaps", object).await.err();
    assert_eq!(code, 404, "{message}");
    cluster.stop().await;
}
