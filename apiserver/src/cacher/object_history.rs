//! Resumes a component's watch of one object from before the cache's history.
//!
//! Such a watch gets no bookmarks, so its revision can be many minutes old. A backfill would read all changes of the kind
//! since then. Here only the object's own earlier versions are read, and none if it has not changed.

use super::backfill::READ_TIMEOUT;
use super::history::Change;
use super::select::Selection;
use super::{Cacher, Object};
use keelson_machinery::status::ApiError;
use keelson_storage::encryption::require_plain;
use keelson_storage::{Error, Revision};
use std::sync::Arc;
use std::time::Instant;

/// The most versions that are read for one watch. Each is a request to the datastore.
pub(super) const VERSIONS_MAX: usize = 8;

/// `ObjectHistory` holds all changes of one object after a watch's revision.
pub(super) struct ObjectHistory {
    /// The changes, with the oldest first.
    pub changes: Vec<Change>,
    /// The revision up to which they are complete. The cache's history has the later ones.
    pub until: Revision,
}

impl Cacher {
    /// Returns the changes after `revision` of the one object that is selected.
    ///
    /// It returns `None` if the cache's history has them, if the object has not existed all that time, and if its versions
    /// are too many or cannot be read. It fails only while the datastore is unavailable.
    pub(super) async fn object_history(
        &self,
        selection: &Selection,
        revision: Revision,
    ) -> Result<Option<ObjectHistory>, ApiError> {
        let (mut object, until) = {
            let state = self.state.lock();
            let Some(object) = state.objects.get(&selection.prefix).filter(|_| selection.exact) else {
                return Ok(None);
            };
            if object.revision > revision && revision >= state.history.oldest {
                return Ok(None);
            }
            (object.clone(), state.revision.max(revision))
        };
        let mut changes = Vec::new();
        while object.revision > revision {
            if changes.len() == VERSIONS_MAX {
                return Ok(None);
            }
            let Some(before) = Box::pin(self.version_before(&selection.prefix, object.revision)).await? else {
                return Ok(None);
            };
            changes.push(Change {
                revision: object.revision,
                at: Instant::now(),
                before: Some(before.clone()),
                after: Some(object),
            });
            object = before;
        }
        changes.pop_if(|_| seeded!(ObjectHistorySkipsVersion));
        changes.reverse();
        Ok(Some(ObjectHistory { changes, until }))
    }

    /// Reads the version of an object that the write at `revision` has replaced.
    async fn version_before(&self, key: &[u8], revision: Revision) -> Result<Option<Arc<Object>>, ApiError> {
        // An earlier version of a custom object may need a conversion webhook.
        if self.kind.custom().is_some() {
            return Ok(None);
        }
        let end = [key, &[0]].concat();
        let page = match tokio::time::timeout(READ_TIMEOUT, self.storage.list(key, &end, 1, revision - 1)).await {
            Ok(Ok(page)) => page,
            Ok(Err(Error::Unavailable(_))) | Err(_) => return self.require_datastore().await.map(|()| None),
            Ok(Err(_)) => return Ok(None),
        };
        let stored = page.items.first().filter(|stored| require_plain(stored).is_ok());
        let object = stored.map(|stored| Object::load(&self.kind, stored, ""));
        Ok(object.filter(|object| !object.is_damaged).map(Arc::new))
    }
}
