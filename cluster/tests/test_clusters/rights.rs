//! Who may use `test.keelson.io`, and how much of it.

use crate::harness::*;
use keelson_client::config::{Auth, Source};
use keelson_client::{Client, Config};
use keelson_machinery::tree::{items, text};
use keelson_test_cluster::{collection, object};
use serde_json::{Value, json};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

#[tokio::test]
async fn no_default_role_reaches_the_group_and_a_refused_request_meets_no_fault() {
    let (cluster, api) = start("");
    let subjects = json!([{"kind": "ServiceAccount", "namespace": "default", "name": "default"}]);
    let binding = json!({"metadata": {"name": "tenant"}, "roleRef": {"kind": "ClusterRole", "name": "admin"}, "subjects": subjects});
    api.create(&format!("{RBAC}/clusterrolebindings"), binding).await;
    let issued = api
        .create("/api/v1/namespaces/default/serviceaccounts/default/token", json!({}))
        .await;
    let mut config = Config::from_kubeconfig_file(cluster.kubeconfig()).unwrap();
    config.auth = Auth::Token(Source::Bytes(text(&issued["status"]["token"]).into()));
    let tenant = Api(Client::from_config(config, "test").unwrap());
    tenant.wait_for_all(PODS, |_| true).await;

    let discovery = api.get("/apis/test.keelson.io/v1").await;
    assert_eq!(items(&discovery["resources"]).len(), 4);
    for resource in items(&discovery["resources"])
        .iter()
        .map(|resource| text(&resource["name"]))
        .chain(["saves/content"])
    {
        let path = collection(&resource.replace('/', "/start/"));
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            assert_eq!(tenant.code(method, &path, &Value::Null).await, 403, "{method} {path}");
        }
    }
    // A RoleBinding would grant this path.
    assert_eq!(
        api.code(
            "GET",
            &collection("namespaces/default/saves/start/content"),
            &Value::Null
        )
        .await,
        404
    );

    cluster
        .run(&words("fault --resource nodes --answer 500 --times 1"))
        .unwrap();
    assert_eq!(tenant.code("GET", NODES, &Value::Null).await, 403);
    assert_eq!(api.code("GET", NODES, &Value::Null).await, 500);
}

#[tokio::test]
async fn a_dry_run_changes_nothing_and_saves_are_limited() {
    let (cluster, api) = start("--controllers none");
    api.create(CONFIG_MAPS, named("kept")).await;
    let mut reset = object("Reset", "dry");
    reset["spec"] = json!({"save": "start"});
    api.create(&collection("resets?dryRun=All"), reset).await;
    assert!(api.get(&format!("{CONFIG_MAPS}/kept")).await.is_object());
    api.create(&collection("saves?dryRun=All"), object("Save", "dry")).await;
    assert_has(cluster.reset("dry").unwrap_err(), "not found");

    for number in 1..256 {
        api.create(&collection("saves"), object("Save", &number.to_string()))
            .await;
    }
    assert_has(cluster.save("more").unwrap_err(), "at most 256");
    api.delete(&collection("saves"), "1").await;
    cluster.save("more").unwrap();
}
