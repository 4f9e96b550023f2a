//! Tells the queues of the nodes' watches and connections how far the server is with the pods after a start.

use crate::cacher::Cacher;
use crate::registry::Registry;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// How many times a queue waits for the cache of pods to load, each time until that wait times out.
const LOAD_WAITS_MAX: usize = 4;
/// The longest time after that load for which nodes give way to the first lists of the scheduler and the controllers.
const HOLD_MAX: Duration = Duration::from_secs(30);

/// `PodCache` is a handle of the cache of pods, which does not keep the server alive.
#[derive(Clone)]
pub struct PodCache(pub Weak<Registry>);

impl PodCache {
    /// Returns the cache, unless the server has stopped.
    pub fn get(&self) -> Option<Arc<Cacher>> {
        self.0.upgrade()?.cacher(keelson_kinds::find("", "v1", "pods")?).ok()
    }

    /// Waits for the load. If that fails or takes minutes, it returns too, and each request reports the failure itself.
    pub async fn wait_until_loaded(&self) -> FirstLists {
        for cache in std::iter::from_fn(|| self.get()).take(LOAD_WAITS_MAX) {
            let _ = cache.loaded().await;
        }
        FirstLists {
            pods: self.clone(),
            loaded_at: Instant::now(),
        }
    }
}

/// `FirstLists` stands for the long lists of pods that the scheduler and the controllers read after the load.
pub struct FirstLists {
    pods: PodCache,
    loaded_at: Instant,
}

impl FirstLists {
    /// Returns whether nodes have to give way to such a list now.
    pub fn are_being_sent(&self) -> bool {
        self.loaded_at.elapsed() < HOLD_MAX && self.pods.get().is_some_and(|cache| cache.sends_long_list())
    }
}
