//! The local copy that an informer keeps, as its users read it.
use super::erased::{Stored, downcast};
use super::indexer::Indexer;
use super::meta::HasMeta;
use crate::reflector::Unreadable;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use std::marker::PhantomData;
use std::sync::Arc;

/// The key of an object: `namespace/name`, or `name` for cluster-scoped kinds.
pub fn key_of<K: HasMeta>(o: &K) -> String {
    key_of_metadata(o.meta())
}

pub(crate) fn key_of_metadata(m: &ObjectMeta) -> String {
    let name = m.name.as_deref().unwrap_or_default();
    match m.namespace.as_deref() {
        Some(ns) if !ns.is_empty() => format!("{ns}/{name}"),
        _ => name.to_owned(),
    }
}

/// Splits a key into namespace (empty for cluster-scoped kinds) and name.
pub fn split_key(key: &str) -> (&str, &str) {
    key.split_once('/').unwrap_or(("", key))
}

/// Reads of the local copy. Keys are `namespace/name`, or `name` for cluster-scoped kinds. Cheap to clone;
/// what it returns is shared and must be cloned before it is changed.
pub struct Store<K> {
    indexer: Indexer,
    kind: PhantomData<fn() -> K>,
}

impl<K> Store<K> {
    pub(super) fn new(indexer: Indexer) -> Self {
        Store {
            indexer,
            kind: PhantomData,
        }
    }
}

impl<K> Clone for Store<K> {
    fn clone(&self) -> Self {
        Store::new(self.indexer.clone())
    }
}

impl<K> Default for Store<K> {
    fn default() -> Self {
        Store::new(Indexer::default())
    }
}

impl<K: HasMeta> Store<K> {
    pub fn get(&self, key: &str) -> Option<Arc<K>> {
        downcast(self.indexer.get(key)?)
    }
    pub fn contains(&self, key: &str) -> bool {
        self.indexer.contains(key)
    }
    /// Every object, ordered by key.
    pub fn list(&self) -> Vec<Arc<K>> {
        downcast_all(self.indexer.list())
    }
    pub fn keys(&self) -> Vec<Arc<str>> {
        self.indexer.keys()
    }
    /// How many objects were read again for handlers and indexes that were added after them.
    pub fn revisits(&self) -> usize {
        self.indexer.revisits()
    }
    pub fn len(&self) -> usize {
        self.indexer.len()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
    pub fn list_namespace(&self, namespace: &str) -> Vec<Arc<K>> {
        downcast_all(self.indexer.list_namespace(namespace))
    }
    /// The objects that exist but cannot be read, ordered by key. The store holds an older version of each, or none: who
    /// acts on an object's absence must look here too.
    pub fn unreadable(&self) -> Vec<Arc<Unreadable>> {
        self.indexer.unreadable()
    }
    /// Those of [`Store::unreadable`] that are in `namespace`.
    pub fn unreadable_in(&self, namespace: &str) -> Vec<Arc<Unreadable>> {
        self.indexer.unreadable_in(namespace)
    }
    /// The object of [`Store::unreadable`] under `key`.
    pub fn get_unreadable(&self, key: &str) -> Option<Arc<Unreadable>> {
        self.indexer.get_unreadable(key)
    }
    /// Objects under `value` in the index `index` (see [`super::Informer::with_index`]), in no order.
    /// An index that does not exist is empty.
    pub fn by_index(&self, index: &str, value: &str) -> Vec<Arc<K>> {
        downcast_all(self.indexer.by_index(index, value))
    }
    /// How many objects are under `value` in an index that was added.
    pub fn count_by_index(&self, index: &str, value: &str) -> usize {
        self.indexer.count_by_index(index, value)
    }
    /// The values that exist in an index.
    pub fn index_values(&self, index: &str) -> Vec<String> {
        self.indexer.index_values(index)
    }
    /// Adds an index over what is here and what comes; a second one of the same name is ignored, so that
    /// users of a shared informer may each ask for it.
    pub fn add_index(&self, name: &'static str, f: impl Fn(&K) -> Vec<String> + Send + Sync + 'static) {
        self.indexer.add_index(
            name,
            Box::new(move |object| object.downcast_ref().map(&f).unwrap_or_default()),
        );
    }
}

#[inline(never)]
fn downcast_all<K: HasMeta>(objects: Vec<Stored>) -> Vec<Arc<K>> {
    objects.into_iter().filter_map(downcast).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::informer::entry::Entry;
    use k8s_openapi::api::core::v1::ConfigMap;

    fn cm(ns: &str, name: &str, color: &str) -> Arc<ConfigMap> {
        let mut c = ConfigMap::default();
        c.metadata.name = Some(name.into());
        c.metadata.namespace = Some(ns.into());
        c.metadata.labels = Some([("color".to_owned(), color.to_owned())].into());
        Arc::new(c)
    }
    fn names(l: Vec<Arc<ConfigMap>>) -> Vec<String> {
        let mut n: Vec<_> = l.iter().map(|o| key_of(&**o)).collect();
        n.sort();
        n
    }

    #[test]
    fn namespaces_and_indexes_follow_changes() {
        let s: Store<ConfigMap> = Store::default();
        s.indexer.put("a/x", Entry::Decoded(cm("a", "x", "red")));
        s.add_index("color", |c: &ConfigMap| {
            c.metadata.labels.iter().flatten().map(|(_, v)| v.clone()).collect()
        });
        s.indexer.put("a/y", Entry::Decoded(cm("a", "y", "blue")));
        s.indexer.put("ab/z", Entry::Decoded(cm("ab", "z", "red")));
        assert_eq!(names(s.list_namespace("a")), ["a/x", "a/y"]);
        assert_eq!(names(s.by_index("namespace", "ab")), ["ab/z"]);
        assert_eq!(names(s.by_index("color", "red")), ["a/x", "ab/z"]);
        assert!(s.indexer.put("a/x", Entry::Decoded(cm("a", "x", "blue"))).is_some());
        assert_eq!(names(s.by_index("color", "red")), ["ab/z"]);
        assert_eq!(names(s.by_index("color", "blue")), ["a/x", "a/y"]);
        s.indexer.remove("ab/z").unwrap();
        assert_eq!(s.index_values("color"), ["blue"]);
        assert!(s.by_index("nope", "red").is_empty());
        assert_eq!(split_key("a/x"), ("a", "x"));
    }
}
