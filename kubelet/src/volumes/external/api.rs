//! Reads and patches storage objects one by one: the kubelet may not watch them.
use crate::agent::Agent;
use http::Method;
use keelson_client::Result;
use keelson_machinery::tree::text;
use serde_json::Value;
use std::collections::BTreeMap;

pub const STORAGE: &str = "/apis/storage.k8s.io/v1";

pub fn node_path(agent: &Agent) -> String {
    format!("/api/v1/nodes/{}", agent.options.node_name)
}

/// The API does not validate the names by which a pod refers to a claim, and a claim to a volume.
fn segment(name: &str) -> String {
    url::form_urlencoded::byte_serialize(name.as_bytes()).collect()
}

pub fn claim_path(namespace: &str, name: &str) -> String {
    format!(
        "/api/v1/namespaces/{namespace}/persistentvolumeclaims/{}",
        segment(name)
    )
}

pub fn volume_path(name: &str) -> String {
    format!("/api/v1/persistentvolumes/{}", segment(name))
}

pub async fn get(agent: &Agent, path: &str) -> Result<Value> {
    agent.client.json(Method::GET, path, None).await
}

/// Null if the object does not exist.
pub async fn get_or_null(agent: &Agent, path: &str) -> Result<Value> {
    match get(agent, path).await {
        Err(e) if e.is_not_found() => Ok(Value::Null),
        other => other,
    }
}

/// Sends a merge patch and returns the new object.
pub async fn patch(agent: &Agent, path: &str, patch: Value) -> Result<Value> {
    let body = Some(patch.to_string().into_bytes());
    let answer = agent.client.exchange(
        Method::PATCH,
        path,
        "application/merge-patch+json",
        "application/json",
        body,
    );
    keelson_client::json::decode(path, &answer.await?)
}

/// A map of strings, or the empty one.
pub fn strings(value: &Value) -> BTreeMap<String, String> {
    let pairs = value.as_object().into_iter().flatten();
    pairs.map(|(k, v)| (k.clone(), text(v).to_owned())).collect()
}
