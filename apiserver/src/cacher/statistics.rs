//! What a cache reports in the server's metrics.

use super::Cacher;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Default)]
pub(super) struct Counts {
    pub lists: AtomicUsize,
    pub scanned: AtomicUsize,
    pub returned: AtomicUsize,
    pub batch_bytes: AtomicUsize,
}

/// The name, type and help of each figure of [`Cacher::statistics`].
pub const STATISTICS: [(&str, &str, &str); 7] = [
    (
        "apiserver_resource_objects",
        "gauge",
        "Objects of each resource whose watch cache is loaded.",
    ),
    ("keelson_apiserver_open_watches", "gauge", "Watches that are open."),
    (
        "apiserver_terminated_watchers_total",
        "counter",
        "Watches that were closed because their client was too slow.",
    ),
    (
        "apiserver_cache_list_total",
        "counter",
        "Lists that were read from the cache, those that begin a watch too.",
    ),
    (
        "apiserver_cache_list_fetched_objects_total",
        "counter",
        "Objects that these lists have looked at.",
    ),
    (
        "apiserver_cache_list_returned_objects_total",
        "counter",
        "Objects that these lists have selected.",
    ),
    (
        "keelson_apiserver_watch_batch_bytes_total",
        "counter",
        "Bytes sent in batched watches.",
    ),
];

impl Cacher {
    /// The figures of [`STATISTICS`], if the cache is loaded.
    pub fn statistics(&self) -> Option<[usize; STATISTICS.len()]> {
        let Counts {
            lists,
            scanned,
            returned,
            batch_bytes,
        } = &self.counts;
        let [lists, scanned, returned, batch_bytes] =
            [lists, scanned, returned, batch_bytes].map(|count| count.load(Ordering::Relaxed));
        let (members, state) = (self.members(), self.state.lock());
        let open = state.watchers.count + members;
        (state.revision > 0).then(|| {
            [
                state.objects.len(),
                open,
                state.slow_watchers,
                lists,
                scanned,
                returned,
                batch_bytes,
            ]
        })
    }
}
