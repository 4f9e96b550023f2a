//! Limits the replaced versions of objects that all caches of a server keep together.
//!
//! Histories, the snapshots of paged lists and the queues of slow watchers keep such versions alive. A limit for each of
//! them is not enough, because a tenant chooses how many kinds it writes, and how many watches it leaves unread.

use super::watchers::Watcher;
use super::{Cacher, history};
use keelson_api_common::limits::{
    REPLACED_BYTES_PER_OBJECT, SNAPSHOTS_BYTES_MAX, TENANT_OVERDUE_BYTES_MAX, WATCH_HISTORIES_BYTES_MAX,
};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The limits are enforced whenever objects of this size have been replaced.
const ENFORCE_EVERY_BYTES: usize = 4 << 20;
/// A history keeps this much whatever other kinds do.
const PROTECTED_HISTORY_BYTES: usize = 1 << 20;
/// Changes of this age are kept whatever other kinds do, because a watch that is starting needs them.
const PROTECTED_AGE: Duration = Duration::from_millis(500);

/// `Retention` knows all caches of one server, and enforces the limits that they share.
#[derive(Default)]
pub struct Retention {
    cachers: Mutex<Vec<Weak<Cacher>>>,
    /// The size of all objects that were ever replaced. It may wrap around.
    replaced_bytes: AtomicUsize,
}

impl Retention {
    pub(super) fn register(&self, cacher: &Arc<Cacher>) {
        let mut cachers = self.cachers.lock();
        cachers.retain(|known| known.strong_count() > 0);
        cachers.push(Arc::downgrade(cacher));
    }

    /// Counts replaced objects, and enforces the limits if that is due. The caller must hold no lock of a cache.
    pub(super) fn count_replaced(&self, bytes: usize) {
        let before = self.replaced_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before % ENFORCE_EVERY_BYTES + bytes >= ENFORCE_EVERY_BYTES {
            self.enforce(Instant::now());
        }
    }

    pub(super) fn enforce(&self, now: Instant) {
        let cachers: Vec<_> = self.cachers.lock().iter().filter_map(Weak::upgrade).collect();
        let object_count: usize = cachers.iter().filter_map(|cacher| cacher.count()).sum();
        // A large cluster changes faster, and its clients take longer to read a list.
        let allowance = object_count * REPLACED_BYTES_PER_OBJECT;
        shorten_histories(&cachers, WATCH_HISTORIES_BYTES_MAX + allowance, now);
        drop_snapshots(&cachers, SNAPSHOTS_BYTES_MAX + allowance);
        expire_watchers(&cachers, TENANT_OVERDUE_BYTES_MAX + allowance);
    }
}

/// Forgets the oldest changes of all kinds, so that the busy ones reach equally far back.
fn shorten_histories(cachers: &[Arc<Cacher>], bytes_max: usize, now: Instant) {
    let size_bytes = |cacher: &Arc<Cacher>| cacher.state.lock().history.size_bytes();
    let mut age = history::AGE_MAX;
    while age >= PROTECTED_AGE && cachers.iter().map(size_bytes).sum::<usize>() > bytes_max {
        for cacher in cachers {
            cacher.state.lock().history.shorten(now, age, PROTECTED_HISTORY_BYTES);
        }
        age = age * 4 / 5;
    }
}

/// Drops the snapshots after which the most was replaced. Their further pages then come from the store.
fn drop_snapshots(cachers: &[Arc<Cacher>], bytes_max: usize) {
    let size_bytes = |cacher: &Arc<Cacher>| cacher.snapshots.lock().replaced_bytes();
    while cachers.iter().map(size_bytes).sum::<usize>() > bytes_max
        && let Some(largest) = cachers.iter().max_by_key(|cacher| size_bytes(cacher))
    {
        largest.snapshots.lock().drop_oldest();
    }
}

