//! What typed and dynamic access share: paths, bodies and queries of the verbs.
use crate::api::ObjectList;
use crate::json::{decode, encode};
use crate::query::{Query, segment_into};
use crate::reflector::Reflector;
use crate::{Body, Client, DeleteParams, ListParams, Patch, PatchParams, Propagation, Result, WatchEvent};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use http::Method;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ListMeta;
use rand::Rng;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;
use serde_json::value::RawValue;

pub(crate) const JSON: &str = "application/json";
/// Watches end by themselves after 5 to 10 minutes, so that their load spreads over servers (client-go's minimum, times 1 to 2).
const WATCH_TIMEOUT_SECONDS_MIN: u32 = 300;

/// A resource's place: `/api/v1` or `/apis/<group>/<version>`, a namespace, a plural.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Endpoint<'a> {
    pub client: &'a Client,
    pub group: &'a str,
    pub version: &'a str,
    pub namespace: Option<&'a str>,
    pub plural: &'a str,
    /// The `Accept` header of answers with objects, and that of lists.
    pub accept: &'a str,
    pub accept_list: &'a str,
}

#[derive(Deserialize)]
struct RawList<'a> {
    #[serde(default)]
    metadata: ListMeta,
    // An empty list may arrive as null: Go writes a nil slice so.
    #[serde(borrow)]
    items: Option<Vec<&'a RawValue>>,
}

impl<'a> Endpoint<'a> {
    pub fn json(
        client: &'a Client,
        group: &'a str,
        version: &'a str,
        namespace: Option<&'a str>,
        plural: &'a str,
    ) -> Self {
        Endpoint {
            client,
            group,
            version,
            namespace,
            plural,
            accept: JSON,
            accept_list: JSON,
        }
    }

    /// Responses have only the metadata, where the server can do that.
    pub fn metadata_only(self) -> Self {
        Endpoint {
            accept: crate::dynamic::PARTIAL,
            ..self
        }
    }

    pub fn path(&self, name: Option<&str>, subresource: Option<&str>) -> String {
        let mut p = String::with_capacity(96);
        if self.group.is_empty() {
            p.push_str("/api/");
        } else {
            p.push_str("/apis/");
            p.push_str(self.group);
            p.push('/');
        }
        p.push_str(self.version);
        if let Some(ns) = self.namespace {
            p.push_str("/namespaces/");
            segment_into(ns, &mut p);
        }
        p.push('/');
        p.push_str(self.plural);
        if let Some(name) = name {
            p.push('/');
            segment_into(name, &mut p);
        }
        if let Some(sub) = subresource {
            p.push('/');
            p.push_str(sub);
        }
        p
    }

