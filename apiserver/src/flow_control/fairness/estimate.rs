//! Estimates the work of a request before it runs.

use crate::cacher::Cacher;
use crate::registry::Registry;
use keelson_api_common::RequestInfo;
use keelson_machinery::labels::FieldSelector;
use std::sync::Arc;

const BYTES_PER_SEAT: usize = 100_000;
/// The watchers that cost a write one more seat. Upstream charges a seat for 10, but here all watchers share one encoding of an event.
const WATCHERS_PER_SEAT: usize = 50;
const SEATS_MAX: usize = 10;

fn cache(registry: &Registry, info: &RequestInfo) -> Option<Arc<Cacher>> {
    registry
        .cacher(registry.catalogue().find(&info.group, &info.version, &info.resource)?)
        .ok()
}

/// Returns the stored bytes that a list or the start of a watch reads, up to the size that takes the most seats.
pub fn listed_bytes(registry: &Registry, info: &RequestInfo) -> usize {
    let query = &info.query;
    let lists = match info.verb.as_str() {
        "list" => true,
        "watch" => query.flag("sendInitialEvents") || matches!(query.text("resourceVersion"), "" | "0"),
        _ => false,
    };
    if !lists || !info.name.is_empty() {
        return 0;
    }
    let reads_all = info.verb == "watch"
        || query.text("resourceVersion") == "0"
        || !query.text("labelSelector").is_empty()
        || !query.text("fieldSelector").is_empty();
    let limit = query
        .text("limit")
        .parse()
        .ok()
        .filter(|limit| *limit > 0 && !reads_all)
        .unwrap_or(usize::MAX);
    cache(registry, info).map_or(0, |cache| {
        let fields = FieldSelector::parse(query.text("fieldSelector")).unwrap_or_default();
        cache.stored_bytes(&info.namespace, fields, limit, SEATS_MAX * BYTES_PER_SEAT)
    })
}

/// Returns the seats of a request that reads `bytes` stored bytes.
pub fn read_seats(bytes: usize) -> usize {
    bytes.div_ceil(BYTES_PER_SEAT).clamp(1, SEATS_MAX)
}

/// Returns the seats of a write, which depend on the watchers that it wakes.
pub fn write_seats(registry: &Registry, info: &RequestInfo) -> usize {
    let cache = cache(registry, info).filter(|_| info.subresource != "token");
    (1 + cache.map_or(0, |cache| cache.unindexed_watchers()) / WATCHERS_PER_SEAT).min(SEATS_MAX)
}
