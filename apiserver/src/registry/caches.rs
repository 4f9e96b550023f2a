//! The watch caches of custom kinds, which come and go with their definitions.

use crate::cacher::{Cacher, Retention};
use crate::catalogue::Catalogue;
use keelson_kinds::Kind;
use keelson_storage::Storage;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tokio_util::sync::{CancellationToken, DropGuard};

/// By the kind's id: a changed definition makes new kinds, and with them new caches.
pub(super) struct CustomCaches {
    state: Mutex<State>,
    retention: Arc<Retention>,
}

#[derive(Default)]
struct State {
    served: HashSet<u64>,
    caches: HashMap<u64, (Arc<Cacher>, DropGuard)>,
}

impl CustomCaches {
    pub fn new(retention: Arc<Retention>) -> CustomCaches {
        let state = Mutex::default();
        CustomCaches { state, retention }
    }

    /// The cache of a kind, made at its first use.
    pub fn get(&self, kind: &Arc<Kind>, storage: &Arc<dyn Storage>, stop: &CancellationToken) -> Arc<Cacher> {
        let mut state = self.state.lock();
        if let Some((cache, _)) = state.caches.get(&kind.id) {
            return cache.clone();
        }
        let stop = stop.child_token();
        let cache = Cacher::new(storage.clone(), kind.clone(), &self.retention, stop.clone());
        // A request may have begun before its kind was replaced: what it reads with ends by itself when it is idle.
        if state.served.contains(&kind.id) {
            state.caches.insert(kind.id, (cache.clone(), stop.drop_guard()));
        }
        cache
    }

    /// Stops the caches of what is no longer served.
    pub fn keep(&self, catalogue: &Catalogue) {
        let served: HashSet<u64> = catalogue
            .kinds()
            .filter(|k| k.custom().is_some())
            .map(|k| k.id)
            .collect();
        let mut state = self.state.lock();
        state.caches.retain(|id, _| served.contains(id));
        state.served = served;
    }
}
