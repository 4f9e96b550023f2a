//! Custom resources: the kinds that CustomResourceDefinitions add to the catalogue
//! (upstream: apiextensions-apiserver).
//!
//! The catalogue follows the watch cache of the definitions, and changes before any client hears of the change that made
//! it. A task writes what the definitions' status says, and removes the objects of a definition that is deleted.
//!
//! A crash leaves at most a status that is behind, or objects that are still to be removed: the next start goes on.

mod cleanup;
mod conversion;
mod entry;
mod status;

use crate::cacher::Cacher;
use crate::registry::Registry;
use entry::Entry;
use keelson_kinds::Kind;
use keelson_kinds::objects::Follower;
use keelson_kinds::stored::Object;
use keelson_machinery::status::ApiError;
use keelson_webhooks::Dialer;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

pub(crate) fn kind() -> Result<&'static Arc<Kind>, ApiError> {
    keelson_kinds::require("apiextensions.k8s.io", "v1", "customresourcedefinitions")
}

/// All definitions, by name.
pub struct Definitions {
    registry: Weak<Registry>,
    /// The cache owns its follower, which owns these definitions.
    cache: Weak<Cacher>,
    dialer: Dialer,
    entries: Mutex<BTreeMap<String, Arc<Entry>>>,
    /// Tells the task that something changed.
    changed: Notify,
}

impl Definitions {
    /// Begins to follow, and returns when every definition that was stored before is served.
    pub async fn start(
        registry: &Arc<Registry>,
        dialer: Dialer,
        stop: CancellationToken,
    ) -> Result<Arc<Self>, ApiError> {
        let cache = registry.cacher(kind()?)?;
        let this = Arc::new(Definitions {
            registry: Arc::downgrade(registry),
            cache: Arc::downgrade(&cache),
            dialer,
            entries: Mutex::default(),
            changed: Notify::new(),
        });
        cache.add_follower(Arc::new(Feed(this.clone())));
        cache.caught_up().await?;
        tokio::spawn(status::run(this.clone(), stop));
        Ok(this)
    }

    /// Returns when everything that was written before the call is served here, also what another server wrote.
    pub async fn caught_up(&self) -> Result<(), ApiError> {
        let cache = self.cache.upgrade();
        cache
            .ok_or_else(|| ApiError::internal("the API server has stopped"))?
            .caught_up()
            .await
    }

    /// Returns the kind of each definition, in the version that its objects are stored in.
    pub(crate) fn stored_kinds(&self) -> Vec<Arc<Kind>> {
        self.all().iter().filter_map(|entry| entry.stored.clone()).collect()
    }

    fn all(&self) -> Vec<Arc<Entry>> {
        self.entries.lock().values().cloned().collect()
    }

    /// Makes the catalogue anew. The caller holds the entries, so that an older one cannot replace a newer one.
    fn publish(&self, entries: &BTreeMap<String, Arc<Entry>>) {
        if let Some(registry) = self.registry.upgrade() {
            let kinds = entries.values().flat_map(|e| e.kinds.iter().cloned()).collect();
            registry.serve(|sources| sources.custom = kinds);
        }
        self.changed.notify_one();
    }
}

struct Feed(Arc<Definitions>);

impl Follower for Feed {
    fn reset(&self, objects: &mut dyn Iterator<Item = &Arc<Object>>) {
        let mut entries = self.0.entries.lock();
        let before = std::mem::take(&mut *entries);
        for object in objects {
            let name = object.meta.name.to_string();
            if let Some(entry) = Entry::read(object, before.get(&name), &self.0.dialer) {
                entries.insert(name, Arc::new(entry));
            }
        }
        self.0.publish(&entries);
    }

    fn put(&self, object: &Object) {
        let mut entries = self.0.entries.lock();
        let name = object.meta.name.to_string();
        let Some(entry) = Entry::read(object, entries.get(&name), &self.0.dialer) else {
            return;
        };
        entries.insert(name, Arc::new(entry));
        self.0.publish(&entries);
    }

    fn remove(&self, _namespace: &str, name: &str) {
        let mut entries = self.0.entries.lock();
        if entries.remove(name).is_some() {
            self.0.publish(&entries);
        }
    }
}
