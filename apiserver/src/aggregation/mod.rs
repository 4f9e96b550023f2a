//! APIs of other servers: group versions that an APIService says a Service has (upstream: kube-aggregator).
//!
//! What it is: the catalogue follows the watch cache of APIServices, and requests about these group versions go on to
//! their servers, after authentication and authorization here, with our word for who is asking. A task for each
//! APIService finds where its Service is, says in its status whether the server answers, and keeps what the server says
//! of itself for discovery. Another task sees that what is served here has its APIServices too.
//!
//! Invariants: no request waits for a document of another server; who asks is never named to a server whose certificate
//! was not looked at, unless its APIService says so; a client's own credentials stay here.
//!
//! A crash leaves a status that may be behind; the next start looks at each server anew.

mod ask;
mod documents;
mod identity;
mod local;
pub mod placeholder;
mod proxy;
mod remote;
mod service;
mod upkeep;

pub use documents::Documents;
pub use remote::Remote;
pub use service::Lookup;

use crate::catalogue::Catalogue;
use crate::registry::Registry;
use crate::streaming::Places;
use http::{Request, Response};
use keelson_api_common::{UserInfo, unescape};
use keelson_client::Body;
use keelson_kinds::Kind;
use keelson_kinds::objects::Follower;
use keelson_kinds::stored::{self, Object};
use keelson_machinery::status::ApiError;
use keelson_net::client::Egress;
use keelson_net::tls::IdentitySource;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Servers that are asked for their documents or whether they are there, at once.
const CHECKS_MAX: usize = 16;

/// How the servers of APIServices are called.
#[derive(Clone, Debug)]
pub struct Options {
    /// Certificate and key that are shown to them: by it they take our word for who is asking. Read again when they
    /// change.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// Whether requests go to an endpoint of a Service and not to its cluster IP.
    pub to_endpoints: bool,
    /// Whether a redirect is an error and not the client's answer.
    pub rejects_redirects: bool,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            identity: None,
            to_endpoints: false,
            rejects_redirects: true,
        }
    }
}

/// An APIService as it is now.
struct Entry {
    object: Arc<Value>,
    /// With what ends its task.
    remote: Option<(Arc<Remote>, Arc<DropGuard>)>,
}

/// All APIServices, by name.
pub struct Aggregation {
    registry: Weak<Registry>,
    options: Options,
    egress: Egress,
    identity: Option<IdentitySource>,
    entries: Mutex<BTreeMap<String, Entry>>,
    /// Tells the task that looks after the APIServices of what is served here.
    changed: Notify,
    places: Places,
    checks: Semaphore,
    stop: CancellationToken,
}

fn kind() -> Result<&'static Arc<Kind>, ApiError> {
    keelson_kinds::require("apiregistration.k8s.io", "v1", "apiservices")
}

impl Aggregation {
    /// Begins to follow, and returns when every APIService that was stored before is in the catalogue, and what is served
    /// here has its own.
    pub async fn start(
        registry: &Arc<Registry>,
        options: &Options,
        egress: Egress,
        stop: CancellationToken,
    ) -> Result<Arc<Self>, ApiError> {
        let cache = registry.cacher(kind()?)?;
        let this = Arc::new(Aggregation {
            registry: Arc::downgrade(registry),
            options: options.clone(),
            egress,
            identity: read_identity(options).map_err(ApiError::internal)?,
            entries: Mutex::default(),
            changed: Notify::new(),
            places: Places::new(stop.clone()),
            checks: Semaphore::new(CHECKS_MAX),
            stop: stop.clone(),
        });
        cache.add_follower(Arc::new(Feed(this.clone())));
        cache.caught_up().await?;
        let mut own = local::Own::new(&this);
        own.sync(&this, registry).await;
        tokio::spawn(own.run(this.clone(), stop));
        Ok(this)
    }

