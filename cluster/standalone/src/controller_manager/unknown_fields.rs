//! Keeps the fields that the controllers do not know in the objects that they update.
//!
//! The controllers' types lack the later fields of features that are off by default. Keelson's API server drops those
//! too, but an upstream one stores them if their gates are on.

use http::{Method, Request, Response, header};
use http_body_util::BodyExt;
use keelson_api_common::RequestInfo;
use keelson_client::transport::{BoxError, empty, full};
use keelson_client::{Body, Transport, json};
use keelson_machinery::resources;
use keelson_machinery::schema::{self, Field, Shape, TypeId};
use keelson_upstream::{Features, KubernetesVersion};
use serde_json::Value;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

/// A transport that completes an update from the stored object, if the updated part can have such fields.
pub struct KeepUnknownFields(pub Arc<dyn Transport>);

fn is_unknown(field: &Field) -> bool {
    static NEWEST: LazyLock<Features> = LazyLock::new(|| Features::new(KubernetesVersion::NEWEST));
    !field.exists_in(KubernetesVersion::V1_35) && !field.is_enabled(&NEWEST)
}

fn leads_to_unknown(field: &Field) -> bool {
    static HOLDERS: LazyLock<Vec<bool>> = LazyLock::new(|| schema::holders(is_unknown));
    is_unknown(field) || field.message().is_some_and(|below| HOLDERS[usize::from(below.0)])
}

/// Returns the type and the path of the object, if the request is an update that could lose a field.
fn endangered_object(request: &Request<Body>) -> Option<(TypeId, &str)> {
    let info = (request.method() == Method::PUT).then(|| RequestInfo::parse(request.method(), request.uri()))?;
    let type_id = resources::by_resource(&info.group, &info.version, &info.resource)?.type_id;
    let is_written = |field: &&Field| info.subresource == if field.json == "status" { "status" } else { "" };
    let path = request
        .uri()
        .path()
        .strip_suffix(&info.subresource)?
        .trim_end_matches('/');
    schema::get(type_id)
        .fields
        .iter()
        .filter(is_written)
        .any(leads_to_unknown)
        .then_some((type_id, path))
}

/// Copies the unknown fields of `stored` into those parts of `update` that are still there.
fn restore(type_id: TypeId, stored: &Value, update: &mut Value) {
    let Some(members) = update.as_object_mut() else { return };
    for field in schema::get(type_id)
        .flat_fields()
        .into_iter()
        .filter(|field| leads_to_unknown(field))
    {
        let Some(stored) = stored.get(field.json) else { continue };
        if is_unknown(field) {
            members.entry(field.json).or_insert_with(|| stored.clone());
        } else if let Some((below, update)) = field.message().zip(members.get_mut(field.json)) {
            match (field.shape, stored, update) {
                (Shape::List, Value::Array(stored), Value::Array(update)) => {
                    restore_items(field, below, stored, update)
                }
                (Shape::Map, _, Value::Object(update)) => update
                    .iter_mut()
                    .for_each(|(key, entry)| restore(below, &stored[key], entry)),
                (_, _, update) => restore(below, stored, update),
            }
        }
    }
}

/// Pairs items by the list's key. Without one it pairs them by position, if the length is unchanged.
fn restore_items(list: &Field, item_type: TypeId, stored: &[Value], update: &mut [Value]) {
    if let Some(key) = list.list_map_keys.first() {
        let stored_by_key: HashMap<_, _> = stored.iter().map(|item| (item[key].clone(), item)).collect();
        for item in update {
            if let Some(stored) = stored_by_key.get(&item[key]) {
                restore(item_type, stored, item);
            }
        }
    } else if stored.len() == update.len() {
        stored
            .iter()
            .zip(update)
            .for_each(|(stored, item)| restore(item_type, stored, item));
    }
}

async fn read_object(body: Body) -> Result<Value, BoxError> {
    Ok(json::from_slice(&body.collect().await?.to_bytes())?)
}

#[async_trait::async_trait]
impl Transport for KeepUnknownFields {
    async fn send(&self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let Some((type_id, object_path)) = endangered_object(&request) else {
            return self.0.send(request).await;
        };
        let mut read = Request::get(object_path).body(empty())?;
        read.headers_mut().clone_from(request.headers());
        read.headers_mut().remove(header::ACCEPT);
        let stored = self.0.send(read).await?;
        if !stored.status().is_success() {
            return Ok(stored);
        }
        // If the object has changed meanwhile, the update's resourceVersion causes a conflict.
        let (head, body) = request.into_parts();
        let mut update = read_object(body).await?;
        restore(type_id, &read_object(stored.into_body()).await?, &mut update);
        self.0
            .send(Request::from_parts(head, full(json::to_vec(&update)?)))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_client::Client;
    use serde_json::json;

    /// A server that has one object, and responds to an update with what it was sent.
    struct Server(Value);

    #[async_trait::async_trait]
    impl Transport for Server {
        async fn send(&self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
            if request.method() == Method::PUT {
                return Ok(Response::new(request.into_body()));
            }
            // Upstream's roles let controllers read an object, but not its subresource.
            assert!(request.uri().path().ends_with("/example"));
            Ok(Response::new(full(self.0.to_string())))
        }
    }

    fn object_with(type_id: TypeId, is_wanted: &dyn Fn(&Field) -> bool) -> Value {
        let member = |field: &Field| {
            // Only schemas contain themselves.
            let below = field.message().filter(|below| *below != schema::JSON_SCHEMA_PROPS);
            let value = below.map_or(json!("set"), |below| object_with(below, is_wanted));
            match field.shape {
                Shape::Single => (field.json, value),
                Shape::List => (field.json, json!([value])),
                Shape::Map => (field.json, json!({"key": value})),
            }
        };
        schema::get(type_id)
            .flat_fields()
            .into_iter()
            .filter(|field| is_wanted(field))
            .map(member)
            .collect()
    }

    #[tokio::test]
    async fn an_update_keeps_every_field_of_the_newest_table() {
        let mut restored_parts = 0;
        for resource in resources::served(&Features::new(KubernetesVersion::NEWEST)) {
            let whole = object_with(resource.type_id, &|_| true);
            let known = object_with(resource.type_id, &|field| !is_unknown(field));
            let client = Client::new(Arc::new(KeepUnknownFields(Arc::new(Server(whole.clone())))), "test");
            let root = if resource.group.is_empty() { "api" } else { "apis" };
            for (part, expected) in whole.as_object().unwrap() {
                let subresource = if part == "status" { "/status" } else { "" };
                let path = format!(
                    "/{root}/{}/{}/example{subresource}",
                    resource.api_version(),
                    resource.plural
                );
                let sent: Value = client
                    .json(Method::PUT, &path, Some(known.to_string().into()))
                    .await
                    .unwrap();
                assert!(sent[part] == *expected, "{path}: {part}");
                restored_parts += usize::from(known[part] != *expected);
            }
        }
        assert!(restored_parts > 10, "{restored_parts}");
    }
}
