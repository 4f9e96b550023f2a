//! A mock API for informers.

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use keelson_client::transport::{BoxError, Transport};
use keelson_client::{Body, Client};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;

/// Serves watches: what is there, and what is [`Api::put`] later. It ignores selectors.
#[derive(Default)]
pub struct Api {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    version: u64,
    /// By resource, then by name.
    objects: HashMap<String, HashMap<String, Value>>,
    watchers: HashMap<String, Vec<mpsc::UnboundedSender<String>>>,
}

fn line(kind: &str, object: &Value) -> String {
    json!({"type": kind, "object": object}).to_string() + "\n"
}

impl Api {
    /// A client of this API.
    pub fn client(self: &Arc<Self>) -> Client {
        Client::new(self.clone(), "test")
    }

    /// Creates or replaces an object. `name` is `namespace/name`, or a name in the namespace that the object states,
    /// else in `default`.
    pub fn put(&self, resource: &str, name: &str, mut object: Value) {
        let mut state = self.state.lock().unwrap();
        state.version += 1;
        let meta = object["metadata"].as_object_mut().unwrap();
        let (namespace, short) = name.split_once('/').unwrap_or(("default", name));
        meta.insert("name".into(), short.into());
        if !["nodes", "namespaces", "servicecidrs"].contains(&resource) {
            meta.entry("namespace").or_insert(namespace.into());
        }
        meta.insert("resourceVersion".into(), state.version.to_string().into());
        let old = state
            .objects
            .entry(resource.to_owned())
            .or_default()
            .insert(name.to_owned(), object.clone());
        let event = line(if old.is_some() { "MODIFIED" } else { "ADDED" }, &object);
        for w in state.watchers.entry(resource.to_owned()).or_default() {
            let _ = w.send(event.clone());
        }
    }

    /// Whether a watch of `resource` is open.
    pub fn is_watched(&self, resource: &str) -> bool {
        let state = self.state.lock().unwrap();
        state
            .watchers
            .get(resource)
            .into_iter()
            .flatten()
            .any(|w| !w.is_closed())
    }

    /// Deletes what was put under `name`.
    pub fn delete(&self, resource: &str, name: &str) {
        let mut state = self.state.lock().unwrap();
        let object = state.objects.get_mut(resource).unwrap().remove(name).unwrap();
        for w in state.watchers.entry(resource.to_owned()).or_default() {
            let _ = w.send(line("DELETED", &object));
        }
    }
}

#[async_trait]
impl Transport for Api {
    async fn send(&self, req: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        if req.method() != http::Method::GET {
            return Err("the mock API takes no writes".into());
        }
        let resource = req.uri().path().rsplit('/').next().unwrap_or_default();
        let (tx, rx) = mpsc::unbounded_channel();
        let mut state = self.state.lock().unwrap();
        for o in state.objects.entry(resource.to_owned()).or_default().values() {
            tx.send(line("ADDED", o))?;
        }
        let version = state.version.max(1).to_string();
        let end = json!({"resourceVersion": version, "annotations": {"k8s.io/initial-events-end": "true"}});
        tx.send(line("BOOKMARK", &json!({"metadata": end})))?;
        state.watchers.entry(resource.to_owned()).or_default().push(tx);
        let lines = futures::stream::unfold(rx, |mut rx| async { Some((rx.recv().await?, rx)) });
        let frames = lines.map(|l| Ok(http_body::Frame::data(Bytes::from(l))));
        Ok(http::Response::new(BodyExt::boxed(StreamBody::new(frames))))
    }
}
