//! The quota controller together with admission.
use crate::plain::{BOATS, boat, define_boats, delete, get, patch, shows, try_post};
use crate::world::{World, until};
use futures::future::join_all;
use serde_json::{Value, json};

const CORE: &str = "/api/v1/namespaces/default";
const QUOTA: &str = "/api/v1/namespaces/default/resourcequotas/q";

async fn try_create(w: &World, plural: &str, name: &str, spec: Value) -> keelson_client::Result<Value> {
    w.core(plural).try_create(name, json!({"spec": spec})).await
}

async fn create(w: &World, plural: &str, name: &str, spec: Value) {
    try_create(w, plural, name, spec).await.unwrap();
}

async fn uses(w: &World, used: Value) {
    shows(w, QUOTA, "/status/used", used).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_follows_pods_services_and_the_spec() {
    let w = World::start().await;
    let pod = || json!({"containers": [{"name": "c", "image": "i", "resources": {"requests": {"memory": "512Mi"}}}]});
    until("a pod is admitted", || async {
        try_create(&w, "pods", "a", pod()).await.ok()
    })
    .await;
    create(
        &w,
        "resourcequotas",
        "q",
        json!({"hard": {"memory": "1Gi", "count/pods": 5}}),
    )
    .await;
    uses(&w, json!({"memory": "512Mi", "count/pods": "1"})).await;
    create(&w, "pods", "b", pod()).await;
    let refusal = try_create(&w, "pods", "c", pod()).await.unwrap_err().to_string();
    assert!(refusal.ends_with("used: memory=1Gi, limited: memory=1Gi"), "{refusal}");

    create(
        &w,
        "resourcequotas",
        "scoped",
        json!({"hard": {"pods": 1}, "scopes": ["BestEffort"]}),
    )
    .await;
    shows(
        &w,
        &format!("{CORE}/resourcequotas/scoped"),
        "/status/used/pods",
        json!("0"),
    )
    .await;

    w.core("pods")
        .patch("a/status", json!({"status": {"phase": "Failed"}}))
        .await;
    uses(&w, json!({"memory": "512Mi", "count/pods": "2"})).await;
    delete(&w, &format!("{CORE}/pods/b")).await;
    uses(&w, json!({"memory": "0", "count/pods": "1"})).await;

    create(
        &w,
        "services",
        "s",
        json!({"type": "NodePort", "ports": [{"port": 80}]}),
    )
    .await;
    let hard = json!({"memory": null, "count/pods": null, "services.nodeports": 1, "resourcequotas": 2});
    patch(&w, QUOTA, json!({"spec": {"hard": hard}})).await;
    uses(&w, json!({"services.nodeports": "1", "resourcequotas": "2"})).await;
    w.core("services")
        .patch("s", json!({"spec": {"type": "ClusterIP"}}))
        .await;
    uses(&w, json!({"services.nodeports": "0", "resourcequotas": "2"})).await;

    patch(
        &w,
        &format!("{QUOTA}/status"),
        json!({"status": {"hard": {"resourcequotas": 9}}}),
    )
    .await;
    shows(&w, QUOTA, "/status/hard/resourcequotas", json!("2")).await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_custom_kind_is_counted_and_never_overspent() {
    const COUNT: &str = "count/boats.example.com";
    let w = World::start().await;
    create(&w, "resourcequotas", "q", json!({"hard": {COUNT: 8}})).await;
    shows(&w, QUOTA, "/status", json!({"hard": {COUNT: "8"}})).await;
    define_boats(&w).await;
    uses(&w, json!({COUNT: "0"})).await;

    // Twelve clients compete for eight places. Four of them keep their last one.
    let client = async |id: usize| {
        for round in 0..3 {
            let name = format!("b{id}-{round}");
            until("a place is free", || async {
                try_post(&w, BOATS, boat(&name)).await.ok()
            })
            .await;
            let count = get(&w, BOATS).await["items"].as_array().unwrap().len();
            assert!(count <= 8, "{count} boats");
            if round < 2 || id >= 4 {
                delete(&w, &format!("{BOATS}/{name}")).await;
            }
        }
    };
    join_all((0..12).map(client)).await;

    // Admission charges this create before the store refuses it.
    let duplicate = || async {
        try_post(&w, BOATS, boat("b0-2"))
            .await
            .err()
            .filter(|e| e.is_already_exists())
    };
    until("the duplicate passes admission", duplicate).await;
    uses(&w, json!({COUNT: "4"})).await;
    w.stop().await;
}
