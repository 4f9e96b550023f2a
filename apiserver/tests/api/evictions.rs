//! Evictions and the budgets that they ask.
use super::harness::{Cluster, User};
use super::*;

const BUDGETS: &str = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";

fn eviction(name: &str) -> Value {
    json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})
}

/// Pods that run, ready or not, on a node: their deletion takes its time, and shows.
async fn running(admin: &User, pods: &[(&str, bool)]) {
    for (name, ready) in pods {
        let mut p = pod(name, json!({"app": "x"}));
        p["spec"]["nodeName"] = "n1".into();
        admin.create(PODS, p).await;
        let ready = if *ready { "True" } else { "False" };
        let status = json!({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]}});
        admin
            .patch(&format!("{PODS}/{name}/status"), "strategic-merge", status)
            .await
            .ok();
    }
}

/// A budget over those pods, with the status that the disruption controller would write.
async fn budget(admin: &User, spec: Value, status: Value) {
    let mut wanted = json!({"minAvailable": 1, "selector": {"matchLabels": {"app": "x"}}});
    for (k, v) in spec.as_object().unwrap() {
        wanted[k] = v.clone();
    }
    let b =
        json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "b"}, "spec": wanted});
    admin.create(BUDGETS, b).await;
    let status = json!({"status": status});
    admin.merge(&format!("{BUDGETS}/b/status"), status).await;
}

fn disruption_target(pod: &Value) -> Option<&Value> {
    let conditions = pod["status"]["conditions"].as_array()?;
    conditions.iter().find(|c| c["type"] == "DisruptionTarget")
}

#[tokio::test]
async fn a_budget_is_spent_and_the_pod_says_why_it_goes() {
    let c = Cluster::start().await;
    let admin = c.admin();
    running(&admin, &[("a", true), ("b", true)]).await;
    let status = json!({"observedGeneration": 1, "disruptionsAllowed": 1, "currentHealthy": 2, "desiredHealthy": 1,
        "expectedPods": 2});
    budget(&admin, json!({}), status).await;
    // A dry run that stands in the eviction itself, as kubectl drain sends it, evicts nobody.
    let mut dry = eviction("a");
    dry["deleteOptions"] = json!({"dryRun": ["All"]});
    assert_eq!(admin.post(&format!("{PODS}/a/eviction"), dry).await.code, 201);
    let still = admin.get(&format!("{PODS}/a")).await.ok();
    assert!(still["metadata"]["deletionTimestamp"].is_null() && disruption_target(&still).is_none());
    assert_eq!(
        admin.get(&format!("{BUDGETS}/b")).await.ok()["status"]["disruptionsAllowed"],
        1
    );

    assert_eq!(admin.post(&format!("{PODS}/a/eviction"), eviction("a")).await.code, 201);
    let going = admin.get(&format!("{PODS}/a")).await.ok();
    assert!(going["metadata"]["deletionTimestamp"].is_string());
    let condition = disruption_target(&going).unwrap();
    assert_eq!(condition["status"], "True");
    assert_eq!(condition["reason"], "EvictionByEvictionAPI");
    assert_eq!(condition["message"], "Eviction API: evicting");
    let spent = admin.get(&format!("{BUDGETS}/b")).await.ok()["status"].clone();
    assert_eq!(spent["disruptionsAllowed"], 0);
    assert!(spent["disruptedPods"]["a"].is_string());
    assert_eq!(spent["conditions"][0]["reason"], "InsufficientPods");

    let refused = admin.post(&format!("{PODS}/b/eviction"), eviction("b")).await;
    let cause = refused.json()["details"]["causes"][0].clone();
    assert_eq!((refused.code, &cause["reason"]), (429, &json!("DisruptionBudget")));
    let wrong = admin.post(&format!("{PODS}/b/eviction"), eviction("c")).await.err();
    assert_eq!(
        wrong,
        (400, "name in URL does not match name in Eviction object".into())
    );
}

#[tokio::test]
async fn a_budget_that_nobody_has_looked_at_is_waited_for() {
    let c = Cluster::start().await;
    let admin = c.admin();
    running(&admin, &[("a", true)]).await;
    budget(
        &admin,
        json!({}),
        json!({"observedGeneration": 0, "disruptionsAllowed": 1}),
    )
    .await;
    let refused = admin.post(&format!("{PODS}/a/eviction"), eviction("a")).await;
    assert_eq!(refused.code, 429);
    assert_eq!(refused.headers["retry-after"], "10");
    let status = refused.json();
    assert_eq!(
        status["details"]["causes"][0]["message"],
        "The disruption budget b is still being processed by the server."
    );
}

#[tokio::test]
async fn pods_that_are_not_ready_go_by_the_budgets_policy() {
    let healthy = json!({"observedGeneration": 1, "disruptionsAllowed": 0, "currentHealthy": 1, "desiredHealthy": 1});
    let ill = json!({"observedGeneration": 1, "disruptionsAllowed": 0, "currentHealthy": 0, "desiredHealthy": 1});
    for (spec, status, code) in [
        (json!({}), &healthy, 201),
        (json!({}), &ill, 429),
        (json!({"unhealthyPodEvictionPolicy": "AlwaysAllow"}), &ill, 201),
    ] {
        let c = Cluster::start().await;
        let admin = c.admin();
        running(&admin, &[("a", false)]).await;
        budget(&admin, spec.clone(), status.clone()).await;
        let answer = admin.post(&format!("{PODS}/a/eviction"), eviction("a")).await;
        assert_eq!(answer.code, code, "{spec} {status}");
        let going = admin.get(&format!("{PODS}/a")).await.ok();
        assert_eq!(going["metadata"]["deletionTimestamp"].is_string(), code == 201);
    }
}
