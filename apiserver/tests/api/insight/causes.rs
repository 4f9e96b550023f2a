//! The evidence, the likely changes and the actions of problems, and causes that span objects.

use super::kubelet::Kubelet;
use super::*;

const OWN: &str = "namespaces/default/problems";
const EVENTS: &str = "/api/v1/namespaces/default/events";

fn waiting(reason: &str) -> Value {
    let now = keelson_machinery::time::format(jiff::Timestamp::now());
    let status = json!({
        "name": "c", "image": "i", "imageID": "", "ready": false, "restartCount": 1, "state": {"waiting": {"reason": reason}},
        "lastState": {"terminated": {"exitCode": 1, "startedAt": now, "finishedAt": now}},
    });
    json!({"phase": "Running", "containerStatuses": [status], "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": now}]})
}

async fn report(admin: &User, name: &str, object: Value, event_type: &str, reason: &str) {
    let event = json!({
        "metadata": {"name": name}, "involvedObject": object, "type": event_type, "reason": reason, "message": "said",
        "lastTimestamp": keelson_machinery::time::format(jiff::Timestamp::now()), "count": 3,
    });
    admin.create(EVENTS, event).await;
}

#[tokio::test]
async fn a_crash_has_its_log_and_its_change_for_those_who_may_read_them() {
    let cluster = start().await;
    let admin = cluster.admin();
    let kubelet = Kubelet::start(&admin, "a").await;
    let web = format!("{DEPLOYMENTS}/web");
    admin.create(DEPLOYMENTS, deployment("web", 1)).await;
    let edit = json!({"spec": {"template": {"spec": {"hostname": "mistake"}}}});
    let edited = admin.merge(&web, edit).await;
    admin.merge(&web, json!({"spec": {"replicas": 2}})).await;
    let restart = json!({"metadata": {"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}}});
    admin.merge(&web, json!({"spec": {"template": restart}})).await;
    place(&admin, "default", "web-h-1", "a", waiting("CrashLoopBackOff")).await;
    let repair = json!({"spec": {"template": {"spec": {"hostname": null}}}});
    admin.merge(&web, repair).await;
    kubelet.add_line(&admin.get(&format!("{PODS}/web-h-1")).await.ok(), "last words");

    let columns = "/reason /evidence/0/lines/0 /changes/0/summary /changes/1/action /actions/0/type /actions/2/type";
    let whole = "CrashLoopBackOff last words spec.template.spec.hostname: mistake (added) create Logs Undo";
    shows(&admin, OWN, columns, &[whole]).await;
    let problem = list(&admin, OWN).await["items"][0].take();
    assert!(text(&problem["changes"][0]["diff"]).contains("+      hostname: mistake"));
    assert_eq!(
        problem["actions"][2]["revision"].to_string(),
        edited["metadata"]["resourceVersion"]
    );

    let rule = |resources| json!({"apiGroups": ["", "apps"], "resources": resources, "verbs": ["get", "list"]});
    for (name, resources, expected) in [
        ("pods", json!(["pods"]), "CrashLoopBackOff"),
        ("logs", json!(["pods", "pods/log"]), "CrashLoopBackOff last words Logs"),
        (
            "changes",
            json!(["pods", "deployments"]),
            "CrashLoopBackOff spec.template.spec.hostname: mistake (added) create History",
        ),
    ] {
        let user = user_with(&cluster, "default", name, rule(resources)).await;
        shows(&user, OWN, columns, &[expected]).await;
        let problem = list(&user, OWN).await["items"][0].take();
        let next_step = text(&problem["nextStep"]);
        let allowed = next_step.matches("`.").count();
        assert_eq!(allowed, items(&problem["actions"]).len(), "{next_step}");
        assert_eq!(allowed + next_step.matches("` (ask an administrator).").count(), 2);
    }
}

#[tokio::test]
async fn an_edit_after_the_start_of_a_repeated_crash_is_not_blamed() {
    let cluster = start().await;
    let admin = cluster.admin();
    let mut user_of_map = pod("web", json!({}));
    user_of_map["spec"]["nodeName"] = "a".into();
    user_of_map["spec"]["volumes"] = json!([{"name": "v", "configMap": {"name": "m"}}]);
    admin.create(CONFIG_MAPS, config_map("m", json!({"a": "a"}))).await;
    admin.create(PODS, user_of_map).await;
    for (seconds_since_start, expected) in [(0, "CrashLoopBackOff create"), (25, "CrashLoopBackOff")] {
        let started = jiff::Timestamp::now() - jiff::SignedDuration::from_secs(seconds_since_start);
        let mut status = waiting("CrashLoopBackOff");
        status["containerStatuses"][0]["lastState"]["terminated"]["startedAt"] =
            keelson_machinery::time::format(started).into();
        admin
            .merge(&format!("{PODS}/web/status"), json!({"status": status}))
            .await;
        shows(&admin, OWN, "/reason /changes/0/action", &[expected]).await;
    }
}

#[tokio::test]
async fn a_repaired_config_map_is_not_undone_again_but_waits_for_the_next_start() {
    let cluster = start().await;
    let admin = cluster.admin();
    let mut user_of_map = pod("web-0", json!({}));
    user_of_map["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "web", "uid": "u", "controller": true}]);
    user_of_map["spec"]["nodeName"] = "a".into();
    user_of_map["spec"]["volumes"] = json!([{"name": "v", "configMap": {"name": "m"}}]);
    admin.create(CONFIG_MAPS, config_map("m", json!({"a": "good"}))).await;
    admin.create(PODS, user_of_map).await;
    let map = format!("{CONFIG_MAPS}/m");
    admin.merge(&map, json!({"data": {"a": "bad"}})).await;
    let status = json!({"status": waiting("CrashLoopBackOff")});
    admin.merge(&format!("{PODS}/web-0/status"), status).await;
    let columns = "/actions/1/type /actions/1/object/name /actions/2/type /actions/2/object/name /actions/3/type";
    shows(&admin, OWN, columns, &["History m Undo m"]).await;

    // An edit within two seconds of the start could be its cause.
    tokio::time::sleep(std::time::Duration::from_millis(2100)).await;
    admin.merge(&map, json!({"data": {"a": "good"}})).await;
    shows(&admin, OWN, columns, &["History m Delete web-0"]).await;
    let next_step = rows(&admin, OWN, "/nextStep").await.remove(0);
    assert!(
        next_step.contains("`keelson history configmap/m -n default`"),
        "{next_step}"
    );
}

#[tokio::test]
async fn a_pending_claim_is_blamed_on_its_deleted_class_and_not_on_its_user() {
    let cluster = start().await;
    let admin = cluster.admin();
    let classes = "/apis/storage.k8s.io/v1/storageclasses";
    let class = json!({"metadata": {"name": "fast"}, "provisioner": "example.com/fast"});
    admin.create(classes, class).await;
    let spec = json!({"storageClassName": "fast", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
    let claim = json!({"metadata": {"name": "data"}, "spec": spec});
    admin
        .create("/api/v1/namespaces/default/persistentvolumeclaims", claim)
        .await;
    admin.delete(&format!("{classes}/fast")).await.ok();
    let mut user_of_claim = pod("web", json!({}));
    user_of_claim["spec"]["volumes"] = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]);
    user_of_claim["spec"]["automountServiceAccountToken"] = false.into();
    admin.create(PODS, user_of_claim).await;
    let columns = "/reason /affected/0/name /changes/0/action /changes/0/object/kind";
    shows(&admin, OWN, columns, &["StorageClassMissing web delete StorageClass"]).await;
}

#[tokio::test]
async fn a_crash_behind_a_webhook_and_an_ingress_is_one_problem() {
    let cluster = start().await;
    let admin = cluster.admin();
    place(&admin, "default", "web-h-1", "a", waiting("CrashLoopBackOff")).await;
    let service = json!({"metadata": {"name": "web"}, "spec": {"selector": {"pod-template-hash": "h"}, "ports": [{"port": 443}]}});
    admin.create("/api/v1/namespaces/default/services", service).await;
    let backend = json!({"service": {"name": "web", "port": {"number": 443}}});
    let ingress = json!({"metadata": {"name": "site"}, "spec": {"defaultBackend": backend}});
    admin
        .create("/apis/networking.k8s.io/v1/namespaces/default/ingresses", ingress)
        .await;
    let webhook = json!({
        "name": "w.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": {"service": {"namespace": "default", "name": "web"}},
    });
    let configurations = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    admin
        .create(
            configurations,
            json!({"metadata": {"name": "w"}, "webhooks": [webhook]}),
        )
        .await;
    let columns = "/reason /layer /consequences/0/kind /consequences/1/kind /consequences/2/name";
    shows(
        &admin,
        "problems",
        columns,
        &["CrashLoopBackOff ControlPlane Service Ingress w"],
    )
    .await;
}

#[tokio::test]
async fn a_reason_for_waiting_that_nobody_knows_is_a_problem() {
    let cluster = start().await;
    let admin = cluster.admin();
    place(&admin, "default", "web-h-1", "a", waiting("OfAnotherRuntime")).await;
    shows(&admin, OWN, "/reason", &["ContainerCannotStart"]).await;
}

#[tokio::test]
async fn the_deepest_custom_object_that_is_not_ready_is_the_problem() {
    let cluster = start().await;
    let admin = cluster.admin();
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    admin
        .create(DEFINITIONS, definition_of("Widget", "Namespaced", schema))
        .await;
    let widgets = "/apis/example.com/v1/namespaces/default/widgets";
    admin.until_code(widgets, 200).await;
    let mut owners = json!([]);
    for (name, status, time) in [
        ("top", "False", "2020-01-01T00:00:00Z"),
        ("bottom", "False", "2020-01-01T00:00:00Z"),
        ("well", "True", "2020-01-01T00:00:00Z"),
        ("starting", "False", "2999-01-01T00:00:00Z"),
    ] {
        let condition = json!({"type": "Ready", "status": status, "message": "why", "lastTransitionTime": time});
        let widget = json!({
            "apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name, "ownerReferences": owners},
            "status": {"conditions": [condition]},
        });
        let uid = admin.create(widgets, widget).await["metadata"]["uid"].take();
        owners = json!([{"apiVersion": "example.com/v1", "kind": "Widget", "name": name, "uid": uid}]);
    }
    let columns = "/reason /evidence/0/message /consequences/0/name /actions/0/command";
    let expected = "ResourceNotReady why top kubectl describe widget.example.com/bottom -n default";
    shows(&admin, OWN, columns, &[expected]).await;
    let viewer = user_with(&cluster, "default", "viewer", view_rule()).await;
    assert_eq!(rows(&viewer, OWN, "/reason").await, [""; 0]);
}

#[tokio::test]
async fn the_alert_of_an_event_ends_with_an_edit_that_only_removes_fields() {
    let (webhook, mut posts) = super::problems::receiver().await;
    let cluster = start_with(tempfile::tempdir().unwrap(), |options| {
        options.insight.webhooks = vec![webhook.clone().into()];
        options.insight.notify_every = std::time::Duration::from_millis(50);
    })
    .await;
    let admin = cluster.admin();
    let mut next_post = async || crate::harness::in_time(posts.recv()).await.unwrap().1;
    admin.create(CONFIG_MAPS, config_map("m", json!({"a": "a"}))).await;
    let map = json!({"kind": "ConfigMap", "namespace": "default", "name": "m"});
    report(&admin, "failure", map, "Warning", "InvalidCorefile").await;
    assert_eq!(next_post().await["status"], "firing");
    admin.merge(&format!("{CONFIG_MAPS}/m"), json!({"data": null})).await;
    assert_eq!(next_post().await["status"], "resolved");
}

#[tokio::test]
async fn an_event_is_a_problem_until_its_object_is_edited_or_its_file_succeeds() {
    let cluster = start().await;
    let admin = cluster.admin();
    let uid = admin.create(CONFIG_MAPS, config_map("m", json!({"a": "a"}))).await["metadata"]["uid"].take();
    let map = |uid| json!({"kind": "ConfigMap", "namespace": "default", "name": "m", "uid": uid});
    let file = json!({"kind": "File", "namespace": "default", "name": "site-yaml"});
    report(&admin, "before-the-load", map(uid), "Warning", "InvalidCorefile").await;
    shows(
        &admin,
        OWN,
        "/reason /evidence/0/message",
        &["DNSConfigurationInvalid said"],
    )
    .await;
    report(
        &admin,
        "of-an-earlier-object",
        map("old".into()),
        "Warning",
        "LimitExceeded",
    )
    .await;
    report(&admin, "failure", file.clone(), "Warning", "ApplyManifestFailed").await;
    shows(
        &admin,
        OWN,
        "/reason",
        &["DNSConfigurationInvalid", "ManifestNotApplied"],
    )
    .await;
    let rule = json!({"apiGroups": [""], "resources": ["pods", "configmaps"], "verbs": ["get", "list"]});
    let without_events = user_with(&cluster, "default", "viewer", rule).await;
    assert_eq!(rows(&without_events, OWN, "/reason").await, [""; 0]);

    // Times are in whole seconds.
    tokio::time::sleep(std::time::Duration::from_millis(1100)).await;
    admin
        .merge(&format!("{CONFIG_MAPS}/m"), json!({"data": {"a": "b"}}))
        .await;
    report(&admin, "success", file, "Normal", "AppliedManifest").await;
    shows(&admin, OWN, "/reason", &[]).await;

    report(&admin, "again", map("".into()), "Warning", "InvalidCorefile").await;
    shows(&admin, OWN, "/reason", &["DNSConfigurationInvalid"]).await;
    // These push it past the problems that get their changes.
    let crashes = ["CrashLoopBackOff"; 20];
    for index in 0..crashes.len() {
        place(
            &admin,
            "default",
            &format!("web{index}-h-1"),
            "a",
            waiting("CrashLoopBackOff"),
        )
        .await;
    }
    admin.merge(&format!("{CONFIG_MAPS}/m"), json!({"data": null})).await;
    shows(&admin, OWN, "/reason", &crashes).await;
}

#[tokio::test]
async fn problems_and_changes_are_watched_from_a_list_until_the_right_ends() {
    let cluster = start().await;
    let admin = cluster.admin();
    let viewer = user_with(&cluster, "default", "viewer", view_rule()).await;
    let mut paths = Vec::new();
    for resource in [OWN, "namespaces/default/changes"] {
        let version = list(&viewer, resource).await["metadata"]["resourceVersion"].take();
        paths.push(format!(
            "{ROOT}/{resource}?watch=true&resourceVersion={}",
            text(&version)
        ));
    }
    let mut problems = viewer.watch(&paths[0]).await;
    let mut changes = viewer.watch(&paths[1]).await;
    admin
        .create(
            SECRETS.replace("default", "kube-public").as_str(),
            named("Secret", "hidden"),
        )
        .await;
    place(&admin, "default", "web-h-1", "a", json!({"phase": "Failed"})).await;
    let change = changes.next().await;
    assert_eq!(
        [&change["type"], &change["object"]["object"]["name"]],
        ["ADDED", "web-h-1"]
    );
    let added = problems.next().await;
    assert_eq!([&added["type"], &added["object"]["reason"]], ["ADDED", "PodFailed"]);
    viewer.get(&paths[0]).await.refusal(410);

    let binding = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings/viewer";
    admin.delete(binding).await.ok();
    while problems.next().await["type"] != "DELETED" {}
    admin
        .delete("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/keelson:insight")
        .await
        .ok();
    assert_eq!(problems.next().await["object"]["code"], 403);
    admin.get(&format!("{ROOT}/summaries?watch=true")).await.refusal(405);
}
