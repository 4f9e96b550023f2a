//! An API server in memory, for tests of a node's components. It stores what it is given, and validates nothing.
use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use keelson_client::transport::{BoxError, full};
use keelson_client::{Body, Client, Transport};
use keelson_machinery::resources::{self, Resource};
use keelson_machinery::{patch, strategic};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::UnboundedReceiverStream;

type Frames = mpsc::UnboundedSender<Result<Frame<Bytes>, BoxError>>;

/// plural, namespace, name
type Key = (String, String, String);

struct Watch {
    plural: String,
    namespace: String,
    selector: String,
    to: Frames,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<Key, Value>,
    version: u64,
    down: bool,
    watches: Vec<Watch>,
}

/// The server. It is cheap to clone.
#[derive(Clone, Default)]
pub struct Api {
    state: Arc<Mutex<State>>,
    changed: watch::Sender<u64>,
}

/// A request's path in parts.
struct Place {
    resource: &'static Resource,
    namespace: String,
    name: String,
    subresource: String,
}

fn place(path: &str) -> Option<Place> {
    let mut parts = path.trim_start_matches('/').split('/').peekable();
    let (group, version) = match parts.next()? {
        "api" => ("", parts.next()?),
        _ => (parts.next()?, parts.next()?),
    };
    let mut namespace = "";
    if parts.clone().count() > 2 && parts.next_if_eq(&"namespaces").is_some() {
        namespace = parts.next()?;
    }
    let mut next = || parts.next().unwrap_or_default().to_owned();
    let plural = next();
    Some(Place {
        resource: resources::by_resource(group, version, &plural)?,
        namespace: namespace.to_owned(),
        name: next(),
        subresource: next(),
    })
}

/// Whether `object` meets a field selector.
fn selected(selector: &str, object: &Value) -> bool {
    let mut terms = selector.split(',').filter_map(|term| term.split_once('='));
    terms.all(|(path, wanted)| {
        let found = object.pointer(&format!("/{}", path.trim_end_matches('!').replace('.', "/")));
        (found == Some(&json!(wanted))) != path.ends_with('!')
    })
}

fn line(kind: &str, object: &Value) -> Result<Frame<Bytes>, BoxError> {
    Ok(Frame::data(
        format!("{}\n", json!({"type": kind, "object": object})).into(),
    ))
}

fn refusal(code: u16, reason: &str) -> (u16, Value) {
    let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "reason": reason,
        "message": reason});
    (code, status)
}

impl State {
    fn store(&mut self, key: Key, mut object: Value, kind: &str) -> Value {
        self.version += 1;
        object["metadata"]["resourceVersion"] = self.version.to_string().into();
        self.watches.retain(|w| !w.to.is_closed());
        for w in &self.watches {
            let here = w.plural == key.0 && (w.namespace.is_empty() || w.namespace == key.1);
            if here && selected(&w.selector, &object) {
                let _ = w.to.send(line(kind, &object));
            }
        }
        if kind == "DELETED" {
            self.objects.remove(&key);
        } else {
            self.objects.insert(key, object.clone());
        }
        object
    }

    fn create(&mut self, p: &Place, mut object: Value) -> (u16, Value) {
        if p.resource.plural.ends_with("reviews") {
            // Whoever asks is known, and may.
            object["status"] = json!({"allowed": true, "authenticated": true, "user": {"username": "u"}});
            return (201, object);
        }
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let key = (p.resource.plural.to_owned(), p.namespace.clone(), name.clone());
        if self.objects.contains_key(&key) {
            return refusal(409, "AlreadyExists");
        }
        let meta = &mut object["metadata"];
        if meta["uid"].is_null() {
            meta["uid"] = format!("uid-{name}").into();
        }
        if !p.namespace.is_empty() {
            meta["namespace"] = p.namespace.clone().into();
        }
        (201, self.store(key, object, "ADDED"))
    }

    fn patch(&mut self, p: &Place, key: Key, strategic: bool, change: &Value) -> (u16, Value) {
        let Some(mut object) = self.objects.get(&key).cloned() else {
            return refusal(404, "NotFound");
        };
        let uid = &change["metadata"]["uid"];
        if !uid.is_null() && *uid != object["metadata"]["uid"] {
            return refusal(409, "Conflict");
        }
        match strategic {
            true => strategic::apply(p.resource.type_id, &mut object, change).unwrap(),
            false => patch::merge_patch(&mut object, change),
        }
        (200, self.store(key, object, "MODIFIED"))
    }

