//! What changed lately, for watches that start in the past. No clock, no I/O.

use keelson_kinds::stored::object::Object;
use keelson_storage::Revision;
use std::collections::{VecDeque, vec_deque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long changes are kept, and how many at least. Upstream: cacher's eventFreshDuration and capacities.
pub(super) const AGE_MAX: Duration = Duration::from_secs(75);
const CHANGES_MIN: usize = 100;
/// The memory of the objects that only the history holds.
pub(super) const BYTES_MAX: usize = 32 << 20;
/// Heartbeats would always fill that, and few clients watch them.
pub(super) const LEASE_BYTES_MAX: usize = 8 << 20;

/// One change, as stored. At least one side is there.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub revision: Revision,
    pub at: Instant,
    pub before: Option<Arc<Object>>,
    /// `None`: deleted.
    pub after: Option<Arc<Object>>,
}

impl Change {
    pub fn size_bytes(&self) -> usize {
        size_of::<Change>() + self.before.as_ref().map_or(0, |o| o.size_bytes())
    }

    pub fn sides(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.before.iter().chain(&self.after)
    }
}

/// Invariant: it holds every change after `oldest`.
#[derive(Default)]
pub(super) struct History {
    changes: VecDeque<Change>,
    bytes: usize,
    pub bytes_max: usize,
    /// A watch may start at this revision or later.
    pub oldest: Revision,
    /// The revision of the cache's load, until a change has been forgotten.
    pub loaded_at: Option<Revision>,
}

impl History {
    pub fn new(revision: Revision, bytes_max: usize) -> History {
        History {
            bytes_max,
            oldest: revision,
            loaded_at: Some(revision),
            ..History::default()
        }
    }

    pub fn push(&mut self, change: Change) {
        let now = change.at;
        self.bytes += change.size_bytes();
        self.changes.push_back(change);
        self.trim(now);
    }

    /// Adds all changes after `from` and up to `oldest`.
    pub fn prepend(&mut self, from: Revision, changes: Vec<Change>) {
        self.oldest = from;
        for change in changes.into_iter().rev() {
            self.bytes += change.size_bytes();
            self.changes.push_front(change);
        }
    }

    /// How many more bytes it has room for.
    pub fn room(&self) -> usize {
        self.bytes_max.saturating_sub(self.bytes)
    }

    /// Forgets what no watch may start from any more.
    pub fn trim(&mut self, now: Instant) {
        while let Some(first) = self.changes.front()
            && self.changes.len() > CHANGES_MIN
            && (self.bytes > self.bytes_max || now.saturating_duration_since(first.at) > AGE_MAX)
        {
            (self.oldest, self.loaded_at) = (first.revision, None);
            self.bytes -= first.size_bytes();
            self.changes.pop_front();
        }
    }

    /// The changes after `revision`; `None` if some are forgotten.
    pub fn after(&self, revision: Revision) -> Option<vec_deque::Iter<'_, Change>> {
        let first = self.changes.partition_point(|change| change.revision <= revision);
        (revision >= self.oldest).then(|| self.changes.range(first..))
    }

    /// How far back it reaches, if changes come so fast that its size limits that.
    pub fn reach(&self, now: Instant) -> Option<Duration> {
        let first = self.changes.front().filter(|_| self.room() < self.bytes_max / 8)?;
        Some(now.saturating_duration_since(first.at))
    }
}
