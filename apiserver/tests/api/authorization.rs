//! The chain of authorizers with a webhook in it, and impersonation.
use super::harness::{Cluster, User};
use super::identity_mocks::*;
use super::*;
use keelson_auth::WebhookOptions;
use keelson_auth::modes::Mode;
use std::sync::Arc;
use std::time::Duration;

/// Decides by the name of the user.
async fn webhook() -> Mock {
    Mock::start(Arc::new(|_, _, review| {
        match review["spec"]["user"].as_str().unwrap() {
            "allowed" => (200, json!({"status": {"allowed": true}})),
            "denied" => (200, json!({"status": {"denied": true, "reason": "not today"}})),
            "garbled" => (200, json!({"status": {"denied": "yes"}})),
            "hanging" => (0, Value::Null),
            _ => (200, json!({"status": {"allowed": false}})),
        }
    }))
    .await
}

async fn review(user: &User, kind: &str, spec: Value) -> Value {
    let path = format!("/apis/authorization.k8s.io/v1/{}s", kind.to_lowercase());
    user.create(
        &path,
        json!({"apiVersion": "authorization.k8s.io/v1", "kind": kind, "spec": spec}),
    )
    .await["status"]
        .take()
}

#[tokio::test]
async fn a_file_orders_the_chain_and_is_reloaded() {
    let (c, mock) = (Cluster::start().await, webhook().await);
    let kubeconfig = mock.kubeconfig(&c);
    let file = |policy: &str, timeout: &str, last: &str| {
        let webhook = json!({
            "timeout": timeout, "failurePolicy": policy,
            "subjectAccessReviewVersion": "v1", "matchConditionSubjectAccessReviewVersion": "v1",
            "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": kubeconfig},
            "matchConditions": [
                {"expression": "request.resourceAttributes.namespace == 'default'"},
                {"expression": "has(request.resourceAttributes)"},
            ],
        });
        let chain = json!([{"type": "Webhook", "name": "a", "webhook": webhook}, {"type": last, "name": "b"}]);
        configure(&c, "Authorization", json!({"authorizers": chain}))
    };
    let path = file("Deny", "30s", "AlwaysAllow");
    let server = c
        .second_server_with(|o| o.access.identity.authorization_config = path)
        .await;
    let (admin, user) = (admin_of(&server), |name| User(server.transport(name, &[])));
    for (name, path, code, calls) in [
        ("denied", "/api", 200, 0),
        ("denied", "/api/v1/nodes", 200, 0),
        ("denied", PODS, 403, 1),
        ("denied", PODS, 403, 1),
        ("unknown", PODS, 200, 2),
        ("garbled", PODS, 500, 3),
        ("garbled", PODS, 500, 4),
    ] {
        assert_eq!(
            (user(name).get(path).await.code, mock.seen.lock().len()),
            (code, calls),
            "{name} {path}"
        );
    }
    let resource = json!({"namespace": "default", "labelSelector": {"rawSelector": "a in ("}});
    let status = review(
        &admin,
        "SubjectAccessReview",
        json!({"user": "denied", "resourceAttributes": resource}),
    )
    .await;
    let error = "spec.resourceAttributes.labelSelector ignored due to parse error";
    assert_eq!(
        status,
        json!({"allowed": false, "denied": true, "reason": "not today", "evaluationError": error})
    );
    assert_eq!(
        review(&user("unknown"), "SelfSubjectRulesReview", json!({"namespace": "a"})).await["incomplete"],
        true
    );

    file("NoOpinion", "100ms", "AlwaysAllow");
    reloaded(&admin, "success").await;
    file("NoOpinion", "100ms", "AlwaysDeny");
    reloaded(&admin, "failure").await;
    assert_eq!(user("hanging").get(PODS).await.code, 200);
}

#[tokio::test]
async fn the_mode_webhook_sees_selectors_and_decides_about_impersonation() {
    let (c, mock) = (Cluster::start().await, webhook().await);
    let webhook = WebhookOptions {
        kubeconfig: mock.kubeconfig(&c),
        version: "v1beta1".into(),
        accepted_ttl: Duration::ZERO,
        refused_ttl: Duration::ZERO,
    };
    let server = c.second_server_with(|o| {
        o.access.authorization = vec![Mode::Rbac, Mode::AlwaysDeny, Mode::Webhook];
        o.access.identity.authorization_webhook = Some(webhook);
    });
    let server = server.await;
    let user = |name| User(server.transport(name, &[]));
    user("allowed")
        .get("/api/v1/pods?labelSelector=a!=b&fieldSelector=spec.nodeName=n")
        .await
        .ok();
    let resource = json!({
        "verb": "list", "version": "v1", "resource": "pods",
        "fieldSelector": {"requirements": [{"key": "spec.nodeName", "operator": "In", "values": ["n"]}]},
        "labelSelector": {"requirements": [{"key": "a", "operator": "NotIn", "values": ["b"]}]},
    });
    assert_eq!(
        mock.seen.lock()[0]["spec"],
        json!({"user": "allowed", "group": ["system:authenticated"], "resourceAttributes": resource})
    );
    for (name, why) in [
        ("allowed", "User \"jörg\" cannot list"),
        ("unknown", "cannot impersonate"),
    ] {
        user(name)
            .send(http::Method::GET, PODS, &[("impersonate-user", "jörg")], vec![])
            .await
            .assert_refused(403, why);
    }
    let spec = json!({"nonResourceAttributes": {"verb": "get", "path": "/api"}});
    let status = review(&user("denied"), "SelfSubjectAccessReview", spec).await;
    assert!(
        status["reason"]
            .as_str()
            .unwrap()
            .starts_with("RBAC: allowed by ClusterRoleBinding \"system:discovery\" of")
    );
}

#[tokio::test]
async fn a_node_reaches_the_storage_and_devices_of_its_own_pods() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let mut pod = pod("p", json!({}));
    pod["spec"]["nodeName"] = "a".into();
    pod["spec"]["volumes"] = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]);
    pod["spec"]["resourceClaims"] = json!([{"name": "g", "resourceClaimName": "gpu"}]);
    admin.create(PODS, pod).await;
    let named = |name: &str| json!({"namespace": "default", "name": name});
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk"}, "spec": {
        "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "claimRef": named("data"),
        "csi": {"driver": "example.com", "volumeHandle": "h",
            "nodeStageSecretRef": named("stage"), "controllerPublishSecretRef": named("controller")},
    }});
    admin.create("/api/v1/persistentvolumes", volume).await;
    let attachment = json!({"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment", "metadata": {"name": "x"},
        "spec": {"attacher": "example.com", "nodeName": "a", "source": {"persistentVolumeName": "disk"}}});
    admin
        .create("/apis/storage.k8s.io/v1/volumeattachments", attachment)
        .await;
    for (path, code) in [
        ("/api/v1/persistentvolumes/disk", 200),
        ("/api/v1/namespaces/default/persistentvolumeclaims/data", 404),
        ("/api/v1/namespaces/default/secrets/stage", 404),
        ("/api/v1/namespaces/default/secrets/controller", 403),
        ("/apis/storage.k8s.io/v1/volumeattachments/x", 200),
        ("/apis/storage.k8s.io/v1/csinodes/a", 404),
        ("/apis/resource.k8s.io/v1/namespaces/default/resourceclaims/gpu", 404),
    ] {
        assert_eq!(c.node("a").get(path).await.code, code, "{path}");
        assert_eq!(c.node("b").get(path).await.code, 403, "{path}");
    }
}
