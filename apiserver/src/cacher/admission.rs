//! Keeps the caches from which admission decides up to date with this server's own writes.
//!
//! Invariant: admission reads a cache only if it has every write of its kind that this server has acknowledged to a client.
use super::Cacher;
use keelson_machinery::status::ApiError;
use keelson_storage::Revision;
use std::sync::Arc;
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

    /// Returns when the cache has all those writes, and fails if its watch lags too far behind.
    pub(crate) async fn wait_for_own_writes(self: &Arc<Self>) -> Result<(), ApiError> {
        if self.has_own_writes() {
            return Ok(());
        }
        let written = self.last_own_write.load(SeqCst);
        let mut reached = self.reached.subscribe();
        tokio::select! {
            Ok(_) = reached.wait_for(|revision| *revision >= written) => Ok(()),
            // This loads the cache and limits the wait. It also ends it if a restore has lowered the datastore's revision.
            outcome = self.caught_up() => outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_storage::memory::Memory;
    use tokio_util::sync::CancellationToken;

    #[tokio::test]
    async fn a_write_that_a_restore_has_undone_is_not_waited_for() {
        let kind = keelson_kinds::require("", "v1", "namespaces").unwrap();
        let storage = Arc::new(Memory::default());
        let cache = Cacher::new(storage, kind.clone(), &Arc::default(), CancellationToken::new());
        cache.note_own_write(1_000_000);
        cache.wait_for_own_writes().await.unwrap();
        assert!(!cache.has_own_writes());
    }
}
