//! The store and the handlers of one informer, changed together.
use super::entry::Entry;
use super::erased::{AnyObject, Handler, Stored};
use super::indexer::Indexer;
use super::sink::{Consumer, Decoded};
use crate::reflector::Unreadable;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

type Transform = Arc<dyn Fn(&mut dyn AnyObject) + Send + Sync>;
type KeyHandler = Box<dyn Fn(&str) + Send + Sync>;

/// Which events a new handler gets.
pub(super) enum Since {
    /// First an `Added` for each object of the store.
    Start,
    Now,
}

pub(super) struct Shared {
    pub store: Indexer,
    /// Held while a change is put into the store and told: a handler that comes late sees a store that
    /// no change is half-way through.
    handlers: Mutex<Vec<Handler>>,
    pub transform: Mutex<Option<Transform>>,
    pub on_unreadable: Mutex<Option<KeyHandler>>,
    pub synced: watch::Sender<bool>,
}

impl Shared {
    pub fn new() -> Self {
        Shared {
            store: Indexer::default(),
            handlers: Mutex::default(),
            transform: Mutex::default(),
            on_unreadable: Mutex::default(),
            synced: watch::Sender::new(false),
        }
    }

    /// Adds a handler, which is removed when `scope` is cancelled.
    pub fn add_handler(self: &Arc<Self>, f: Handler, since: Since, scope: Option<&CancellationToken>) {
        let mut handlers = self.handlers.lock();
        if let Since::Start = since {
            for o in self.store.revisit().iter().filter_map(Entry::peek) {
                call(&f, None, Some(&o));
            }
        }
        if let Some(scope) = scope {
            let (shared, f, scope) = (self.clone(), f.clone(), scope.clone());
            tokio::spawn(async move {
                scope.cancelled().await;
                shared.handlers.lock().retain(|h| !Arc::ptr_eq(h, &f));
            });
        }
        handlers.push(f);
    }

    fn mark(&self, key: &str, unreadable: Option<Arc<Unreadable>>) {
        if self.store.set_unreadable(key, unreadable)
            && let Some(handler) = &*self.on_unreadable.lock()
        {
            handler(key);
        }
    }

    fn put_and_tell(&self, handlers: &[Handler], key: &str, object: Decoded) {
        match object {
            Ok(object) => self.insert_and_tell(handlers, key, Entry::Decoded(object.into())),
            Err(unreadable) => self.mark(key, Some(unreadable)),
        }
    }

    pub fn insert(&self, key: &str, entry: Entry) {
        self.insert_and_tell(&self.handlers.lock(), key, entry);
    }

    /// The event carries the `last` state as the server sent it, or else the last readable one.
    pub fn remove(&self, key: &str, last: Option<Stored>) {
        let handlers = self.handlers.lock();
        let old = self.store.remove(key);
        self.mark(key, None);
        if let Some(old) = old {
            tell(&handlers, Some(&last.unwrap_or(old)), None);
        }
    }

    fn insert_and_tell(&self, handlers: &[Handler], key: &str, entry: Entry) {
        let Some(o) = entry.peek() else { return };
        // In this order, so that a reader never finds neither the object nor its mark.
        let old = self.store.put(key, entry);
        self.mark(key, None);
        // A relist or a resumed watch repeats what was seen before.
        if !old.as_ref().is_some_and(|old| same_version(old, &o)) {
            tell(handlers, old.as_ref(), Some(&o));
        }
    }
}

impl Consumer for Shared {
    fn prepare(&self, o: &mut dyn AnyObject) {
        // Nobody reads these from a cache, and they are often half of an object. A write of an object without
        // them leaves them as they are.
        o.object_meta_mut().managed_fields = None;
        if let Some(t) = &*self.transform.lock() {
            t(o);
        }
    }

    fn put(&self, key: String, object: Decoded) {
        self.put_and_tell(&self.handlers.lock(), &key, object);
    }

    fn delete(&self, key: &str, object: Decoded) {
        self.remove(key, object.ok().map(Arc::from));
    }

    /// Makes the store hold exactly `objects`: what it held and they lack was deleted unseen. An object of
    /// another uid under the same name is a delete and an add.
    fn replace(&self, objects: BTreeMap<String, Decoded>) {
        let handlers = self.handlers.lock();
        for key in self.store.keys() {
            let gone = match (objects.get(&*key), self.store.get(&key)) {
                (None, _) => true,
                (Some(Ok(new)), Some(old)) => new.object_meta().uid != old.object_meta().uid,
                (Some(Err(new)), Some(old)) => new.metadata.uid.is_some() && new.metadata.uid != old.object_meta().uid,
                (Some(_), None) => false,
            };
            if gone && let Some(old) = self.store.remove(&key) {
                tell(&handlers, Some(&old), None);
            }
        }
        for key in self.store.unreadable().iter().map(|object| object.key()) {
            if !objects.contains_key(&key) {
                self.mark(&key, None);
            }
        }
        for (key, object) in objects {
            self.put_and_tell(&handlers, &key, object);
        }
        drop(handlers);
        self.synced.send_replace(true);
    }
}

fn same_version(a: &Stored, b: &Stored) -> bool {
    let (a, b) = (&a.object_meta().resource_version, &b.object_meta().resource_version);
    a.is_some() && a == b
}

fn tell(handlers: &[Handler], old: Option<&Stored>, new: Option<&Stored>) {
    for h in handlers {
        call(h, old, new);
    }
}

/// One handler's panic must not stop the watch that others share.
fn call(handler: &Handler, old: Option<&Stored>, new: Option<&Stored>) {
    if std::panic::catch_unwind(AssertUnwindSafe(|| handler(old, new))).is_err() {
        tracing::error!("an informer's handler panicked");
    }
}
