//! Requests with plain JSON, by path.
use crate::world::{World, until};
use http::Method;
use keelson_client::Result;
use serde_json::{Value, json};

/// The objects of the kind that [`define_boats`] adds.
pub const BOATS: &str = "/apis/example.com/v1/namespaces/default/boats";

pub async fn get(w: &World, path: &str) -> Value {
    w.admin.json(Method::GET, path, None).await.unwrap()
}

pub async fn try_post(w: &World, path: &str, object: Value) -> Result<Value> {
    w.admin.json(Method::POST, path, Some(object.to_string().into())).await
}

pub async fn post(w: &World, path: &str, object: Value) -> Value {
    try_post(w, path, object).await.unwrap()
}

pub async fn patch(w: &World, path: &str, patch: Value) {
    let (merge, body) = ("application/merge-patch+json", Some(patch.to_string().into()));
    w.admin
        .exchange(Method::PATCH, path, merge, "application/json", body)
        .await
        .unwrap();
}

pub async fn delete(w: &World, path: &str) {
    w.admin.json::<Value>(Method::DELETE, path, None).await.unwrap();
}

/// Waits until the object has the value at a JSON pointer.
pub async fn shows(w: &World, path: &str, pointer: &str, value: Value) {
    until(&format!("{path} has {value} at {pointer}"), || async {
        (get(w, path).await.pointer(pointer) == Some(&value)).then_some(())
    })
    .await;
}

/// Adds a custom kind with a scale subresource.
pub async fn define_boats(w: &World) {
    let scale = json!({"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas",
        "labelSelectorPath": ".status.selector"});
    let definition = json!({"metadata": {"name": "boats.example.com"}, "spec": {
        "group": "example.com", "scope": "Namespaced", "names": {"plural": "boats", "kind": "Boat"},
        "versions": [{"name": "v1", "served": true, "storage": true, "subresources": {"scale": scale},
            "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}});
    post(w, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).await;
    until("boats are served", || async {
        w.admin.json::<Value>(Method::GET, BOATS, None).await.ok()
    })
    .await;
}

/// A Boat of two replicas, whose pods have the label `app: NAME`.
pub fn boat(name: &str) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Boat", "metadata": {"name": name},
        "spec": {"replicas": 2}, "status": {"replicas": 2, "selector": format!("app={name}")}})
}