    /// One exchange. Boxed, since what generic functions await is compiled again with each of them.
    fn send(
        &self,
        method: Method,
        path: String,
        accept: &'a str,
        ty: &'static str,
        body: Option<Vec<u8>>,
    ) -> BoxFuture<'a, Result<Bytes>> {
        let client = self.client;
        Box::pin(async move { client.exchange(method, &path, ty, accept, body).await })
    }

    pub async fn get<R: DeserializeOwned>(&self, name: &str) -> Result<R> {
        let path = self.path(Some(name), None);
        let bytes = self.send(Method::GET, path, self.accept, JSON, None).await?;
        decode(self.plural, &bytes)
    }

    pub async fn list<R: DeserializeOwned>(&self, p: &ListParams) -> Result<ObjectList<R>> {
        let path = Query::default().list(p).on(&self.path(None, None));
        let bytes = self.send(Method::GET, path, self.accept_list, JSON, None).await?;
        let text = crate::json::lossy(&bytes);
        let raw: RawList = crate::watch::parse(self.plural, &text)?;
        // One by one: a list adds levels, and only an item that needs stand-ins gets them.
        let items = raw.items.into_iter().flatten();
        Ok(ObjectList {
            metadata: raw.metadata,
            items: items
                .map(|item| decode(self.plural, item.get().as_bytes()))
                .collect::<Result<_>>()?,
        })
    }

    pub fn reflector(&self, p: ListParams) -> Reflector {
        Reflector::new(self.client.clone(), &self.path(None, None), p).accepting(self.accept, self.accept_list)
    }

    pub async fn create<B: Serialize, R: DeserializeOwned>(
        &self,
        name: Option<&str>,
        sub: Option<&str>,
        body: &B,
    ) -> Result<R> {
        let body = encode(self.plural, body)?;
        let path = self.path(name, sub);
        let bytes = self.send(Method::POST, path, self.accept, JSON, Some(body)).await?;
        decode(self.plural, &bytes)
    }

    pub async fn replace<B: Serialize, R: DeserializeOwned>(
        &self,
        name: &str,
        sub: Option<&str>,
        body: &B,
    ) -> Result<R> {
        let body = encode(self.plural, body)?;
        let path = self.path(Some(name), sub);
        let bytes = self.send(Method::PUT, path, self.accept, JSON, Some(body)).await?;
        decode(self.plural, &bytes)
    }

    pub async fn patch<R: DeserializeOwned>(
        &self,
        name: &str,
        sub: Option<&str>,
        p: &PatchParams,
        patch: &Patch,
    ) -> Result<R> {
        let (ty, value) = match patch {
            Patch::Json(v) => ("application/json-patch+json", v),
            Patch::Merge(v) => ("application/merge-patch+json", v),
            Patch::Strategic(v) => ("application/strategic-merge-patch+json", v),
            Patch::Apply(v) => ("application/apply-patch+yaml", v),
        };
        let path = self.patch_path(name, sub, p, matches!(patch, Patch::Apply(_)));
        let body = encode(self.plural, value)?;
        let bytes = self.send(Method::PATCH, path, self.accept, ty, Some(body)).await?;
        decode(self.plural, &bytes)
    }

    fn patch_path(&self, name: &str, sub: Option<&str>, p: &PatchParams, apply: bool) -> String {
        let mut q = Query::default();
        // Upstream's server takes the manager of other patches from the user agent; apply must name one.
        match &p.field_manager {
            Some(m) => q.add("fieldManager", m),
            None if apply => q.add("fieldManager", self.client.user_agent()),
            None => &mut q,
        };
        q.add("dryRun", if p.dry_run { "All" } else { "" });
        q.add("force", if p.force { "true" } else { "" });
        q.on(&self.path(Some(name), sub))
    }

    pub async fn delete(&self, name: &str, p: &DeleteParams) -> Result<()> {
        let body = encode(self.plural, &delete_options(p))?;
        let path = self.path(Some(name), None);
        self.send(Method::DELETE, path, JSON, JSON, Some(body)).await.map(drop)
    }

    pub async fn delete_collection(&self, p: &DeleteParams, list: &ListParams) -> Result<()> {
        let body = encode(self.plural, &delete_options(p))?;
        let path = Query::default().list(list).on(&self.path(None, None));
        self.send(Method::DELETE, path, JSON, JSON, Some(body)).await.map(drop)
    }

    pub async fn watch<R>(
        &self,
        p: &ListParams,
        resource_version: &str,
        initial_events: bool,
    ) -> Result<BoxStream<'static, Result<WatchEvent<R>>>>
    where
        R: DeserializeOwned + Send + 'static,
    {
        let path = self.watch_path(p, resource_version, initial_events);
        Ok(crate::watch::stream(self.open(path).await?))
    }

    fn open(&self, path: String) -> BoxFuture<'a, Result<Body>> {
        let (client, accept) = (self.client, self.accept);
        Box::pin(async move { client.stream(&path, accept).await })
    }

    fn watch_path(&self, p: &ListParams, resource_version: &str, initial_events: bool) -> String {
        watch_query(p, resource_version, initial_events, watch_seconds(p)).on(&self.path(None, None))
    }
}

/// How long the next watch is to last.
pub(crate) fn watch_seconds(p: &ListParams) -> u32 {
    p.timeout_seconds
        .unwrap_or_else(|| rand::rng().random_range(WATCH_TIMEOUT_SECONDS_MIN..=2 * WATCH_TIMEOUT_SECONDS_MIN))
}

pub(crate) fn watch_query(p: &ListParams, resource_version: &str, initial_events: bool, seconds: u32) -> Query {
    let mut q = Query::default();
    q.add("watch", "true").add("allowWatchBookmarks", "true");
    q.add("sendInitialEvents", if initial_events { "true" } else { "" });
    q.list(&ListParams {
        limit: None,
        continue_token: None,
        resource_version: Some(resource_version.to_owned()),
        resource_version_match: initial_events.then(|| "NotOlderThan".to_owned()),
        timeout_seconds: Some(seconds),
        ..p.clone()
    });
    q
}

fn delete_options(p: &DeleteParams) -> serde_json::Value {
    let mut v = json!({"kind": "DeleteOptions", "apiVersion": "v1"});
    if let Some(g) = p.grace_period_seconds {
        v["gracePeriodSeconds"] = g.into();
    }
    if let Some(how) = p.propagation {
        v["propagationPolicy"] = match how {
            Propagation::Background => "Background",
            Propagation::Foreground => "Foreground",
            Propagation::Orphan => "Orphan",
        }
        .into();
    }
    if let Some(uid) = &p.precondition_uid {
        v["preconditions"]["uid"] = uid.as_str().into();
    }
    if let Some(rv) = &p.precondition_resource_version {
        v["preconditions"]["resourceVersion"] = rv.as_str().into();
    }
    v
}
