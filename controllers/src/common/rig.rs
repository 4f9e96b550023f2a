//! For tests of one controller: a server that serves the objects that the test gives it, and records writes without
//! applying them.
#![allow(clippy::unwrap_used)]
use super::Context;
use crate::Options;
use futures::future::BoxFuture;
use http::{Method, Request, Response};
use keelson_client::transport::full;
use keelson_client::{Body, Client, EventRecorder, InformerFactory, Transport};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// How long a test waits for a write.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Default)]
struct State {
    /// The resource and the watch event of each change. Its position, from 1, is its resourceVersion.
    changes: Vec<(&'static str, Value)>,
    /// `METHOD path` and the body of each write that the test has not taken yet.
    writes: Vec<(String, Value)>,
    /// The end of a path, and the response to a read of it. The first that fits counts.
    reads: Vec<(&'static str, Value)>,
    /// Writes whose path contains the text are forbidden, with the cause.
    refusals: Vec<(&'static str, &'static str)>,
}

/// The server, and the context of the controller that uses it.
pub struct Rig {
    pub ctx: Context,
    state: Arc<watch::Sender<State>>,
}

impl Rig {
    /// A server without objects.
    pub fn new(options: Options) -> Self {
        let state = Arc::new(watch::Sender::new(State::default()));
        let served = state.clone();
        let client = client(move |request| Box::pin(respond(served.clone(), request)));
        let ctx = Context {
            factory: InformerFactory::new(client.clone(), CancellationToken::new()),
            events: EventRecorder::new(client.clone(), "test", ""),
            options: Arc::new(options),
            workers: 1,
            client,
        };
        Rig { ctx, state }
    }

    /// Creates or changes an object.
    pub fn put(&self, resource: &'static str, object: Value) {
        self.change(resource, "MODIFIED", object);
    }

    /// Deletes an object.
    pub fn remove(&self, resource: &'static str, object: Value) {
        self.change(resource, "DELETED", object);
    }

    fn change(&self, resource: &'static str, kind: &str, mut object: Value) {
        self.state.send_modify(|state| {
            object["metadata"]["resourceVersion"] = json!((state.changes.len() + 1).to_string());
            state.changes.push((resource, json!({"type": kind, "object": object})));
        });
    }

    /// Answers the reads whose path has this `end`. No watch learns of it.
    pub fn serve(&self, end: &'static str, body: Value) {
        self.state.send_modify(|state| state.reads.insert(0, (end, body)));
    }

    /// Forbids the writes whose path contains `part`.
    pub fn refuse(&self, part: &'static str, cause: &'static str) {
        self.state.send_modify(|state| state.refusals.push((part, cause)));
    }

    /// Waits for a write whose path ends with `end`, and returns its body.
    pub async fn written(&self, method: &str, end: &str) -> Value {
        self.take(end, |line, _| line.starts_with(method) && line.ends_with(end))
            .await
    }

    /// Waits for an Event, and returns it.
    pub async fn event(&self, reason: &str) -> Value {
        self.take(reason, |_, body| body["reason"] == reason).await
    }

    /// `METHOD path` of the writes that were not waited for, without those of Events.
    pub fn other_writes(&self) -> Vec<String> {
        let state = self.state.borrow();
        let lines = state.writes.iter().map(|(line, _)| line.clone());
        lines.filter(|line| !line.contains("/events")).collect()
    }

    async fn take(&self, what: &str, fits: impl Fn(&str, &Value) -> bool) -> Value {
        let find = |state: &State| state.writes.iter().position(|(line, body)| fits(line, body));
        let mut changes = self.state.subscribe();
        let wait = tokio::time::timeout(PATIENCE, changes.wait_for(|state| find(state).is_some()));
        let is_there = wait.await.is_ok();
        assert!(is_there, "no write of {what}, only {:?}", self.other_writes());
        let mut body = Value::Null;
        self.state.send_modify(|state| {
            let at = find(state).unwrap();
            body = state.writes.remove(at).1;
        });
        body
    }
}

async fn respond(state: Arc<watch::Sender<State>>, request: Request<Body>) -> Response<Body> {
    let (parts, body) = request.into_parts();
    let (path, query) = (parts.uri.path(), parts.uri.query().unwrap_or_default());
    if parts.method == Method::GET {
        return match query.contains("watch=") {
            true => Response::new(full(next_events(&state, path, query).await)),
            false => match state.borrow().reads.iter().find(|(end, _)| path.ends_with(end)) {
                Some((_, body)) => Response::new(full(body.to_string())),
                None => failure(404, "NotFound", ""),
            },
        };
    }
    let body = read(body).await;
    let mut refusal = None;
    state.send_modify(|state| {
        refusal = state.refusals.iter().find(|(part, _)| path.contains(part)).copied();
        state.writes.push((format!("{} {path}", parts.method), body.clone()));
    });
    match refusal {
        Some((_, cause)) => failure(403, "Forbidden", cause),
        None if parts.method == Method::POST || parts.method == Method::PUT => Response::new(full(body.to_string())),
        None => Response::new(full(r#"{"metadata": {}}"#)),
    }
}

fn failure(code: u16, reason: &str, cause: &str) -> Response<Body> {
    let status = json!({"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "reason": reason,
        "message": reason, "details": {"causes": [{"reason": cause}]}});
    Response::builder().status(code).body(full(status.to_string())).unwrap()
}

/// A watch ends as soon as it has any events, and the informer starts the next one.
async fn next_events(state: &watch::Sender<State>, path: &str, query: &str) -> String {
    let is_first = query.contains("sendInitialEvents=true");
    let version = query.split('&').find_map(|pair| pair.strip_prefix("resourceVersion="));
    let seen: usize = version.and_then(|text| text.parse().ok()).unwrap_or(0);
    let lines = |state: &State| {
        let mut lines = String::new();
        for (resource, event) in state.changes.iter().skip(seen) {
            if path.rsplit('/').next() == Some(*resource) {
                lines += &format!("{event}\n");
            }
        }
        lines
    };
    let mut changes = state.subscribe();
    let ready = changes.wait_for(|state| is_first || !lines(state).is_empty());
    let state = ready.await.unwrap();
    let end = json!({"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": state.changes.len().to_string(),
        "annotations": {"k8s.io/initial-events-end": "true"}}}});
    format!("{}{end}\n", lines(&state))
}

/// Only a client can read a body in this crate, so the body is returned to one.
async fn read(body: Body) -> Value {
    let body = Mutex::new(Some(body));
    let echo = client(move |_| Box::pin(std::future::ready(Response::new(body.lock().take().unwrap()))));
    echo.json(Method::GET, "/", None).await.unwrap_or_default()
}

type Handler = dyn Fn(Request<Body>) -> BoxFuture<'static, Response<Body>> + Send + Sync;
type Sent = Result<Response<Body>, Box<dyn std::error::Error + Send + Sync>>;

struct Served(Box<Handler>);

impl Transport for Served {
    fn send<'a, 'b>(&'a self, request: Request<Body>) -> BoxFuture<'b, Sent>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(async move { Ok((self.0)(request).await) })
    }
}

fn client(handler: impl Fn(Request<Body>) -> BoxFuture<'static, Response<Body>> + Send + Sync + 'static) -> Client {
    Client::new(Arc::new(Served(Box::new(handler))), "test")
}

/// A pod as the informer would hold it.
pub fn slim(pod: &k8s_openapi::api::core::v1::Pod) -> keelson_pods::slim::SlimPod {
    serde_json::from_slice(&keelson_client::json::to_vec(pod).unwrap()).unwrap()
}
