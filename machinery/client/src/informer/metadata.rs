//! An informer without a store, for a user that keeps what it needs in a structure of its own.
use super::erased;
use super::meta::HasMeta;
use super::sink::{Consumer, Decoded, Decoder};
use crate::{DynamicApi, ListParams, Result};
use futures::future::BoxFuture;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference, Time};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What [`follow_metadata`] reports. The metadata has only name, namespace, uid, resourceVersion, ownerReferences,
/// finalizers and deletionTimestamp. Of an unreadable object it has those that decode; one without a uid is left out.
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
    follow(
        api,
        params,
        Handler {
            on_change: Box::new(on_change),
            on_listed: None,
        },
    )
}

/// As [`follow_metadata`], without the memory for a whole list: the objects of the first one come as [`Change::Put`], and
/// `on_listed` follows. If that list breaks off, a [`Change::Listed`] follows instead.
pub fn stream_metadata(
    api: DynamicApi,
    on_change: impl Fn(Change) + Send + Sync + 'static,
    on_listed: impl Fn() + Send + Sync + 'static,
) -> BoxFuture<'static, ()> {
    follow(
        api,
        ListParams::default(),
        Handler {
            on_change: Box::new(on_change),
            on_listed: Some(Box::new(on_listed)),
        },
    )
}

#[inline(never)]
fn follow(api: DynamicApi, params: ListParams, handler: Handler) -> BoxFuture<'static, ()> {
    let is_streamed = handler.on_listed.is_some();
    let mut sink = Decoder::new(erased::decode::<Slim>, Arc::new(handler));
    sink.streams_next_list = is_streamed;
    api.metadata_only()
        .endpoint()
        .reflector(params)
        .with_fields(FIELDS)
        .run(Box::new(sink))
}

/// What [`slim`] keeps.
const FIELDS: &str = "metadata(uid,ownerReferences,finalizers,deletionTimestamp)";

#[derive(Debug, Deserialize)]
pub(crate) struct Slim {
    #[serde(deserialize_with = "slim")]
    pub metadata: ObjectMeta,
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
        owner_references: Option<Box<[OwnerReference]>>,
        finalizers: Option<Vec<String>>,
        deletion_timestamp: Option<Time>,
    }
    let kept = Kept::deserialize(from)?;
    Ok(ObjectMeta {
        name: kept.name,
        namespace: kept.namespace,
        uid: kept.uid,
        resource_version: kept.resource_version,
        owner_references: kept.owner_references.map(Vec::from),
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

struct Handler {
    on_change: Box<dyn Fn(Change) + Send + Sync>,
    on_listed: Option<Box<dyn Fn() + Send + Sync>>,
}

impl Handler {
    fn report(&self, change: fn(ObjectMeta) -> Change, object: Decoded) {
        if let Some(metadata) = metadata_of(object) {
            (self.on_change)(change(metadata));
        }
    }
}

fn metadata_of(object: Decoded) -> Option<ObjectMeta> {
    match object {
        Ok(mut slim) => Some(std::mem::take(slim.object_meta_mut())),
        Err(unreadable) => Some(unreadable.metadata.clone()).filter(|metadata| metadata.uid.is_some()),
    }
}

impl Consumer for Handler {
    fn put(&self, _: String, object: Decoded) {
        self.report(Change::Put, object);
    }
    fn delete(&self, _: &str, object: Decoded) {
        self.report(Change::Deleted, object);
    }
    fn end_streamed_list(&self) {
        if let Some(on_listed) = &self.on_listed {
            on_listed();
        }
    }

    fn replace(&self, objects: BTreeMap<String, Decoded>) {
        (self.on_change)(Change::Listed(objects.into_values().filter_map(metadata_of).collect()));
    }
}
