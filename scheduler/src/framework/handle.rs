//! What a plugin is built with: the client, and local copies of the objects that it reads.
use super::ClusterEvent;
use keelson_client::Client;
use keelson_upstream::Features;
use parking_lot::{Mutex, RwLock};
use serde::de::DeserializeOwned;
use std::any::Any;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

type Object = Arc<dyn Any + Send + Sync>;
type Handler = Box<dyn Fn(&str, Option<&Object>, Option<&Object>) + Send + Sync>;

/// The fields of an API kind that a plugin reads. An update that leaves them equal is ignored.
pub trait Kind: DeserializeOwned + PartialEq + Send + Sync + 'static {
    /// For example `StorageClass`.
    const KIND: &'static str;
    /// The collection in all namespaces, for example `/apis/storage.k8s.io/v1/storageclasses`.
    const PATH: &'static str;
    /// Drops what no plugin reads, before the object is stored.
    fn trim(&mut self) {}
}

/// One is shared by all profiles.
#[derive(Default)]
pub struct Handle {
    pub features: Features,
    /// The writer of events. An offline evaluation has none.
    pub(crate) events: Option<crate::report::Events>,
    client: Option<Client>,
    feeds: Mutex<Vec<Arc<Feed>>>,
    shared: Mutex<Vec<Object>>,
}

impl Handle {
    pub(crate) fn new(client: Option<Client>, features: Features) -> Self {
        Handle {
            client,
            features,
            ..Handle::default()
        }
    }

    /// `None` in an offline evaluation, which must write nothing.
    pub fn client(&self) -> Option<Client> {
        self.client.clone()
    }

    /// The one value of this type for all plugins and profiles. `make` builds it at the first call.
    pub fn shared<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> Arc<T> {
        let known = self.shared.lock().iter().find_map(|o| o.clone().downcast().ok());
        known.unwrap_or_else(|| {
            let made = Arc::new(make());
            self.shared.lock().push(made.clone());
            made
        })
    }

    /// All objects of a kind. The store is empty now, and is filled before the first decision.
    pub fn store<K: Kind>(&self) -> Store<K> {
        Store::clone(&self.shared(|| {
            let feed = Arc::new(Feed {
                kind: K::KIND,
                path: K::PATH,
                decode: |json| {
                    let mut object = keelson_client::json::from_slice::<K>(json.as_bytes())?;
                    object.trim();
                    Ok(Arc::new(object))
                },
                equal: |a, b| a.downcast_ref::<K>() == b.downcast_ref::<K>(),
                objects: RwLock::default(),
                handlers: RwLock::default(),
                generation: AtomicU64::new(0),
            });
            self.feeds.lock().push(feed.clone());
            Store::<K>(feed, PhantomData)
        }))
    }

    pub(crate) fn feeds(&self) -> Vec<Arc<Feed>> {
        self.feeds.lock().clone()
    }
}

/// The writing side of a [`Store`].
pub(crate) struct Feed {
    pub kind: &'static str,
    pub path: &'static str,
    decode: fn(&str) -> serde_json::Result<Object>,
    equal: fn(&Object, &Object) -> bool,
    objects: RwLock<BTreeMap<String, Object>>,
    handlers: RwLock<Vec<Handler>>,
    generation: AtomicU64,
}

impl Feed {
    pub fn put(&self, key: &str, json: &str) -> serde_json::Result<Option<ClusterEvent>> {
        let new = (self.decode)(json)?;
        if self.objects.read().get(key).is_some_and(|old| (self.equal)(old, &new)) {
            return Ok(None);
        }
        let old = self.objects.write().insert(key.to_owned(), new.clone());
        Ok(Some(self.changed(key, old, Some(new))))
    }

    pub fn remove(&self, key: &str) -> Option<ClusterEvent> {
        let old = self.objects.write().remove(key)?;
        Some(self.changed(key, Some(old), None))
    }

    pub fn keys(&self) -> Vec<String> {
        self.objects.read().keys().cloned().collect()
    }

    fn changed(&self, key: &str, old: Option<Object>, new: Option<Object>) -> ClusterEvent {
        self.generation.fetch_add(1, Ordering::Release);
        for handler in self.handlers.read().iter() {
            handler(key, old.as_ref(), new.as_ref());
        }
        ClusterEvent::Object {
            kind: self.kind,
            old,
            new,
        }
    }

    fn with_prefix(&self, prefix: &str) -> Vec<Object> {
        let objects = self.objects.read();
        let found = objects
            .range(prefix.to_owned()..)
            .take_while(|(key, _)| key.starts_with(prefix));
        found.map(|(_, object)| object.clone()).collect()
    }
}

/// The local copy of one kind. Keys are `namespace/name`, or `name` for kinds without a namespace.
pub struct Store<K>(Arc<Feed>, PhantomData<fn() -> K>);

impl<K> Clone for Store<K> {
    fn clone(&self) -> Self {
        Store(self.0.clone(), PhantomData)
    }
}

fn typed<K: Kind>(object: &Object) -> Option<Arc<K>> {
    object.clone().downcast().ok()
}

impl<K: Kind> Store<K> {
    /// The object with this key.
    pub fn get(&self, key: &str) -> Option<Arc<K>> {
        typed(self.0.objects.read().get(key)?)
    }

    /// All objects, ordered by key.
    pub fn list(&self) -> Vec<Arc<K>> {
        self.0.with_prefix("").iter().filter_map(typed).collect()
    }

    /// The objects of one namespace, ordered by name.
    pub fn list_namespace(&self, namespace: &str) -> Vec<Arc<K>> {
        self.0
            .with_prefix(&format!("{namespace}/"))
            .iter()
            .filter_map(typed)
            .collect()
    }

    /// Grows with every change.
    pub fn generation(&self) -> u64 {
        self.0.generation.load(Ordering::Acquire)
    }

    /// Calls `handler` with key, old and new object, after the store has changed and before hints are asked.
    pub fn on_change(&self, handler: impl Fn(&str, Option<Arc<K>>, Option<Arc<K>>) + Send + Sync + 'static) {
        let handler: Handler = Box::new(move |key, old, new| handler(key, old.and_then(typed), new.and_then(typed)));
        self.0.handlers.write().push(handler);
    }
}
