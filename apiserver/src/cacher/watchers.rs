//! The open watches of a cache, by what can concern them, and the events that wait for each.

use super::history::Change;
use super::select::Selection;
use super::{EventType, WatchEvent};
use bytes::Bytes;
use keelson_kinds::stored::object::{Encodings, Object};
use keelson_machinery::codec::wire::Records;
use keelson_machinery::status::ApiError;
use keelson_stdx::fair::Tenant;
use keelson_storage::Revision;
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

type Event = (EventType, Arc<Object>, Arc<Encodings>);

/// What the cache and one watch share. A large cluster has hundreds of thousands, so an idle one has no buffer.
pub(super) struct Watcher {
    pub id: u64,
    pub tenant: Tenant,
    pub selection: Selection,
    /// Changes at or below are known to it.
    pub after: Revision,
    /// So many events may wait. One more closes it, as upstream does.
    pub capacity: usize,
    pub only_metadata: bool,
    pub queue: Mutex<Queue>,
}

#[derive(Default)]
pub(super) struct Queue {
    events: VecDeque<Event>,
    waker: Option<Waker>,
    pub is_closed: bool,
    /// Whether events were dropped, and the client has not been told yet.
    has_lost_events: bool,
}

impl Queue {
    pub fn len(&self) -> usize {
        self.events.len()
    }

    /// Returns the size of the events at or below a revision.
    pub fn bytes_up_to(&self, revision: Revision) -> usize {
        let older = self
            .events
            .iter()
            .take_while(|(_, object, _)| object.revision <= revision);
        older.map(|(_, object, _)| object.size_bytes()).sum()
    }

    /// Closes it, and replaces its events by an error. Returns whether it was open.
    pub fn expire(&mut self) -> bool {
        self.events = VecDeque::new();
        self.has_lost_events = true;
        !std::mem::replace(&mut self.is_closed, true)
    }

    /// `None` when it is closed and empty.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<WatchEvent>> {
        if let Some((kind, object, encodings)) = self.events.pop_front() {
            return Poll::Ready(Some(WatchEvent::Object {
                kind,
                object,
                encodings,
            }));
        }
        if std::mem::take(&mut self.has_lost_events) {
            let message = "too old resource version: the client has fallen too far behind; list again";
            return Poll::Ready(Some(WatchEvent::Error(ApiError::gone(message))));
        }
        self.events = VecDeque::new();
        self.waker = Some(cx.waker().clone());
        if self.is_closed {
            Poll::Ready(None)
        } else {
            Poll::Pending
        }
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// One change in the shapes that watchers see it, each made once.
#[derive(Default)]
pub(super) struct Forms {
    added: Option<Event>,
    modified: Option<Event>,
    deleted: Option<Event>,
}

/// The records of a message's metadata, but for those of `managedFields`.
fn metadata(message: &[u8]) -> impl Iterator<Item = &[u8]> {
    const METADATA: u32 = 1;
    const MANAGED_FIELDS: u32 = 17;
    let records = |bytes| {
        let mut records = Records::new(bytes);
        std::iter::from_fn(move || records.next_record().ok()?)
    };
    let found = records(message)
        .filter(|record| record.tag == METADATA)
        .filter_map(|record| record.payload.bytes().ok());
    found.flat_map(move |bytes| {
        records(bytes)
            .filter(|record| record.tag != MANAGED_FIELDS)
            .map(|record| &bytes[record.start..record.end])
    })
}

impl Watcher {
    /// Queues what `change` means to it. False if its queue is full.
    pub fn offer(&self, change: &Change, forms: &mut Forms) -> bool {
        // A watcher that takes no damaged objects keeps the last version that could be read.
        let is_hidden = !self.selection.includes_damaged && change.after.as_ref().is_some_and(|o| o.is_damaged);
        if change.revision <= self.after || is_hidden {
            return true;
        }
        let [before, after] =
            [&change.before, &change.after].map(|side| side.as_ref().filter(|o| self.selection.may_match(o)));
        let event = match (before, after) {
            (None, None) => return true,
            (Some(old), Some(new)) if self.only_metadata && metadata(&old.raw()).eq(metadata(&new.raw())) => {
                return true;
            }
            (None, Some(new)) => forms
                .added
                .get_or_insert_with(|| (EventType::Added, new.clone(), Arc::default())),
            (Some(_), Some(new)) => forms
                .modified
                .get_or_insert_with(|| (EventType::Modified, new.clone(), Arc::default())),
            (Some(old), None) => forms
                .deleted
                .get_or_insert_with(|| (EventType::Deleted, old.at(change.revision).into(), Arc::default())),
        };
        let mut queue = self.queue.lock();
        let has_room = queue.len() < self.capacity;
        queue.events.extend(has_room.then(|| event.clone()));
        queue.wake();
        has_room
    }

