//! The store and the handlers of one informer, changed together.
use super::Event;
use super::entry::Entry;
use super::meta::HasMeta;
use super::sink::{Consumer, Decoded};
use super::store::Store;
use crate::reflector::Unreadable;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub(super) type Handler<K> = Arc<dyn Fn(&Event<K>) + Send + Sync>;
type Transform<K> = Arc<dyn Fn(&mut K) + Send + Sync>;
type KeyHandler = Box<dyn Fn(&str) + Send + Sync>;

/// Which events a new handler gets.
pub(super) enum Since {
    /// First an `Added` for each object of the store.
    Start,
    Now,
}

pub(super) struct Shared<K> {
    pub store: Store<K>,
    /// Held while a change is put into the store and told: a handler that comes late sees a store that
    /// no change is half-way through.
    handlers: Mutex<Vec<Handler<K>>>,
    pub transform: Mutex<Option<Transform<K>>>,
    pub on_unreadable: Mutex<Option<KeyHandler>>,
    pub synced: watch::Sender<bool>,
}

impl<K: HasMeta> Shared<K> {
    pub fn new() -> Self {
        Shared {
            store: Store::default(),
            handlers: Mutex::default(),
            transform: Mutex::default(),
            on_unreadable: Mutex::default(),
            synced: watch::Sender::new(false),
        }
    }

    /// Adds a handler, which is removed when `scope` is cancelled.
    #[inline(never)]
    pub fn add_handler(self: &Arc<Self>, f: Handler<K>, since: Since, scope: Option<&CancellationToken>) {
        let mut handlers = self.handlers.lock();
        if let Since::Start = since {
            for o in self.store.revisit().iter().filter_map(Entry::peek) {
                call(&f, &Event::Added(o));
            }
        }
        if let Some(scope) = scope {
            let (shared, f) = (self.clone(), f.clone());
            after(
                scope.clone(),
                Box::new(move || shared.handlers.lock().retain(|h| !Arc::ptr_eq(h, &f))),
            );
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

    fn put_and_tell(&self, handlers: &[Handler<K>], key: &str, object: Decoded<K>) {
        match object {
            Ok(object) => self.insert_and_tell(handlers, key, Entry::Decoded(object.into())),
            Err(unreadable) => self.mark(key, Some(unreadable)),
        }
    }

    pub fn insert(&self, key: &str, entry: Entry<K>) {
        self.insert_and_tell(&self.handlers.lock(), key, entry);
    }

    /// The event carries the `last` state as the server sent it, or else the last readable one.
    pub fn remove(&self, key: &str, last: Option<Arc<K>>) {
        let handlers = self.handlers.lock();
        let old = self.store.remove(key);
        self.mark(key, None);
        if let Some(old) = old {
            tell(&handlers, &Event::Deleted(last.unwrap_or(old)));
        }
    }

    fn insert_and_tell(&self, handlers: &[Handler<K>], key: &str, entry: Entry<K>) {
        let Some(o) = entry.peek() else { return };
        // In this order, so that a reader never finds neither the object nor its mark.
        let old = self.store.put(key, entry);
        self.mark(key, None);
        let event = match old {
            None => Event::Added(o),
            // Seen before: a relist or a resumed watch repeats it.
            Some(old) if same_version(&*old, &*o) => return,
            Some(old) => Event::Updated(old, o),
        };
        tell(handlers, &event);
    }
}

impl<K: HasMeta> Consumer<K> for Shared<K> {
    fn prepare(&self, o: &mut K) {
        // Nobody reads these from a cache, and they are often half of an object. A write of an object without
        // them leaves them as they are.
        o.meta_mut().managed_fields = None;
        if let Some(t) = &*self.transform.lock() {
            t(o);
        }
    }

    fn put(&self, key: String, object: Decoded<K>) {
        self.put_and_tell(&self.handlers.lock(), &key, object);
    }

    fn delete(&self, key: &str, object: Decoded<K>) {
        self.remove(key, object.ok().map(Arc::from));
    }

    /// Makes the store hold exactly `objects`: what it held and they lack was deleted unseen. An object of
    /// another uid under the same name is a delete and an add.
    fn replace(&self, objects: BTreeMap<String, Decoded<K>>) {
        let handlers = self.handlers.lock();
        for key in self.store.keys() {
            let gone = match (objects.get(&*key), self.store.get(&key)) {
                (None, _) => true,
                (Some(Ok(new)), Some(old)) => new.meta().uid != old.meta().uid,
                (Some(Err(new)), Some(old)) => new.metadata.uid.is_some() && new.metadata.uid != old.meta().uid,
                (Some(_), None) => false,
            };
            if gone && let Some(old) = self.store.remove(&key) {
                tell(&handlers, &Event::Deleted(old));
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

/// Not generic, so that the task is compiled once for all kinds.
fn after(scope: CancellationToken, clean_up: Box<dyn FnOnce() + Send>) {
    tokio::spawn(async move {
        scope.cancelled().await;
        clean_up();
    });
}

fn same_version<K: HasMeta>(a: &K, b: &K) -> bool {
    let (a, b) = (&a.meta().resource_version, &b.meta().resource_version);
    a.is_some() && a == b
}

fn tell<K>(handlers: &[Handler<K>], event: &Event<K>) {
    for h in handlers {
        call(h, event);
    }
}

/// One handler's panic must not stop the watch that others share.
fn call<K>(handler: &Handler<K>, event: &Event<K>) {
    if std::panic::catch_unwind(AssertUnwindSafe(|| handler(event))).is_err() {
        tracing::error!("an informer's handler panicked");
    }
}
