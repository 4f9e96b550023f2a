//! Webhooks over time: connections, credentials, restarts, and webhooks that hang or fail.
use super::harness::{Cluster, Store, User, until, write};
use super::webhook_server::WebhookServer;
use super::*;

const CONFIGURATIONS: &str = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
pub const BOXES_V1: &str = "/apis/example.com/v1/namespaces/default/boxes";
const BOXES_V2: &str = "/apis/example.com/v2/namespaces/default/boxes";

async fn register(admin: &User, webhook: Value) {
    admin.delete(CONFIGURATIONS).await.ok();
    admin
        .create(
            CONFIGURATIONS,
            json!({"metadata": {"name": "a"}, "webhooks": [webhook]}),
        )
        .await;
}

/// A cluster that serves boxes, and the webhook that converts them.
pub async fn with_boxes() -> (Cluster, WebhookServer) {
    let (cluster, hook) = (Cluster::start().await, WebhookServer::start().await);
    let admin = cluster.admin();
    admin.create(DEFINITIONS, hook.definition()).await;
    admin.until_code(BOXES_V1, 200).await;
    (cluster, hook)
}

/// An object for which the webhook `check` gives this answer.
fn answered(answer: &str) -> Value {
    json!({"metadata": {"generateName": "a", "annotations": {"check": answer}}})
}

#[tokio::test]
async fn connections_are_reused_and_a_hanging_call_blocks_no_other() {
    let (cluster, hook) = (Cluster::start().await, WebhookServer::start().await);
    let admin = cluster.admin();
    let mut webhook = hook.webhook("check", &["*"]);
    register(&admin, webhook.clone()).await;
    for _ in 0..3 {
        admin.create(CONFIG_MAPS, answered("{}")).await;
    }
    assert_eq!(hook.log.lock().unwrap().connections, 1);
    let metrics = admin.metrics().await;
    assert!(
        metrics
            .lines()
            .any(|l| l.starts_with("apiserver_admission_webhook_request_total{") && l.ends_with(" 3"))
    );
    let others = async {
        until("all reviews have arrived", async || {
            hook.log.lock().unwrap().reviews.len() == 4
        })
        .await;
        admin.create(CONFIG_MAPS, answered("{}")).await;
        webhook["timeoutSeconds"] = 1.into();
        register(&admin, webhook).await;
    };
    tokio::select! {
        answer = admin.post(CONFIG_MAPS, answered("{hang: true}")) => panic!("{}", answer.json()),
        () = others => {}
    }
    let (_, message) = admin.post(CONFIG_MAPS, answered("{hang: true}")).await.err();
    assert!(
        message.ends_with("/check?timeout=1s\": context deadline exceeded"),
        "{message}"
    );
    admin
        .delete("/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations")
        .await
        .ok();
    until("the webhook's series are gone", async || {
        !admin.metrics().await.contains("apiserver_admission_webhook_")
    })
    .await;
}

#[tokio::test]
async fn both_sides_show_a_certificate_and_webhooks_survive_a_restart() {
    let cluster = Cluster::start().await;
    let (hook, self_signed) = (
        WebhookServer::mutual(cluster.dir.path()).await,
        WebhookServer::start().await,
    );
    let admin = cluster.admin();
    for (field, wrong) in [
        ("caBundle", hook.ca_bundle.clone()),
        ("url", format!("https://localhost:{}/check", self_signed.port)),
    ] {
        let mut webhook = self_signed.webhook("check", &["configmaps"]);
        webhook["clientConfig"][field] = wrong.into();
        register(&admin, webhook).await;
        let (_, message) = admin.post(CONFIG_MAPS, answered("{}")).await.err();
        assert!(message.contains("failed to verify certificate"), "{message}");
    }
    register(&admin, hook.webhook("check", &["configmaps"])).await;
    assert_eq!(admin.post(CONFIG_MAPS, answered("{allowed: false}")).await.code, 500);
    drop(admin);

    let dir = cluster.stop().await;
    let users = write(
        dir.path(),
        "users",
        "users: [{name: '*', user: {client-certificate: admin.pem, client-key: admin.key}}]",
    );
    let head = "\u{feff}apiVersion: apiserver.config.k8s.io/v1\r\nkind:";
    write(
        dir.path(),
        "plugin",
        &format!(
            "{head} WebhookAdmissionConfiguration\r\nkubeConfigFile: {}",
            users.display()
        ),
    );
    let file =
        format!("{head} AdmissionConfiguration\r\nplugins: [{{name: ValidatingAdmissionWebhook, path: plugin}}]");
    let file = write(dir.path(), "admission", &file);
    let cluster = Cluster::start_with(dir, Store::Embedded, |o| o.access.admission.read_file(&file).unwrap()).await;
    let refused = cluster.admin().post(CONFIG_MAPS, answered("{allowed: false}")).await;
    assert_eq!(refused.code, 400);
}

