//! An informer that remembers which objects have changed.

use keelson_client::api::Object;
use keelson_client::informer::key_of;
use keelson_client::{Informer, Store};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The objects of an informer. The watch ends when this value is dropped.
pub struct Watched<K> {
    pub store: Store<K>,
    changed: Arc<Mutex<BTreeSet<String>>>,
    _stop: DropGuard,
}

impl<K: Object> Watched<K> {
    /// Returns when all objects were read. Each change notifies `wake`.
    pub async fn start(informer: Informer<K>, wake: &Arc<Notify>) -> Watched<K> {
        let stop = CancellationToken::new();
        let watched = Watched {
            store: informer.store(),
            changed: Arc::default(),
            _stop: stop.clone().drop_guard(),
        };
        let changed = watched.changed.clone();
        let wake = wake.clone();
        let mark = move |key: &str| {
            changed.lock().insert(key.to_owned());
            wake.notify_one();
        };
        informer.on_unreadable(mark.clone());
        informer.on_event(move |event| mark(&key_of(&**event.object())));
        informer.run(stop).wait_synced().await;
        watched
    }

    /// The keys that have changed since the last call, each with its object unless that is deleted.
    pub fn take_changed(&self) -> impl Iterator<Item = (String, Option<Arc<K>>)> {
        let keys = std::mem::take(&mut *self.changed.lock());
        keys.into_iter().map(|key| {
            let object = self.store.get(&key);
            (key, object)
        })
    }

    /// Counts every object as changed.
    pub fn mark_all(&self) {
        let (keys, unreadable) = (self.store.keys(), self.store.unreadable());
        let keys = keys.iter().map(ToString::to_string);
        self.changed
            .lock()
            .extend(keys.chain(unreadable.iter().map(|o| o.key())));
    }

    /// Whether no object exists, readable or not.
    pub fn is_empty(&self) -> bool {
        // In this order: an object that becomes readable is stored before its mark goes.
        self.store.unreadable().is_empty() && self.store.is_empty()
    }
}
