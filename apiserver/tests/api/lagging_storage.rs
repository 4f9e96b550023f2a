//! A wrapper of a store whose watches are late, for the tests of what an API server takes from its caches.
use bytes::Bytes;
use keelson_storage::{Error, Guarded, KeyValue, ListResult, Revision, Storage, VersionTxn, WatchReceiver};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{RwLock, RwLockWriteGuard};

/// A store whose watches report no change of a key that ends with `-unseen`, and other changes late.
pub(super) struct Lagging {
    inner: Arc<dyn Storage>,
    delay: Duration,
    pause: Arc<RwLock<()>>,
    /// The keys that were read singly.
    pub(super) read_keys: Mutex<Vec<Vec<u8>>>,
    /// The number of further puts of a key with `/crowded-` that find it taken.
    pub(super) taken_names_left: AtomicUsize,
}

impl Lagging {
    /// Wraps a store. Its watches report changes after the delay.
    pub(super) fn delayed(inner: Arc<dyn Storage>, delay: Duration) -> Arc<Lagging> {
        Arc::new(Lagging {
            inner,
            delay,
            pause: Arc::default(),
            read_keys: Mutex::default(),
            taken_names_left: AtomicUsize::new(0),
        })
    }

    /// Makes all watches hold their changes back until the guard is dropped.
    pub(super) async fn pause_watches(&self) -> RwLockWriteGuard<'_, ()> {
        self.pause.write().await
    }
}

#[async_trait::async_trait]
impl Storage for Lagging {
    async fn get(&self, key: &[u8]) -> Result<(Option<KeyValue>, Revision), Error> {
        self.read_keys.lock().push(key.to_vec());
        self.inner.get(key).await
    }
    async fn watch(&self, prefix: &[u8], from: Revision, with_previous: bool) -> Result<WatchReceiver, Error> {
        use keelson_storage::WatchItem::{Delete, Put};
        let mut all = self.inner.watch(prefix, from, with_previous).await?;
        let (sender, rest) = tokio::sync::mpsc::channel(16);
        let delay = self.delay;
        let pause = self.pause.clone();
        tokio::spawn(async move {
            while let Some(Ok(mut items)) = all.recv().await {
                // The delay is the fault that is injected. No test waits by it.
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                drop(pause.read().await);
                items.retain(|item| !matches!(item, Put { kv: KeyValue { key, .. }, create: false, .. } | Delete { key, .. } if key.ends_with(b"-unseen")));
                let _ = sender.send(Ok(items)).await;
            }
        });
        Ok(rest)
    }
    async fn list(&self, start: &[u8], end: &[u8], limit: u64, at: Revision) -> Result<ListResult, Error> {
        self.inner.list(start, end, limit, at).await
    }
    async fn put(&self, key: &[u8], value: Bytes, expected: Revision, ttl: u64) -> Result<Guarded, Error> {
        if String::from_utf8_lossy(key).contains("/crowded-")
            && self
                .taken_names_left
                .fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1))
                .is_ok()
        {
            let revision = self.inner.current_revision().await?;
            return Ok(Guarded::Conflict {
                current: None,
                revision,
            });
        }
        self.inner.put(key, value, expected, ttl).await
    }
    async fn put_leased(&self, key: &[u8], value: Bytes, ttl: u64) -> Result<i64, Error> {
        self.inner.put_leased(key, value, ttl).await
    }
    async fn keep_alive(&self, lease: i64) -> Result<(), Error> {
        self.inner.keep_alive(lease).await
    }
    async fn delete(&self, key: &[u8], expected: Revision) -> Result<Guarded, Error> {
        self.inner.delete(key, expected).await
    }
    async fn request_progress(&self, prefix: &[u8]) -> Result<(), Error> {
        self.inner.request_progress(prefix).await
    }
    async fn compact(&self, revision: Revision) -> Result<(), Error> {
        self.inner.compact(revision).await
    }
    async fn current_revision(&self) -> Result<Revision, Error> {
        self.inner.current_revision().await
    }
    async fn put_version(&self, key: &[u8], version: u64, value: Bytes) -> Result<VersionTxn, Error> {
        self.inner.put_version(key, version, value).await
    }
}
