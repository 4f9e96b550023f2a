//! Garbage collection and namespace deletion follow the server's discovery.
use crate::plain::{delete, post};
use crate::world::{World, until};
use http::Method;
use serde_json::{Value, json};

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const NAMESPACE: &str = "/api/v1/namespaces/shop";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/shop/widgets";
const SECRETS: &str = "/api/v1/namespaces/shop/secrets";

async fn get(w: &World, path: &str) -> Option<Value> {
    match w.admin.json(Method::GET, path, None).await {
        Err(e) if e.is_not_found() => None,
        answer => Some(answer.unwrap()),
    }
}

async fn gone(w: &World, path: &str) {
    until(path, || async { get(w, path).await.is_none().then_some(()) }).await;
}

async fn items(w: &World, path: &str) -> Vec<Value> {
    get(w, path).await.unwrap()["items"].as_array().unwrap().clone()
}

/// Creates a Widget or a Secret, and returns a reference to it.
async fn create(w: &World, path: &str, name: &str, owners: &[&Value]) -> Value {
    let (version, kind) = if path == WIDGETS {
        ("example.com/v1", "Widget")
    } else {
        ("v1", "Secret")
    };
    let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "ownerReferences": owners}});
    let uid = post(w, path, object).await["metadata"]["uid"].take();
    json!({"apiVersion": version, "kind": kind, "name": name, "uid": uid, "blockOwnerDeletion": true})
}

/// Returns when the collector has seen all objects at `path`: it has collected a later one without an owner.
async fn observed(w: &World, path: &str) {
    let absent = json!({"apiVersion": "v1", "kind": "Secret", "name": "absent", "uid": "1"});
    create(w, path, "marker", &[&absent]).await;
    gone(w, &format!("{path}/marker")).await;
}

/// A world with the namespace and with Widgets, which are defined after the collector has started.
async fn shop() -> World {
    let w = World::start().await;
    post(&w, "/api/v1/namespaces", json!({"metadata": {"name": "shop"}})).await;
    observed(&w, SECRETS).await;
    let version = json!({"name": "v1", "served": true, "storage": true,
        "schema": {"openAPIV3Schema": {"type": "object"}}});
    let definition = json!({"metadata": {"name": "widgets.example.com"}, "spec": {"group": "example.com",
        "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}, "versions": [version]}});
    post(&w, DEFINITIONS, definition).await;
    until("widgets are served", || get(&w, WIDGETS)).await;
    w
}

#[tokio::test(flavor = "multi_thread")]
async fn custom_dependents_follow_each_propagation_policy() {
    let w = shop().await;
    for (policy, left) in [("Background", 0), ("Foreground", 0), ("Orphan", 30)] {
        let owner = create(&w, SECRETS, "owner", &[]).await;
        for n in 0..30 {
            create(&w, WIDGETS, &format!("w{n}"), &[&owner]).await;
        }
        observed(&w, WIDGETS).await;
        delete(&w, &format!("{SECRETS}/owner?propagationPolicy={policy}")).await;
        gone(&w, &format!("{SECRETS}/owner")).await;
        if policy == "Background" {
            until(policy, || async { items(&w, WIDGETS).await.is_empty().then_some(()) }).await;
        }
        let widgets = items(&w, WIDGETS).await;
        assert_eq!(widgets.len(), left, "{policy}");
        assert!(widgets.iter().all(|o| o["metadata"]["ownerReferences"][0].is_null()));
    }
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn owners_in_a_circle_are_deleted_in_the_foreground() {
    let w = shop().await;
    let a = create(&w, SECRETS, "a", &[]).await;
    let b = create(&w, SECRETS, "b", &[&a]).await;
    let c = create(&w, SECRETS, "c", &[&b]).await;
    let closed = json!({"metadata": {"name": "a", "ownerReferences": [c]}}).to_string();
    w.admin
        .json::<Value>(Method::PUT, &format!("{SECRETS}/a"), Some(closed.into()))
        .await
        .unwrap();
    delete(&w, &format!("{SECRETS}/a?propagationPolicy=Foreground")).await;
    until("all are gone", || async {
        items(&w, SECRETS).await.is_empty().then_some(())
    })
    .await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_definition_collects_what_only_its_objects_owned() {
    let w = shop().await;
    let widget = create(&w, WIDGETS, "w", &[]).await;
    // It keeps the kind served, so that the end of the watch cannot overtake the other widget's deletion.
    let held = json!({"apiVersion": "example.com/v1", "kind": "Widget",
        "metadata": {"name": "held", "finalizers": ["example.com/hold"]}});
    post(&w, WIDGETS, held).await;
    let other = create(&w, SECRETS, "other", &[]).await;
    create(&w, SECRETS, "alone", &[&widget]).await;
    create(&w, SECRETS, "shared", &[&widget, &other]).await;
    observed(&w, WIDGETS).await;
    observed(&w, SECRETS).await;
    delete(&w, &format!("{DEFINITIONS}/widgets.example.com")).await;
    gone(&w, &format!("{SECRETS}/alone")).await;
    until("one owner is left", || async {
        let shared = get(&w, &format!("{SECRETS}/shared")).await.unwrap();
        (shared["metadata"]["ownerReferences"] == json!([other])).then_some(())
    })
    .await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_is_emptied_but_stays_while_an_aggregated_api_is_down() {
    let w = shop().await;
    for n in 0..40 {
        create(&w, WIDGETS, &format!("w{n}"), &[]).await;
    }
    let service = json!({"metadata": {"name": "v1.down.example"}, "spec": {"group": "down.example", "version": "v1",
        "groupPriorityMinimum": 1, "versionPriority": 1, "service": {"namespace": "default", "name": "absent"}}});
    post(&w, API_SERVICES, service).await;
    until("the API is listed", || get(&w, "/apis/down.example")).await;
    delete(&w, NAMESPACE).await;
    until("the namespace says why it stays", || async {
        let conditions = get(&w, NAMESPACE).await.unwrap()["status"]["conditions"].to_string();
        conditions
            .contains("stale GroupVersion discovery: down.example/v1")
            .then_some(())
    })
    .await;
    assert!(items(&w, WIDGETS).await.is_empty());
    observed(&w, "/api/v1/namespaces/default/secrets").await;
    delete(&w, &format!("{API_SERVICES}/v1.down.example")).await;
    gone(&w, NAMESPACE).await;
    w.stop().await;
}
