//! The object that a write begins with, taken from the watch cache where that is probably current.
//!
//! Invariant: no response rests on the cache alone. A write is guarded by the revision, and any other outcome is
//! confirmed by a read of the store.
use super::{Current, Registry, WriteRequest, storage_error};
use futures::FutureExt;
use keelson_kinds::Kind;
use keelson_kinds::stored::{Object, keys};
use keelson_machinery::status::ApiError;
use keelson_storage::{KeyValue, Revision};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const SLOTS: usize = 1 << 14;
const REVISION_BITS: u64 = (1 << 52) - 1;

/// The revisions of this server's last writes, each with a part of its key's hash. Without them, the second of two quick
/// writes would often begin with an old object, and be admitted twice.
pub(super) struct OwnWrites {
    hasher: RandomState,
    revisions: Box<[AtomicU64]>,
}

impl Default for OwnWrites {
    fn default() -> Self {
        OwnWrites {
            hasher: RandomState::new(),
            revisions: (0..SLOTS).map(|_| AtomicU64::new(0)).collect(),
        }
    }
}

impl OwnWrites {
    fn slot(&self, key: &[u8]) -> (&AtomicU64, u64) {
        let hash = self.hasher.hash_one(key);
        (&self.revisions[hash as usize % SLOTS], hash & !REVISION_BITS)
    }

    pub fn note(&self, key: &[u8], revision: Revision) {
        let (slot, mark) = self.slot(key);
        let noted = mark | revision.min(REVISION_BITS);
        let _ = slot.fetch_update(Relaxed, Relaxed, |old| {
            (old & !REVISION_BITS != mark || old < noted).then_some(noted)
        });
    }

    /// 0 once another key has taken its place.
    fn last(&self, key: &[u8]) -> Revision {
        let (slot, mark) = self.slot(key);
        Some(slot.load(Relaxed) ^ mark)
            .filter(|revision| *revision <= REVISION_BITS)
            .unwrap_or(0)
    }
}

impl Registry {
    /// The stored value as the cache has it. Custom kinds are cached in another form than they are stored in.
    pub(super) fn cached(&self, ask: &WriteRequest) -> Option<KeyValue> {
        if ask.dry_run || ask.resource.custom().is_some() || ask.subresource == "scale" {
            return None;
        }
        let (key, cacher) = (ask.key(), self.cachers.get(&ask.resource.storage_prefix)?);
        let object = cacher.peek(&key, self.own_writes.last(&key))?;
        Some(KeyValue {
            key: object.key.clone(),
            value: object.value.unpack(),
            mod_revision: object.revision,
            create_revision: 0,
            is_stale: false,
        })
    }

    /// An object for admission, which upstream too takes from a cache. It starts the cache's load, and does not wait for it.
    pub(crate) fn known(&self, kind: &Arc<Kind>, namespace: &str, name: &str) -> Option<Arc<Object>> {
        let (key, cacher) = (keys::object(kind, namespace, name), self.cacher(kind).ok()?);
        cacher.loaded().now_or_never()?.ok()?;
        cacher.peek(key.as_bytes(), self.own_writes.last(key.as_bytes()))
    }

    /// Records a client's write, so that admission applies it to the next request to this server.
    pub(super) fn note_for_admission(&self, request: &WriteRequest, revision: Revision) {
        // Nodes write their status all the time, as admission does that of quotas. Most requests would wait for those.
        let is_node_status = request.subresource == "status" && request.resource.is("", "nodes");
        if !request.internal
            && !is_node_status
            && let Ok(cache) = self.cacher(&request.resource)
        {
            cache.note_own_write(revision);
        }
    }

    /// The stored value, by a linearizable read.
    pub(super) async fn stored(&self, ask: &WriteRequest) -> Result<Option<KeyValue>, ApiError> {
        let (kv, _) = self.storage.get(&ask.key()).await.map_err(storage_error)?;
        kv.as_ref()
            .map(keelson_storage::encryption::require_plain)
            .transpose()?;
        Ok(kv)
    }

    /// The object of `cached`, or else the store's.
    pub(super) async fn current_or(
        &self,
        ask: &WriteRequest,
        cached: Option<KeyValue>,
    ) -> Result<Option<Current>, ApiError> {
        let is_cached = cached.is_some();
        let Some(kv) = (if is_cached { cached } else { self.stored(ask).await? }) else {
            return Ok(None);
        };
        super::size::before_decoding(&kv.value).await?;
        let served = super::Written::read(&ask.resource, kv.value.clone(), kv.mod_revision).await?;
        Ok(Some(Current {
            value: served.into_tree(&ask.resource)?,
            revision: kv.mod_revision,
            bytes: kv.value,
            is_stale: kv.is_stale,
            is_cached,
            has_partial_spec: false,
        }))
    }

    /// Makes a lost race of the refusal of a write that began with an outdated object. After a server's error the write may
    /// have happened, so that stands.
    pub(super) async fn confirm<T>(
        &self,
        ask: &WriteRequest,
        base: &Current,
        outcome: Result<Option<T>, ApiError>,
    ) -> Result<Option<T>, ApiError> {
        let is_doubtful = base.is_cached && outcome.as_ref().is_err_and(|error| error.code < 500);
        if is_doubtful
            && self
                .stored(ask)
                .await?
                .is_none_or(|kv| kv.mod_revision != base.revision)
        {
            return Ok(None);
        }
        outcome
    }

    /// Whether the store holds `bytes` as `current`, so that nothing has to be written.
    pub(super) async fn holds(&self, ask: &WriteRequest, current: &Current, bytes: &[u8]) -> Result<bool, ApiError> {
        let seems_so = bytes == current.bytes && !current.is_stale;
        if !seems_so || !current.is_cached || seeded!(CachedWriteUnconfirmed) {
            return Ok(seems_so);
        }
        let is_same = |kv: KeyValue| kv.mod_revision == current.revision && kv.value == bytes && !kv.is_stale;
        Ok(self.stored(ask).await?.is_some_and(is_same))
    }
}
