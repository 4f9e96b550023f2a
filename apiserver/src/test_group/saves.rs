//! The content of a Save.

use super::{GROUP, TestGroup};
use crate::allocation::Ports;
use crate::registry::Registry;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use keelson_kinds::Kind;
use keelson_kinds::stored::keys;
use keelson_machinery::status::ApiError;
use keelson_storage::KeyValue;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An object in its stored form.
pub struct StoredObject {
    pub kind: Arc<Kind>,
    pub record: KeyValue,
}

/// All objects of a cluster at one revision, apart from Saves. The history is no part of it.
pub struct SavedState {
    pub objects: BTreeMap<Bytes, StoredObject>,
    pub node_ports: Ports,
}

impl TestGroup {
    pub(super) async fn read_state(&self, registry: &Registry) -> Result<SavedState, ApiError> {
        let root = keys::ROOT.as_bytes();
        let listed = registry.storage.list(root, &keys::prefix_end(root), 0, 0).await?;
        self.definitions.caught_up().await?;
        let built_in = keelson_kinds::built_in()
            .iter()
            .filter(|kind| kind.is_stored() && kind.is_stored_version());
        let kinds_by_prefix: BTreeMap<Bytes, Arc<Kind>> = built_in
            .cloned()
            .chain(self.definitions.stored_kinds())
            .chain([self.faults.kind.clone()])
            .map(|kind| (keys::prefix(&kind).into(), kind))
            .collect();
        let with_kind = |record: KeyValue| {
            let (prefix, kind) = kinds_by_prefix.range::<Bytes, _>(..=&record.key).next_back()?;
            let kind = record.key.starts_with(prefix).then(|| kind.clone())?;
            Some((record.key.clone(), StoredObject { kind, record }))
        };
        Ok(SavedState {
            node_ports: registry.allocators.ports.read(listed.revision).await?.0,
            objects: listed.items.into_iter().filter_map(with_kind).collect(),
        })
    }

    /// Returns the keys and values of a Save as lines of JSON, in the order of their creation.
    pub fn download(
        &self,
        registry: &Registry,
        name: &str,
    ) -> Result<BoxStream<'static, Result<Bytes, ApiError>>, ApiError> {
        let state = self.saved_state(name)?;
        let mut objects: Vec<_> = state
            .objects
            .values()
            .filter(|object| object.kind.group != GROUP)
            .collect();
        objects.sort_by_key(|object| object.record.create_revision);
        let mut records: Vec<_> = objects
            .iter()
            .map(|object| (object.record.key.clone(), object.record.value.clone()))
            .collect();
        records.push(registry.allocators.ports.stored_form(&state.node_ports)?);
        let lines = records.into_iter().map(|(key, value)| {
            let line = json!({"key": String::from_utf8_lossy(&key), "value": BASE64_STANDARD.encode(value)});
            Ok(format!("{line}\n").into())
        });
        Ok(futures::stream::iter(lines).boxed())
    }
}
