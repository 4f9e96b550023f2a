//! Keeps the caches from which admission decides up to date with this server's own writes.
//!
//! Invariant: a request is admitted by everything that this server has acknowledged before it. Either the write found
//! the mark and waited for the cache, or the request sets the mark and waits.
use super::Cacher;
use keelson_machinery::status::ApiError;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

impl Cacher {
    /// Marks the cache as one from which admission decides. The mark lasts until the cache rests.
    pub(crate) async fn use_for_admission(self: &Arc<Self>) -> Result<(), ApiError> {
        if self.is_used_for_admission.load(SeqCst) {
            return Ok(());
        }
        self.is_used_for_admission.store(true, SeqCst);
        self.caught_up().await
    }

    /// Returns when admission knows the writes of this kind so far. A write calls it before it responds.
    pub(crate) async fn wait_until_write_takes_effect(self: &Arc<Self>) -> Result<(), ApiError> {
        // Webhooks and policies reach admission through their cache's follower, and so without the mark.
        if self.is_used_for_admission.load(SeqCst) || self.kind.group == keelson_admission::GROUP {
            self.caught_up().await?;
        }
        Ok(())
    }
}
