//! Passes a cache's changes to its follower.
use super::Cacher;
use super::options::Read;
use keelson_kinds::objects::Follower;
use keelson_kinds::stored::{Object, keys};
use keelson_machinery::status::ApiError;
use std::sync::Arc;

impl Cacher {
    /// Gives the cache its follower, loads it, and keeps it from resting. A second follower is not taken.
    pub fn add_follower(self: &Arc<Self>, follower: Arc<dyn Follower>) {
        {
            let state = self.state.lock();
            if state.revision > 0 {
                follower.reset(&mut state.objects.readable());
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

    pub(super) fn report_put(&self, object: &Object) {
        if let Some(f) = self.follower.get() {
            f.put(object);
        }
    }

    pub(super) fn report_removed(&self, key: &[u8]) {
        if let Some(f) = self.follower.get()
            && let Some((namespace, name)) = keys::split(key, &self.prefix, self.kind.namespaced)
        {
            f.remove(namespace, name);
        }
    }
}