    fn delete(&mut self, key: Key, options: &Value) -> (u16, Value) {
        let Some(mut object) = self.objects.get(&key).cloned() else {
            return refusal(404, "NotFound");
        };
        let own = object.pointer("/spec/terminationGracePeriodSeconds").cloned();
        let grace = options["gracePeriodSeconds"].as_i64();
        let grace = grace.or_else(|| own?.as_i64()).unwrap_or(30);
        let meta = &mut object["metadata"];
        meta["deletionTimestamp"] = "2024-01-01T00:00:00Z".into();
        if (grace > 0 && key.0 == "pods") || meta.pointer("/finalizers/0").is_some() {
            meta["deletionGracePeriodSeconds"] = grace.into();
            return (200, self.store(key, object, "MODIFIED"));
        }
        if meta["deletionGracePeriodSeconds"].is_null() {
            meta["deletionGracePeriodSeconds"] = 0.into();
        }
        (200, self.store(key, object, "DELETED"))
    }
}

#[async_trait]
impl Transport for Api {
    async fn send(&self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        if self.state.lock().down {
            return Err("connection refused".into());
        }
        let (parts, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let query = parts
            .uri
            .query()
            .unwrap_or_default()
            .replace("%3D", "=")
            .replace("%21", "!")
            .replace("%2C", ",");
        let param = |key: &str| query.split('&').find_map(|q| q.strip_prefix(key)).unwrap_or_default();
        let Some(p) = place(parts.uri.path()) else {
            let (code, status) = refusal(404, "NotFound");
            return Ok(Response::builder().status(code).body(full(status.to_string()))?);
        };
        let selector = param("fieldSelector=").to_owned();
        if !param("watch=").is_empty() {
            return Ok(Response::new(self.watch(
                &p,
                selector,
                !param("sendInitialEvents=").is_empty(),
            )));
        }
        let key = (p.resource.plural.to_owned(), p.namespace.clone(), p.name.clone());
        let content = parts.headers.get("content-type").and_then(|c| c.to_str().ok());
        let strategic = content.is_some_and(|c| c.contains("strategic"));
        let (code, answer) = {
            let mut s = self.state.lock();
            match parts.method {
                Method::POST if p.subresource.is_empty() => s.create(&p, body),
                Method::POST if p.subresource == "token" => {
                    let token = &body["spec"]["audiences"][0];
                    (
                        201,
                        json!({"status": {"token": token, "expirationTimestamp": "2100-01-01T00:00:00Z"}}),
                    )
                }
                Method::PATCH => s.patch(&p, key, strategic, &body),
                Method::DELETE if p.name.is_empty() => {
                    s.objects.retain(|k, o| k.0 != key.0 || !selected(&selector, o));
                    (200, Value::Null)
                }
                Method::DELETE => s.delete(key, &body),
                Method::GET if !p.name.is_empty() => {
                    let found = s.objects.get(&key).cloned();
                    found.map_or_else(|| refusal(404, "NotFound"), |o| (200, o))
                }
                _ => refusal(405, "MethodNotAllowed"),
            }
        };
        self.changed.send_modify(|n| *n += 1);
        Ok(Response::builder().status(code).body(full(answer.to_string()))?)
    }
}

impl Api {
    /// A client of this server.
    pub fn client(&self) -> Client {
        Client::new(Arc::new(self.clone()), "test")
    }

    /// While it is down, every new request fails.
    pub fn set_down(&self, down: bool) {
        self.state.lock().down = down;
    }

    fn watch(&self, p: &Place, selector: String, initial: bool) -> Body {
        let (to, from) = mpsc::unbounded_channel();
        let mut s = self.state.lock();
        if initial {
            let here = |k: &Key| k.0 == p.resource.plural && (p.namespace.is_empty() || k.1 == p.namespace);
            for (_, o) in s.objects.iter().filter(|(k, o)| here(k) && selected(&selector, o)) {
                let _ = to.send(line("ADDED", o));
            }
            let end = json!({"metadata": {"resourceVersion": s.version.max(1).to_string(),
                "annotations": {"k8s.io/initial-events-end": "true"}}});
            let _ = to.send(line("BOOKMARK", &end));
        }
        s.watches.push(Watch {
            plural: p.resource.plural.to_owned(),
            namespace: p.namespace.clone(),
            selector,
            to,
        });
        BodyExt::boxed(StreamBody::new(UnboundedReceiverStream::new(from)))
    }

