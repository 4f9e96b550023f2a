//! Tokens in Secrets: of service accounts, and for joining nodes.
use crate::world::{World, from, testdata};
use k8s_openapi::ByteString;
use k8s_openapi::jiff::Timestamp;
use keelson_controllers::Options;
use serde_json::{Value, json};
use std::time::Duration;

const INVALID_SINCE: &str = "/metadata/labels/kubernetes.io~1legacy-token-invalid-since";

fn signing_with(key: &str) -> Options {
    Options {
        service_account_key_file: Some(testdata(key)),
        ..Options::default()
    }
}

fn secret(account: &str) -> Value {
    json!({"type": "kubernetes.io/service-account-token",
        "metadata": {"annotations": {"kubernetes.io/service-account.name": account}}})
}

/// Creates a Secret for the account `robot`, and returns its token.
async fn issue(w: &World, name: &str) -> String {
    w.core("secrets").create(name, secret("robot")).await;
    let token: ByteString = from(w.core("secrets").await_set(name, "/data/token").await);
    String::from_utf8(token.0).unwrap()
}

async fn is_accepted(w: &World, token: &str, audiences: &[&str]) -> bool {
    let reviews = w.collection("authentication.k8s.io/v1/tokenreviews");
    let review = reviews
        .create("", json!({"spec": {"token": token, "audiences": audiences}}))
        .await;
    review["status"]["user"]["username"] == "system:serviceaccount:default:robot"
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_is_valid_while_its_secret_and_account_exist() {
    let w = World::start_with(signing_with("rsa.key")).await;
    let (accounts, secrets) = (w.core("serviceaccounts"), w.core("secrets"));
    accounts
        .create("robot", json!({"secrets": [{"name": "a"}, {"name": "b"}]}))
        .await;
    let (a, b, c) = (issue(&w, "a").await, issue(&w, "b").await, issue(&w, "c").await);
    for token in [&a, &b, &c] {
        assert!(is_accepted(&w, token, &[]).await);
    }
    assert!(!is_accepted(&w, &a, &["another-server"]).await);
    for field in [
        "/data/ca.crt",
        "/data/namespace",
        "/metadata/labels/kubernetes.io~1legacy-token-last-used",
    ] {
        assert!(secrets.get("a", field).await.is_string(), "{field}");
    }

    secrets.delete("a").await;
    assert!(!is_accepted(&w, &a, &[]).await);
    accounts.await_eq("robot", "/secrets", json!([{"name": "b"}])).await;

    // A Secret's holder cannot make up a token, and the one that was replaced is revoked.
    let mixed = format!("{}.{}", c.rsplit_once('.').unwrap().0, b.rsplit_once('.').unwrap().1);
    secrets.patch("c", json!({"stringData": {"token": mixed}})).await;
    assert!(!is_accepted(&w, &mixed, &[]).await && !is_accepted(&w, &c, &[]).await);

    accounts.delete("robot").await;
    accounts.create("robot", json!({})).await;
    assert!(!is_accepted(&w, &b, &[]).await);
    secrets.await_gone("b").await;
    secrets.create("orphan", secret("no/such")).await;
    secrets.await_gone("orphan").await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unused_generated_token_is_invalidated() {
    let w = World::start_with(Options {
        legacy_token_clean_up_period: Duration::ZERO,
        ..signing_with("p256.key")
    })
    .await;
    // The cleaner makes its first round when the first token appears, and must find the account in its cache by then.
    // That cache has caught up once a later deletion has been repaired.
    let accounts = w.core("serviceaccounts");
    accounts.await_set("default", "/metadata").await;
    accounts.create("robot", json!({"secrets": [{"name": "old"}]})).await;
    accounts.delete("default").await;
    accounts.await_set("default", "/metadata").await;
    let maps = w.collection("v1/namespaces/kube-system/configmaps");
    maps.patch(
        "kube-apiserver-legacy-service-account-token-tracking",
        json!({"data": {"since": "2020-01-01"}}),
    )
    .await;
    let token = issue(&w, "old").await;
    w.core("secrets").await_set("old", INVALID_SINCE).await;
    assert!(!is_accepted(&w, &token, &[]).await);
    w.core("secrets")
        .patch("old", json!({"metadata": {"labels": null}}))
        .await;
    assert!(is_accepted(&w, &token, &[]).await);
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bootstrap_token_signs_the_cluster_info_until_it_expires() {
    let controllers = vec!["bootstrapsigner".into(), "tokencleaner".into()];
    let w = World::start_with(Options {
        controllers,
        ..Options::default()
    })
    .await;
    let maps = w.collection("v1/namespaces/kube-public/configmaps");
    let (secrets, name) = (
        w.collection("v1/namespaces/kube-system/secrets"),
        "bootstrap-token-abcdef",
    );
    maps.create("cluster-info", json!({"data": {"kubeconfig": "config"}}))
        .await;
    let data = json!({"token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-signing": "true"});
    secrets
        .create(
            name,
            json!({"type": "bootstrap.kubernetes.io/token", "stringData": data}),
        )
        .await;
    maps.await_set("cluster-info", "/data/jws-kubeconfig-abcdef").await;
    let soon = Timestamp::now() + Duration::from_millis(500);
    secrets.patch(name, json!({"stringData": {"expiration": soon}})).await;
    secrets.await_gone(name).await;
    assert!(Timestamp::now() >= soon);
    maps.await_eq("cluster-info", "/data", json!({"kubeconfig": "config"}))
        .await;
    w.stop().await;
}
