//! The content at revisions from which someone reads pages.
use super::objects::Objects;
use keelson_storage::Revision;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Lists being paged at one time, a kind; the oldest gives way, and its reader goes to the store.
const SNAPSHOTS_MAX: usize = 16;
/// How long pages are read from memory. Not longer than the store keeps a revision, used or not: then the
/// reader is told that its list expired, as it would be by a server without a cache.
const AGE_MAX: Duration = Duration::from_secs(300);

struct Snapshot {
    revision: Revision,
    created: Instant,
    objects: Objects,
    /// The size of the objects that were replaced after it. It keeps at most that much alive.
    replaced_bytes: usize,
}

/// Oldest first.
#[derive(Default)]
pub(super) struct Snapshots(VecDeque<Snapshot>);

impl Snapshots {
    pub fn keep(&mut self, revision: Revision, objects: &Objects, now: Instant) {
        if self.0.iter().any(|snapshot| snapshot.revision == revision) {
            return;
        }
        if self.0.len() >= SNAPSHOTS_MAX {
            self.drop_oldest();
        }
        self.0.push_back(Snapshot {
            revision,
            created: now,
            objects: objects.clone(),
            replaced_bytes: 0,
        });
    }

    pub fn find(&mut self, revision: Revision, now: Instant) -> Option<Objects> {
        self.trim(now);
        let found = self.0.iter().find(|snapshot| snapshot.revision == revision);
        found.map(|snapshot| snapshot.objects.clone())
    }

    /// Counts objects that the cache has just replaced.
    pub fn count_replaced(&mut self, bytes: usize) {
        for snapshot in &mut self.0 {
            snapshot.replaced_bytes += bytes;
        }
    }

    /// Returns an upper bound of the replaced objects that all snapshots keep alive.
    pub fn replaced_bytes(&self) -> usize {
        self.0.front().map_or(0, |oldest| oldest.replaced_bytes)
    }

    pub fn drop_oldest(&mut self) {
        self.0.pop_front();
    }

    pub fn trim(&mut self, now: Instant) {
        self.0
            .retain(|snapshot| now.saturating_duration_since(snapshot.created) < AGE_MAX);
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }
}