    fn key(path: &str) -> (Place, Key) {
        let p = place(path).unwrap();
        let key = (p.resource.plural.to_owned(), p.namespace.clone(), p.name.clone());
        (p, key)
    }

    /// Creates an object in the collection at `path`.
    pub fn create(&self, path: &str, object: Value) {
        let (p, _) = Self::key(path);
        let (code, answer) = self.state.lock().create(&p, object);
        assert_eq!(code, 201, "{answer}");
    }

    /// Creates or replaces an object. `name` is `namespace/name`, or a name in the namespace that the object states,
    /// else in `default`.
    pub fn put(&self, plural: &str, name: &str, mut object: Value) {
        let (namespace, name) = name.split_once('/').unwrap_or(("default", name));
        let meta = object["metadata"].as_object_mut().unwrap();
        meta.insert("name".into(), name.into());
        if !["nodes", "namespaces", "servicecidrs"].contains(&plural) {
            meta.entry("namespace").or_insert(namespace.into());
        }
        let key = (
            plural.to_owned(),
            keelson_machinery::meta::namespace(&object).to_owned(),
            name.to_owned(),
        );
        let mut state = self.state.lock();
        let kind = if state.objects.contains_key(&key) {
            "MODIFIED"
        } else {
            "ADDED"
        };
        state.store(key, object, kind);
    }

    /// Deletes at once what was [`put`](Api::put) under `name`.
    pub fn remove(&self, plural: &str, name: &str) {
        let mut state = self.state.lock();
        let is_it = |key: &Key| key.0 == plural && (key.2 == name || format!("{}/{}", key.1, key.2) == name);
        let (key, object) = state.objects.iter().find(|(key, _)| is_it(key)).unwrap();
        let (key, object) = (key.clone(), object.clone());
        state.store(key, object, "DELETED");
    }

    /// Whether a watch of `plural` is open.
    pub fn is_watched(&self, plural: &str) -> bool {
        self.watches(plural) > 0
    }

    /// How many are.
    pub fn watches(&self, plural: &str) -> usize {
        self.state
            .lock()
            .watches
            .iter()
            .filter(|w| w.plural == plural && !w.to.is_closed())
            .count()
    }

    /// Merges `change` into the object at `path`.
    pub fn change(&self, path: &str, change: Value) {
        let (p, key) = Self::key(path);
        let (code, answer) = self.state.lock().patch(&p, key, true, &change);
        assert_eq!(code, 200, "{answer}");
    }

    /// As `kubectl delete --grace-period`.
    pub fn delete(&self, path: &str, grace: i64) {
        let (_, key) = Self::key(path);
        let options = json!({"gracePeriodSeconds": grace});
        assert_eq!(self.state.lock().delete(key, &options).0, 200);
    }

    /// The object at `path`, or null.
    pub fn get(&self, path: &str) -> Value {
        let (_, key) = Self::key(path);
        self.state.lock().objects.get(&key).cloned().unwrap_or_default()
    }

    /// Waits until `look` finds something in the object at `path`, which is null when there is none.
    pub async fn until<T>(&self, path: &str, mut look: impl FnMut(&Value) -> Option<T>) -> T {
        let mut changed = self.changed.subscribe();
        let found = async {
            loop {
                changed.mark_unchanged();
                if let Some(found) = look(&self.get(path)) {
                    return found;
                }
                changed.changed().await.unwrap();
            }
        };
        match tokio::time::timeout(crate::PATIENCE, found).await {
            Ok(found) => found,
            Err(_) => panic!("{path}: {:#}\nevents: {:#?}", self.get(path), self.events()),
        }
    }

    /// Reason and message of all events so far.
    pub fn events(&self) -> Vec<(String, String)> {
        let s = self.state.lock();
        let events = s.objects.iter().filter(|(k, _)| k.0 == "events").map(|(_, e)| e);
        let text = |e: &Value, key: &str| e[key].as_str().unwrap_or_default().to_owned();
        events.map(|e| (text(e, "reason"), text(e, "message"))).collect()
    }

    /// Waits for an event with that reason; returns its message.
    pub async fn event(&self, reason: &str) -> String {
        let mut changed = self.changed.subscribe();
        let found = async {
            loop {
                changed.mark_unchanged();
                if let Some((_, message)) = self.events().into_iter().find(|(r, _)| r == reason) {
                    return message;
                }
                changed.changed().await.unwrap();
            }
        };
        match tokio::time::timeout(crate::PATIENCE, found).await {
            Ok(found) => found,
            Err(_) => panic!("no event {reason}: {:#?}", self.events()),
        }
    }
}