    /// The other server that answers requests of this path: about its group version, or for its OpenAPI document.
    pub fn target(catalogue: &Catalogue, path: &str) -> Option<Arc<Remote>> {
        if !catalogue.has_remotes {
            return None;
        }
        let mut parts = path.split('/').filter(|p| !p.is_empty());
        let mut next = || parts.next().map(|p| unescape(p, false));
        let mut first = next()?;
        let is_document = first == "openapi";
        if is_document {
            first = next().filter(|version| version == "v3").and_then(|_| next())?;
        }
        let found = match first.as_str() {
            // All of the core group has one server.
            "api" => catalogue.remote("", "v1"),
            "apis" => catalogue.remote(&next()?, &next()?),
            _ => None,
        };
        found.filter(|_| !is_document || next().is_none()).cloned()
    }

    /// Passes an authorized request on.
    pub async fn serve(
        &self,
        remote: &Remote,
        user: &UserInfo,
        request: Request<Body>,
    ) -> Result<Response<Body>, ApiError> {
        proxy::serve(self, remote, user, request).await
    }

    /// What follows from a new state of an APIService.
    fn entry(self: &Arc<Self>, object: Value, before: Option<Entry>) -> Entry {
        let kept = before.and_then(|b| b.remote).filter(|(r, _)| r.is_of(&object));
        let remote = kept.or_else(|| {
            let remote = Arc::new(Remote::read(&object)?);
            let stop = self.stop.child_token();
            tokio::spawn(upkeep::run(self.clone(), remote.clone(), stop.clone()));
            Some((remote, Arc::new(stop.drop_guard())))
        });
        if let Some((remote, _)) = &remote {
            remote.set_available(&object);
        }
        Entry {
            object: Arc::new(object),
            remote,
        }
    }

    /// The caller holds the entries, so that an older catalogue cannot replace a newer one.
    fn publish(&self, entries: &BTreeMap<String, Entry>) {
        if let Some(registry) = self.registry.upgrade() {
            let remotes = entries.values().filter_map(|e| e.remote.as_ref());
            let remotes = remotes.map(|(remote, _)| remote.clone()).collect();
            registry.serve(|sources| sources.remote = remotes);
        }
    }
}

fn read_identity(options: &Options) -> Result<Option<IdentitySource>, String> {
    options
        .identity
        .as_ref()
        .map(|(cert, key)| IdentitySource::watch(cert, key))
        .transpose()
}

struct Feed(Arc<Aggregation>);

impl Feed {
    fn read(object: &Object) -> Option<Value> {
        stored::decode(kind().ok()?, &object.value.unpack(), object.revision)
            .inspect_err(|error| tracing::error!(name = &*object.meta.name, %error, "read an APIService"))
            .ok()
    }
}

impl Follower for Feed {
    fn reset(&self, objects: &mut dyn Iterator<Item = &Arc<Object>>) {
        let mut entries = self.0.entries.lock();
        let mut before = std::mem::take(&mut *entries);
        for object in objects {
            let name = object.meta.name.to_string();
            if let Some(value) = Self::read(object) {
                let entry = self.0.entry(value, before.remove(&name));
                entries.insert(name, entry);
            }
        }
        self.0.publish(&entries);
        self.0.changed.notify_one();
    }

    fn put(&self, object: &Object) {
        let Some(value) = Self::read(object) else { return };
        let mut entries = self.0.entries.lock();
        let name = object.meta.name.to_string();
        let before = entries.remove(&name);
        let server = |e: &Entry| e.remote.as_ref().map(|(remote, _)| Arc::as_ptr(remote));
        let server_before = before.as_ref().and_then(server);
        let entry = self.0.entry(value, before);
        let is_changed = server(&entry) != server_before;
        entries.insert(name, entry);
        // Most of them are of what is served here, and change nothing.
        if is_changed {
            self.0.publish(&entries);
        }
        self.0.changed.notify_one();
    }

    fn remove(&self, _namespace: &str, name: &str) {
        let mut entries = self.0.entries.lock();
        if entries.remove(name).is_some_and(|e| e.remote.is_some()) {
            self.0.publish(&entries);
        }
        self.0.changed.notify_one();
    }
}
