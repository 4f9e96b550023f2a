//! The cache's data: the objects now, what changed lately, and who wants to know. No clock, no I/O.
//!
//! Invariants: `objects` is exactly the store's content of the range at `revision`; a watcher was offered every change
//! after its start, or it is closed.

use super::history::{Change, History};
use super::objects::Objects;
use super::watchers::{Watcher, Watchers};
use keelson_kinds::stored::object::Object;
use keelson_storage::Revision;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

#[derive(Default)]
pub(super) struct State {
    /// The length of the prefix of the kind's keys.
    pub prefix_len: usize,
    pub objects: Objects,
    /// 0: not loaded.
    pub revision: Revision,
    pub history: History,
    pub watchers: Watchers,
    /// The watchers by id whose client is still connected. A closed one still has its queue.
    pub connected: HashMap<u64, Arc<Watcher>>,
    /// A revision at or below which no watcher has a queued event.
    pub delivered: Revision,
    /// How many watchers were closed because they were too slow.
    pub slow_watchers: usize,
    /// Whether a feed exists that will load or has loaded it.
    pub fed: bool,
}

impl State {
    /// The whole content anew. Watchers are closed: what happened in between is not known.
    pub fn reset(&mut self, objects: Objects, revision: Revision) {
        (self.objects, self.revision) = (objects, revision);
        (self.history, self.watchers) = (History::new(revision, self.history.bytes_max), Watchers::default());
    }

    /// Applies one change and notifies the watchers. Returns the size of the object that it has replaced.
    pub fn apply(&mut self, key: &[u8], after: Option<Arc<Object>>, revision: Revision, at: Instant) -> usize {
        let before = match &after {
            Some(object) => self.objects.insert(object.clone()),
            None => self.objects.remove(key),
        };
        self.progress(revision);
        let replaced_bytes = before.as_ref().map_or(0, |object| object.size_bytes());
        if before.is_some() || after.is_some() {
            let change = Change {
                revision,
                at,
                before,
                after,
            };
            self.slow_watchers += self.watchers.notify(&change, self.prefix_len);
            self.history.push(change);
        }
        replaced_bytes
    }

    /// Returns the watchers that have queued events which the history has forgotten, each with the size of those.
    pub fn overdue_watchers(&mut self) -> Vec<(usize, Arc<Watcher>)> {
        // A cache that rests has forgotten everything.
        let forgotten = if self.revision == 0 {
            Revision::MAX
        } else {
            self.history.oldest
        };
        let mut overdue = Vec::new();
        // A quiet kind can have hundreds of thousands of watchers.
        if self.delivered == forgotten {
            return overdue;
        }
        for watcher in self.connected.values() {
            let bytes = watcher.queue.lock().bytes_up_to(forgotten);
            if bytes > 0 {
                overdue.push((bytes, watcher.clone()));
            }
        }
        self.delivered = if overdue.is_empty() { forgotten } else { 0 };
        overdue
    }

    /// Closes a watcher and drops its queued events, so that its client has to list again.
    pub fn expire(&mut self, watcher: &Watcher) {
        self.slow_watchers += usize::from(watcher.queue.lock().expire());
        self.watchers.remove(watcher);
    }

    /// Nothing at or below `revision` is still to come.
    pub fn progress(&mut self, revision: Revision) {
        self.revision = self.revision.max(revision);
    }
}