#[tokio::test]
async fn lists_and_watches_share_conversions_and_recover_from_a_failure() {
    let (cluster, hook) = with_boxes().await;
    let admin = cluster.admin();
    let create = async |size: i64| {
        let object = json!({"apiVersion": "example.com/v1", "kind": "Box",
            "metadata": {"name": format!("b{size}")}, "spec": {"size": size}});
        admin.create(BOXES_V1, object).await;
    };
    create(1).await;
    create(2).await;
    let table = admin.get_as(BOXES_V2, harness::TABLE).await.ok();
    assert_eq!(table["rows"][1]["cells"], json!(["b2", 2]));
    let mut watch = admin
        .watch(&format!("{BOXES_V2}?watch=1&fieldSelector=spec.volume=3"))
        .await;
    create(3).await;
    assert_eq!(watch.next().await["object"]["spec"], json!({"volume": 3}));
    assert_eq!(hook.log.lock().unwrap().conversions, [2, 1]);
    admin
        .merge(&format!("{BOXES_V2}/b3"), json!({"spec": {"volume": 9}}))
        .await;
    assert_eq!(watch.told().await, "DELETED b3");

    hook.log.lock().unwrap().fails_conversions = true;
    admin
        .merge(&format!("{BOXES_V1}/b3"), json!({"spec": {"size": 4}}))
        .await;
    for path in [BOXES_V2, "/apis/example.com/v2/boxes", &format!("{BOXES_V2}/b1")] {
        let (code, message) = admin.get(path).await.err();
        assert!(
            code == 500 && message.ends_with("Kind=Box failed: out of order"),
            "{path}: {message}"
        );
    }
    admin.get("/apis/example.com/v2/namespaces/other/boxes").await.ok();
    hook.log.lock().unwrap().fails_conversions = false;
    assert_eq!(admin.get(BOXES_V2).await.ok()["items"][2]["spec"]["volume"], 4);

    let definition = format!("{DEFINITIONS}/boxes.example.com");
    let switch = json!([{"op": "add", "path": "/spec/versions/0/storage", "value": false},
        {"op": "add", "path": "/spec/versions/1/storage", "value": true}]);
    admin.patch(&definition, "json", switch).await.ok();
    admin.delete(&definition).await.ok();
    admin.until_code(&definition, 404).await;
}

#[tokio::test]
async fn nothing_enters_a_namespace_that_was_deleted_during_a_call() {
    let (cluster, hook) = (Cluster::start().await, WebhookServer::start().await);
    let admin = cluster.admin();
    admin
        .create("/api/v1/namespaces", json!({"metadata": {"name": "n"}}))
        .await;
    let mut webhook = hook.webhook("check", &["configmaps"]);
    (webhook["timeoutSeconds"], webhook["failurePolicy"]) = (5.into(), "Ignore".into());
    register(&admin, webhook).await;
    let create = admin.post("/api/v1/namespaces/n/configmaps", answered("{hang: true}"));
    let delete = async {
        until("the review has arrived", async || {
            !hook.log.lock().unwrap().reviews.is_empty()
        })
        .await;
        admin.delete("/api/v1/namespaces/n").await.ok();
    };
    let (_, message) = tokio::join!(create, delete).0.err();
    assert!(message.ends_with("because it is being terminated"), "{message}");
}

#[tokio::test]
async fn a_generated_name_that_is_taken_during_a_call_is_replaced() {
    let (cluster, hook) = (Cluster::start().await, WebhookServer::start().await);
    let admin = cluster.admin();
    let mut webhook = hook.webhook("check", &["configmaps"]);
    (webhook["timeoutSeconds"], webhook["failurePolicy"]) = (5.into(), "Ignore".into());
    register(&admin, webhook).await;
    let create = admin.post(CONFIG_MAPS, answered("{hang: true}"));
    let take = async {
        let first = || hook.log.lock().unwrap().reviews.first().cloned();
        until("the review has arrived", async || first().is_some()).await;
        let name = &first().unwrap().1["request"]["object"]["metadata"]["name"];
        let taken = admin.create(CONFIG_MAPS, json!({"metadata": {"name": name}})).await;
        admin.delete(CONFIGURATIONS).await.ok();
        taken
    };
    let (created, taken) = tokio::join!(create, take);
    assert_ne!(created.ok()["metadata"]["name"], taken["metadata"]["name"]);
}
