//! The end of a definition: its objects go first (upstream: pkg/controller/finalizer/crd_finalizer.go).

use super::entry::Entry;
use crate::registry::delete::Deleted;
use crate::registry::{Registry, storage_error};
use keelson_api_common::DeleteOptions;
use keelson_kinds::crd::CLEANUP_FINALIZER;
use keelson_kinds::stored::keys;
use keelson_machinery::status::ApiError;
use std::sync::Arc;

/// Objects that are read at a time.
const PAGE: u64 = 500;

/// What became of an attempt.
#[derive(Debug, PartialEq, Eq)]
pub enum Cleaned {
    /// No object is left.
    All,
    /// Finalizers of their own hold so many.
    Left(usize),
}

/// Whether the definition waits for its objects to go.
pub fn is_due(entry: &Entry) -> bool {
    let metadata = &entry.definition["metadata"];
    let waits = |f: &Vec<serde_json::Value>| f.iter().any(|f| f == CLEANUP_FINALIZER);
    metadata["deletionTimestamp"].is_string() && metadata["finalizers"].as_array().is_some_and(waits)
}

/// Deletes every object of the definition, without admission, as upstream does. What is in the store counts, not what a
/// version shows: it may be that none is served.
pub async fn clean(registry: &Arc<Registry>, entry: &Entry) -> Result<Cleaned, ApiError> {
    let Some(kind) = &entry.stored else {
        return Ok(Cleaned::All);
    };
    let prefix = keys::prefix(kind);
    let end = keys::prefix_end(prefix.as_bytes());
    let mut start = prefix.clone().into_bytes();
    let mut left = 0;
    loop {
        let page = registry.storage.list(&start, &end, PAGE, 0).await;
        let page = page.map_err(storage_error)?.items;
        let Some(last) = page.last() else { break };
        start = [&last.key[..], &[0]].concat();
        for (namespace, name) in page
            .iter()
            .filter_map(|o| keys::split(&o.key, &prefix, kind.namespaced))
        {
            let ask = Registry::internal(kind, namespace, name);
            match registry.delete(&ask, &DeleteOptions::default()).await {
                Ok(Deleted::Marked(_)) => left += 1,
                Ok(Deleted::Gone(_)) => {}
                Err(e) if e.reason == "NotFound" => {}
                Err(e) => return Err(e),
            }
        }
    }
    Ok(match left {
        0 => Cleaned::All,
        n => Cleaned::Left(n),
    })
}

/// Waits until the last deletions are queued for every watcher, since watches end with the definition. Without them the
/// garbage collector would never delete what the objects owned.
pub async fn flush_watches(registry: &Registry, entry: &Entry) -> Result<(), ApiError> {
    for kind in &entry.kinds {
        registry.cacher(kind)?.caught_up().await?;
    }
    Ok(())
}