/// Ends the watches that are furthest behind, of each tenant whose queues hold too much that the histories have forgotten.
fn expire_watchers(cachers: &[Arc<Cacher>], bytes_max: usize) {
    let mut overdue: Vec<(usize, Arc<Watcher>, &Cacher)> = Vec::new();
    for cacher in cachers {
        let watchers = cacher.state.lock().overdue_watchers();
        overdue.extend(watchers.into_iter().map(|(bytes, watcher)| (bytes, watcher, &**cacher)));
    }
    overdue.sort_unstable_by_key(|(bytes, ..)| *bytes);
    let mut bytes_by_tenant = HashMap::new();
    for (bytes, watcher, cacher) in overdue {
        let tenant_bytes = bytes_by_tenant.entry(watcher.tenant).or_insert(0);
        *tenant_bytes += bytes;
        if *tenant_bytes > bytes_max {
            cacher.state.lock().expire(&watcher);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::cacher::{Object, WatchEvent, WatchOptions};
    use bytes::Bytes;
    use keelson_storage::KeyValue;
    use keelson_storage::memory::Memory;
    use tokio_util::sync::CancellationToken;

    const OBJECT_BYTES: usize = 1 << 20;

    async fn loaded_cacher(retention: &Arc<Retention>, kind: &Arc<keelson_kinds::Kind>) -> Arc<Cacher> {
        let storage = Arc::new(Memory::default());
        let cacher = Cacher::new(storage, kind.clone(), retention, CancellationToken::new());
        cacher.loaded().await.unwrap();
        cacher
    }

    /// Writes a new version of a namespace's only object, and returns a reference that tells whether it is still held.
    fn replace(cacher: &Cacher, namespace: &str, now: Instant) -> Weak<Object> {
        static CONTENT: [u8; OBJECT_BYTES] = [0; OBJECT_BYTES];
        let tree = serde_json::json!({"metadata": {"name": "a", "namespace": namespace}});
        let stored = KeyValue {
            key: format!("{}{namespace}/a", cacher.prefix).into(),
            value: keelson_kinds::stored::to_bytes(&cacher.kind, tree).unwrap().into(),
            mod_revision: cacher.state.lock().revision + 1,
            create_revision: 0,
            is_stale: false,
        };
        let mut object = Object::load(&cacher.kind, &stored, "");
        object.value = Bytes::from_static(&CONTENT).into();
        let object = Arc::new(object);
        let version = Arc::downgrade(&object);
        let replaced_bytes = cacher
            .state
            .lock()
            .apply(&stored.key, Some(object), stored.mod_revision, now);
        cacher.snapshots.lock().count_replaced(replaced_bytes);
        cacher.retention.enforce(now);
        version
    }

    fn watch_options(tenant: &str, revision: u64) -> WatchOptions {
        WatchOptions {
            namespace: tenant.into(),
            tenant: tenant.into(),
            resource_version: revision.to_string(),
            ..WatchOptions::default()
        }
    }

    #[tokio::test]
    async fn histories_snapshots_and_unread_watches_of_all_kinds_share_their_limits() {
        let retention = Arc::default();
        let mut now = Instant::now();
        let mut versions = Vec::new();
        let mut unread_watches = Vec::new();
        let mut kinds: Vec<_> = keelson_kinds::built_in().iter().collect();
        kinds.retain(|kind| kind.namespaced && kind.is_stored() && kind.is_stored_version());
        for kind in &kinds {
            let cacher = loaded_cacher(&retention, kind).await;
            for _ in 0..20 {
                now += Duration::from_millis(125);
                versions.push(replace(&cacher, "noisy", now));
                let revision = cacher.state.lock().revision;
                let objects = cacher.state.lock().objects.clone();
                cacher.snapshots.lock().keep(revision, &objects, now);
                unread_watches.push(cacher.watch(watch_options("noisy", revision)).await.unwrap());
            }
        }
        let held = versions.iter().filter(|version| version.strong_count() > 0).count();
        let bytes_max = WATCH_HISTORIES_BYTES_MAX + SNAPSHOTS_BYTES_MAX + TENANT_OVERDUE_BYTES_MAX;
        assert!(versions.len() > 4 * bytes_max / OBJECT_BYTES);
        assert!(held <= kinds.len() + bytes_max / OBJECT_BYTES, "{held} versions");
    }

    #[tokio::test]
    async fn a_watch_that_loses_events_ends_with_an_error_and_another_tenant_loses_none() {
        let kind = keelson_kinds::find("", "v1", "configmaps").unwrap();
        let cacher = loaded_cacher(&Arc::default(), kind).await;
        let start = cacher.state.lock().revision;
        let mut quiet = cacher.watch(watch_options("quiet", start)).await.unwrap();
        let mut noisy = cacher.watch(watch_options("noisy", start)).await.unwrap();
        replace(&cacher, "quiet", Instant::now());
        for _ in 0..80 {
            replace(&cacher, "noisy", Instant::now());
        }
        assert!(matches!(noisy.recv().await, Some(WatchEvent::Error(error)) if error.code == 410));
        assert!(noisy.recv().await.is_none());
        assert!(matches!(quiet.recv().await, Some(WatchEvent::Object { .. })));
    }
}
