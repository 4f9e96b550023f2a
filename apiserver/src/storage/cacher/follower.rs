//! Parts of the server that must know an object before any client hears of it.
use super::options::Read;
use super::{Cacher, Object};
use crate::storage::keys;
use keelson_machinery::status::ApiError;
use std::sync::Arc;

/// Learns what a cache learns, under the cache's lock and before the watchers: it must be quick.
pub trait Follower: Send + Sync {
    /// `objects` is all there is.
    fn reset(&self, objects: &mut dyn Iterator<Item = &Arc<Object>>);
    fn put(&self, object: &Object);
    fn remove(&self, namespace: &str, name: &str);
}

impl Cacher {
    /// Gives the cache its follower, loads it, and keeps it from resting. A second follower is not taken.
    pub fn tell_first(self: &Arc<Self>, follower: Arc<dyn Follower>) {
        {
            let state = self.state.lock();
            if state.revision > 0 {
                follower.reset(&mut state.objects.values().filter(|o| !o.is_damaged));
            }
            let _ = self.follower.set(follower);
        }
        let this = self.clone();
        // Who needs the content waits for it by itself.
        tokio::spawn(async move { this.loaded().await.map_err(drop) });
    }

    /// Returns when the cache, and with it its follower, knows everything that was written before the call.
    pub async fn caught_up(self: &Arc<Self>) -> Result<(), ApiError> {
        match self.view(Read::Newest).await? {
            Some(_) => Ok(()),
            None => Err(ApiError::timeout("Timeout: the watch cache lags behind", 1)),
        }
    }

    pub(super) fn tell_put(&self, object: &Object) {
        if let Some(f) = self.follower.get() {
            f.put(object);
        }
    }

    pub(super) fn tell_removed(&self, key: &[u8]) {
        if let Some(f) = self.follower.get()
            && let Some((namespace, name)) = keys::split(key, &self.prefix, self.kind.namespaced)
        {
            f.remove(namespace, name);
        }
    }
}
