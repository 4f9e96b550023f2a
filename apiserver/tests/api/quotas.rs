//! The admission plugins ResourceQuota and LimitRanger. No controller runs here, so the tests write the quotas' status.
use super::alike::told;
use super::harness::{Cluster, User, WAIT_MAX};
use super::peer::Peer;
use super::*;
use futures::future::join_all;
use serde::Deserialize;
use std::time::{Duration, Instant};

const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";

/// Objects in a namespace of their own, and writes that are tried there.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Scene {
    given: Vec<Value>,
    tries: Vec<Try>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Try {
    /// The path within the namespace that `body` patches. Without it, `body` is created.
    patch: Option<String>,
    body: Value,
    /// A part of the refusal, if there is to be one.
    refused: Option<String>,
}

/// The collection of a core object, and the object with what the cases leave out.
fn complete(namespace: &str, object: &Value, name: &str) -> (String, Value) {
    let mut object = object.clone();
    object["apiVersion"] = "v1".into();
    object["metadata"]["name"] = name.into();
    let kind = object["kind"].as_str().unwrap().to_lowercase();
    (format!("/api/v1/namespaces/{namespace}/{kind}s"), object)
}

async fn create(user: &User, namespace: &str, object: &Value, name: &str) {
    let (path, object) = complete(namespace, object, name);
    user.create(&path, object.clone()).await;
    if let Some(status) = object.get("status") {
        user.merge(&format!("{path}/{name}/status"), json!({"status": status}))
            .await;
    }
}

/// The refusal, or what admission has added to the object.
async fn outcome(user: &User, namespace: &str, attempt: &Try) -> Result<Value, String> {
    let answer = match &attempt.patch {
        Some(path) => {
            let path = format!("/api/v1/namespaces/{namespace}/{path}?dryRun=All");
            user.patch(&path, "strategic-merge", attempt.body.clone()).await
        }
        None => {
            let (path, object) = complete(namespace, &attempt.body, "new");
            user.post(&format!("{path}?dryRun=All"), object).await
        }
    };
    if answer.code >= 300 {
        return Err(told(&answer).join("\n"));
    }
    let object = answer.json();
    let resources = ["containers", "initContainers"].map(|list| &object["spec"][list][0]["resources"]);
    Ok(json!([
        object["metadata"]["annotations"],
        object["status"]["qosClass"],
        resources
    ]))
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn quotas_and_limit_ranges_answer_as_upstream_does() {
    let c = Cluster::start().await;
    let (ours, peer) = (c.admin(), Peer::start(&c).await);
    let scenes: Vec<Scene> = serde_saphyr::from_str(include_str!("quotas.yaml")).unwrap();
    for (i, scene) in scenes.iter().enumerate() {
        let namespace = format!("scene-{i}");
        for user in [&peer.admin, &ours] {
            let object = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
            user.create("/api/v1/namespaces", object).await;
            create(user, &namespace, &json!({"kind": "ServiceAccount"}), "default").await;
            for object in &scene.given {
                create(user, &namespace, object, "old").await;
            }
        }
        for attempt in &scene.tries {
            let got = outcome(&ours, &namespace, attempt).await;
            match (&got, &attempt.refused) {
                (Ok(_), None) => {}
                (Err(refusal), Some(part)) if refusal.contains(part) => {}
                _ => panic!("{namespace} {}: {got:?}", attempt.body),
            }
            // Upstream enforces a policy only when its informer has it.
            let end = Instant::now() + WAIT_MAX;
            while let stock = outcome(&peer.admin, &namespace, attempt).await
                && stock != got
            {
                assert!(
                    Instant::now() < end,
                    "{}\nours: {got:?}\nkube-apiserver: {stock:?}",
                    attempt.body
                );
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_servers_spend_a_quota_exactly_once() {
    let c = Cluster::start().await;
    let second = c.second_server().await;
    let users = [c.admin(), User(second.transport("admin", &["system:masters"]))];
    for (name, limit) in [("tight", "20"), ("wide", "1k")] {
        let hard = json!({"configmaps": limit});
        let quota = json!({"kind": "ResourceQuota", "spec": {"hard": hard},
            "status": {"hard": hard, "used": {"configmaps": "0"}}});
        create(&users[0], "default", &quota, name).await;
    }
    // A consistent list brings the second server's cache up to date.
    users[1].get(QUOTAS).await.ok();
    users[0]
        .create(&format!("{CONFIG_MAPS}?dryRun=All"), config_map("dry", json!({})))
        .await;

    let creates = (0..80).map(|i| users[i % 2].post(CONFIG_MAPS, config_map(&format!("c{i}"), json!({}))));
    let answers = join_all(creates).await;
    assert_eq!(
        [201, 403].map(|code| answers.iter().filter(|a| a.code == code).count()),
        [20, 60]
    );
    let quotas = users[0].get(QUOTAS).await.ok();
    assert_eq!(
        [0, 1].map(|i| &quotas["items"][i]["status"]["used"]["configmaps"]),
        ["20", "20"]
    );

    users[0].delete(&format!("{QUOTAS}/tight")).await.ok();
    users[1].create(CONFIG_MAPS, config_map("free", json!({}))).await;
}
