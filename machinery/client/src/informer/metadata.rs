//! An informer without a store, for a user that keeps what it needs in a structure of its own.
use super::reflector::{Reflector, Sink};
use super::source::{Events, HasMeta, Source};
use crate::api::ObjectList;
use crate::{DynamicApi, ListParams, Result};
use async_trait::async_trait;
use futures::future::BoxFuture;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference, Time};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What [`follow_metadata`] reports. The metadata has only name, namespace, uid, resourceVersion, ownerReferences,
/// finalizers and deletionTimestamp.
#[derive(Clone, Debug)]
pub enum Change {
    /// All objects that exist: the first report, and again after a gap in the watch. What it lacks was deleted.
    Listed(Vec<ObjectMeta>),
    /// An object was created or changed.
    Put(ObjectMeta),
    /// An object was deleted.
    Deleted(ObjectMeta),
}

/// Lists and watches the metadata of a resource until the future is dropped, with an informer's retries. `on_change` is
/// called in order and must not block.
pub fn follow_metadata(
    api: DynamicApi,
    params: ListParams,
    on_change: impl Fn(Change) + Send + Sync + 'static,
) -> BoxFuture<'static, ()> {
    follow(api, params, Handler(Box::new(on_change)))
}

#[inline(never)]
fn follow(api: DynamicApi, params: ListParams, handler: Handler) -> BoxFuture<'static, ()> {
    Box::pin(Reflector::<Slim>::new(Box::new(api.metadata_only()), params, Arc::new(handler)).run())
}

#[derive(Debug, Deserialize)]
struct Slim {
    #[serde(deserialize_with = "slim")]
    metadata: ObjectMeta,
}

/// Skips managedFields, annotations and labels, which are most of the bytes.
fn slim<'de, D: Deserializer<'de>>(from: D) -> Result<ObjectMeta, D::Error> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Kept {
        name: Option<String>,
        namespace: Option<String>,
        uid: Option<String>,
        resource_version: Option<String>,
        owner_references: Option<Vec<OwnerReference>>,
        finalizers: Option<Vec<String>>,
        deletion_timestamp: Option<Time>,
    }
    let kept = Kept::deserialize(from)?;
    Ok(ObjectMeta {
        name: kept.name,
        namespace: kept.namespace,
        uid: kept.uid,
        resource_version: kept.resource_version,
        owner_references: kept.owner_references,
        finalizers: kept.finalizers,
        deletion_timestamp: kept.deletion_timestamp,
        ..ObjectMeta::default()
    })
}

impl HasMeta for Slim {
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

#[async_trait]
impl Source<Slim> for DynamicApi {
    fn name(&self) -> String {
        self.path(None, None)
    }
    async fn list(&self, p: &ListParams) -> Result<ObjectList<Slim>> {
        self.endpoint().list(p).await
    }
    async fn watch(&self, p: &ListParams, rv: &str) -> Result<Events<Slim>> {
        self.endpoint().watch(p, rv, false).await
    }
    async fn watch_list(&self, p: &ListParams) -> Result<Events<Slim>> {
        let from = p.resource_version.as_deref().unwrap_or_default();
        self.endpoint().watch(p, from, true).await
    }
}

struct Handler(Box<dyn Fn(Change) + Send + Sync>);

impl Sink<Slim> for Handler {
    fn put(&self, o: Slim) {
        (self.0)(Change::Put(o.metadata));
    }
    fn delete(&self, o: Slim) {
        (self.0)(Change::Deleted(o.metadata));
    }
    fn replace(&self, objects: BTreeMap<String, Slim>) {
        (self.0)(Change::Listed(objects.into_values().map(|o| o.metadata).collect()));
    }
}