    fn scope(&self) -> Scope {
        match self.selection.indexed() {
            Some(value) if !self.selection.exact => Scope::Indexed(value.into()),
            _ => Scope::Keys(self.selection.prefix.clone()),
        }
    }

    pub fn is_wide(&self) -> bool {
        !self.selection.exact && self.selection.indexed().is_none()
    }

    fn close(&self) {
        let mut queue = self.queue.lock();
        queue.is_closed = true;
        queue.wake();
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Scope {
    /// The key of one object, or the prefix of a namespace or of the kind.
    Keys(Bytes),
    Indexed(Arc<str>),
}

/// Dropping it closes them all.
#[derive(Default)]
pub(super) struct Watchers {
    by_scope: HashMap<Scope, HashMap<u64, Arc<Watcher>>>,
    pub count: usize,
    /// Those that select neither one name nor one node.
    pub wide: usize,
}

impl Watchers {
    pub fn add(&mut self, watcher: Arc<Watcher>) {
        self.count += 1;
        self.wide += usize::from(watcher.is_wide());
        self.by_scope
            .entry(watcher.scope())
            .or_default()
            .insert(watcher.id, watcher);
    }

    /// Closes a watcher. It may be closed already.
    pub fn remove(&mut self, watcher: &Watcher) {
        let scope = watcher.scope();
        if let Some(watchers) = self.by_scope.get_mut(&scope)
            && watchers.remove(&watcher.id).is_some()
        {
            if watchers.is_empty() {
                self.by_scope.remove(&scope);
            }
            self.count -= 1;
            self.wide -= usize::from(watcher.is_wide());
            watcher.close();
        }
    }

    /// Offers a change to those that it may concern, and returns how many were too slow for it. The kind's keys begin
    /// with `prefix_len` equal bytes.
    pub fn notify(&mut self, change: &Change, prefix_len: usize) -> usize {
        let Some(Object { key, .. }) = change.sides().next().filter(|_| self.count > 0).map(Arc::as_ref) else {
            return 0;
        };
        let slash = key.iter().skip(prefix_len).position(|byte| *byte == b'/');
        let ends = [prefix_len, slash.map_or(key.len(), |at| prefix_len + at + 1), key.len()];
        let mut scopes = Vec::from(ends.map(|end| Scope::Keys(key.slice(..end.min(key.len())))));
        if change.sides().any(|object| object.is_damaged) {
            // Its indexed field is not known.
            scopes.extend(
                self.by_scope
                    .keys()
                    .filter(|scope| matches!(scope, Scope::Indexed(_)))
                    .cloned(),
            );
        } else {
            scopes.extend(
                change
                    .sides()
                    .filter_map(|object| object.indexed.clone())
                    .map(Scope::Indexed),
            );
        }
        scopes.dedup();
        let mut forms = Forms::default();
        let concerned = scopes
            .iter()
            .filter_map(|scope| self.by_scope.get(scope))
            .flat_map(HashMap::values);
        let slow = Vec::from_iter(concerned.filter(|watcher| !watcher.offer(change, &mut forms)).cloned());
        slow.iter().for_each(|watcher| self.remove(watcher));
        slow.len()
    }
}

impl Drop for Watchers {
    fn drop(&mut self) {
        self.by_scope
            .values()
            .flat_map(HashMap::values)
            .for_each(|watcher| watcher.close());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_renewal_leaves_the_metadata_and_an_owner_does_not() {
        let lease = |holder: &str, owner: &str| {
            let object = json!({"metadata": {"ownerReferences": [{"uid": owner}], "managedFields": [{"manager": holder}]}, "spec": {"holderIdentity": holder}});
            let (kind, mut raw) = (
                keelson_kinds::find("coordination.k8s.io", "v1", "leases").unwrap(),
                Vec::new(),
            );
            keelson_machinery::codec::value_to_proto(kind.type_id().unwrap(), &object, &mut raw).unwrap();
            raw
        };
        assert!(metadata(&lease("a", "1")).eq(metadata(&lease("b", "1"))));
        assert!(metadata(&lease("a", "1")).ne(metadata(&lease("a", "2"))));
    }
}
