//! The cache's data: the objects now, what changed lately, and who wants to know. No clock, no I/O.
//!
//! Invariants: `objects` is exactly the store's content of the range at `revision`; a watcher was offered every change
//! after its start, or it is closed.

use super::history::{Change, History};
use super::objects::Objects;
use super::watchers::Watchers;
use keelson_kinds::stored::object::Object;
use keelson_storage::Revision;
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

    /// Applies one change and notifies the watchers.
    pub fn apply(&mut self, key: &[u8], after: Option<Arc<Object>>, revision: Revision, at: Instant) {
        let before = match &after {
            Some(object) => self.objects.insert(object.clone()),
            None => self.objects.remove(key),
        };
        self.progress(revision);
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
    }

    /// Nothing at or below `revision` is still to come.
    pub fn progress(&mut self, revision: Revision) {
        self.revision = self.revision.max(revision);
    }
}
