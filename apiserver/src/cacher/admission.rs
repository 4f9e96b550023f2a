//! Keeps the caches from which admission decides up to date with this server's own writes.
//!
//! Invariant: admission reads a cache only if it has every write of its kind that this server has acknowledged to a client.
use super::Cacher;
use keelson_storage::Revision;
use std::sync::atomic::Ordering::SeqCst;

impl Cacher {
    /// Records the revision of an object that this server is about to acknowledge to its writer.
    pub(crate) fn note_own_write(&self, revision: Revision) {
        self.last_own_write.fetch_max(revision, SeqCst);
    }

    /// Returns whether the cache has all writes that [`Cacher::note_own_write`] has recorded.
    pub(crate) fn has_own_writes(&self) -> bool {
        *self.reached.borrow() >= self.last_own_write.load(SeqCst)
    }

    /// Returns the resourceVersion with which admission reads the cache.
    ///
    /// While an own write is missing, that is a consistent read, which the datastore answers if the cache lags too far.
    pub(crate) fn resource_version_for_admission(&self) -> &'static str {
        if self.has_own_writes() { "0" } else { "" }
    }
}
