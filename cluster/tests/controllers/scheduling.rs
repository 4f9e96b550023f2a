//! The scheduler alone on the real API server, under its own role. No kubelet runs, so a deleted pod stays terminating.
use crate::plain::{delete, get, patch, post, shows, try_post};
use crate::world::{World, until};
use keelson_client::transport::BoxError;
use keelson_client::{Body, Client, Transport};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use tokio_util::sync::{CancellationToken, DropGuard};

const PODS: &str = "/api/v1/namespaces/default/pods";

/// Fails the first write to each of these subresources.
struct Faulty(Arc<dyn Transport>, Mutex<Vec<&'static str>>);

#[async_trait::async_trait]
impl Transport for Faulty {
    async fn send(&self, request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        let hits = self
            .1
            .lock()
            .unwrap()
            .extract_if(.., |end| request.uri().path().ends_with(*end))
            .count();
        if hits > 0 {
            Err("injected fault".into())
        } else {
            self.0.send(request).await
        }
    }
}

fn scheduler(w: &World, faults: &[&'static str]) -> DropGuard {
    let transport = w.server.transport("system:kube-scheduler", &["system:authenticated"]);
    let client = Client::new(
        Arc::new(Faulty(transport, Mutex::new(faults.to_vec()))),
        "kube-scheduler",
    );
    let stop = CancellationToken::new();
    tokio::spawn(keelson_scheduler::run(Default::default(), client, stop.clone()));
    stop.drop_guard()
}

async fn world(nodes: &[&str]) -> World {
    let w = World::without_components().await;
    let accounts = w.core("serviceaccounts");
    let account = async || accounts.try_create("default", json!({})).await.ok();
    until("the namespace exists", account).await;
    for name in nodes {
        add_node(&w, name).await;
    }
    w
}

/// A node with 2 CPUs. Its zone is the first letter of its name.
async fn add_node(w: &World, name: &str) {
    let node = json!({"metadata": {"name": name, "labels": {"zone": name[..1]}},
        "status": {"allocatable": {"cpu": "2", "pods": "110"}}});
    post(w, "/api/v1/nodes", node).await;
}

/// Returns the pod's path. Its label `app` is its name up to the first hyphen.
async fn create(w: &World, name: &str, cpu: &str, mut spec: Value) -> String {
    spec["containers"] = json!([{"name": "c", "image": "x", "resources": {"requests": {"cpu": cpu}}}]);
    spec["tolerations"] = json!([{"operator": "Exists"}]);
    let pod = json!({"metadata": {"name": name, "labels": {"app": name.split('-').next()}}, "spec": spec});
    until("admission knows account and class", || async {
        try_post(w, PODS, pod.clone()).await.ok()
    })
    .await;
    format!("{PODS}/{name}")
}

async fn mentions(w: &World, path: &str, text: &str) {
    until(&format!("{path} mentions {text}"), || async {
        get(w, path).await.to_string().contains(text).then_some(())
    })
    .await;
}

async fn has_event(w: &World, pod: &str, text: &str) {
    mentions(
        w,
        &format!("/api/v1/events?fieldSelector=involvedObject.name={pod}"),
        text,
    )
    .await;
}

async fn lands(w: &World, pod: &str, node: &str) {
    shows(w, pod, "/spec/nodeName", json!(node)).await;
}

async fn kill(w: &World, pod: &str) {
    delete(w, &format!("{pod}?gracePeriodSeconds=0")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preemption_spares_a_budget_and_survives_a_restart() {
    let w = world(&["a1", "b1"]).await;
    let class = json!({"metadata": {"name": "high"}, "value": 10});
    post(&w, "/apis/scheduling.k8s.io/v1/priorityclasses", class).await;
    let budget = json!({"metadata": {"name": "db"},
        "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "db"}}}});
    post(&w, "/apis/policy/v1/namespaces/default/poddisruptionbudgets", budget).await;
    let db = create(&w, "db", "2", json!({"nodeName": "a1"})).await;
    let first = create(&w, "batch-1", "1", json!({"nodeName": "b1"})).await;
    let second = create(&w, "batch-2", "1", json!({"nodeName": "b1"})).await;
    let urgent = create(&w, "urgent", "2", json!({"priorityClassName": "high"})).await;
    let running = scheduler(&w, &["batch-1/status"]);
    shows(&w, &urgent, "/status/nominatedNodeName", json!("b1")).await;
    for victim in [&first, &second] {
        mentions(
            &w,
            victim,
            "default-scheduler: preempting to accommodate a higher priority pod",
        )
        .await;
        shows(&w, victim, "/metadata/deletionGracePeriodSeconds", json!(30)).await;
    }
    has_event(&w, "batch-1", "Preempted by pod").await;

    drop(running);
    kill(&w, &first).await;
    let _running = scheduler(&w, &[]);
    mentions(
        &w,
        &urgent,
        "not eligible due to a terminating pod on the nominated node",
    )
    .await;
    let late = create(&w, "late", "1", json!({})).await;
    mentions(&w, &late, "2 Insufficient cpu").await;
    kill(&w, &second).await;
    lands(&w, &urgent, "b1").await;
    assert!(get(&w, &db).await["metadata"]["deletionTimestamp"].is_null());
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_pods_wake_when_their_obstacle_goes() {
    let w = world(&["a1"]).await;
    let _running = scheduler(&w, &[]);
    let affinity = |kind: &str, app: &str| {
        json!({"affinity": {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [
            {"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": app}}}]}}})
    };
    let db = create(&w, "db", "0", json!({"schedulingGates": [{"name": "wait"}]})).await;
    let web = create(&w, "web", "0", affinity("podAffinity", "db")).await;
    mentions(&w, &web, "1 node(s) didn't match pod affinity rules").await;
    patch(&w, &web, json!({"metadata": {"labels": {"again": "1"}}})).await;
    has_event(&w, "web", "lastObservedTime").await;
    patch(&w, &db, json!({"spec": {"schedulingGates": null}})).await;
    lands(&w, &web, "a1").await;

    let loner = create(&w, "loner", "0", affinity("podAntiAffinity", "noisy")).await;
    lands(&w, &loner, "a1").await;
    let noisy = create(&w, "noisy", "0", json!({})).await;
    mentions(&w, &noisy, "didn't satisfy existing pods anti-affinity rules").await;
    kill(&w, &loner).await;
    lands(&w, &noisy, "a1").await;

    let spread = json!({"topologySpreadConstraints": [{"topologyKey": "zone", "maxSkew": 1, "minDomains": 2,
        "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"app": "even"}}}]});
    for i in 0..20 {
        create(&w, &format!("even-{i}"), "0", spread.clone()).await;
    }
    mentions(
        &w,
        &format!("{PODS}/even-19"),
        "didn't match pod topology spread constraints",
    )
    .await;
    add_node(&w, "b1").await;
    for node in ["a1", "b1"] {
        let there = format!("{PODS}?labelSelector=app=even&fieldSelector=spec.nodeName={node}");
        until(&there, || async {
            (get(&w, &there).await["items"].as_array()?.len() == 10).then_some(())
        })
        .await;
    }
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_writes_are_repeated() {
    let w = world(&[]).await;
    let _running = scheduler(&w, &["/binding", "/status", "/events"]);
    let pod = create(&w, "p", "2", json!({})).await;
    shows(&w, &pod, "/status/conditions/0/reason", json!("Unschedulable")).await;
    has_event(&w, "p", "no nodes available to schedule pods").await;
    add_node(&w, "a1").await;
    has_event(&w, "p", r#"running Bind plugin \"DefaultBinder\""#).await;
    has_event(&w, "p", "Successfully assigned default/p to a1").await;
    shows(&w, &pod, "/status/conditions/0/status", json!("True")).await;
    w.stop().await;
}
