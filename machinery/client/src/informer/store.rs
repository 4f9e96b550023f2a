//! The local copy that an informer keeps, and its indexes.
use super::entry::Entry;
use super::key_set::KeySet;
use super::meta::HasMeta;
use crate::reflector::Unreadable;
use ahash::AHashMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

type IndexFn<K> = Arc<dyn Fn(&K) -> Vec<String> + Send + Sync>;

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
    pub(super) inner: Arc<RwLock<Inner<K>>>,
}

pub(super) struct Inner<K> {
    /// Ordered, so that a namespace is a range and lists come in a stable order.
    objects: BTreeMap<Arc<str>, Entry<K>>,
    indexes: Vec<Index<K>>,
    unreadable: BTreeMap<String, Arc<Unreadable>>,
    revisits: usize,
}

struct Index<K> {
    name: &'static str,
    of: IndexFn<K>,
    keys: AHashMap<Box<str>, KeySet>,
}

impl<K> Clone for Store<K> {
    fn clone(&self) -> Self {
        Store {
            inner: self.inner.clone(),
        }
    }
}

impl<K> Default for Store<K> {
    fn default() -> Self {
        Store {
            inner: Arc::new(RwLock::new(Inner {
                objects: BTreeMap::new(),
                indexes: Vec::new(),
                unreadable: BTreeMap::new(),
                revisits: 0,
            })),
        }
    }
}

impl<K: HasMeta> Store<K> {
    #[inline(never)]
    pub fn get(&self, key: &str) -> Option<Arc<K>> {
        let entry = self.inner.read().objects.get(key)?.clone();
        entry.read(1)
    }
    pub fn contains(&self, key: &str) -> bool {
        self.inner.read().objects.contains_key(key)
    }
    /// Every object, ordered by key.
    #[inline(never)]
    pub fn list(&self) -> Vec<Arc<K>> {
        read_all(&self.entries())
    }

    pub(super) fn entries(&self) -> Vec<Entry<K>> {
        self.inner.read().objects.values().cloned().collect()
    }
    #[inline(never)]
    pub fn keys(&self) -> Vec<Arc<str>> {
        self.inner.read().objects.keys().cloned().collect()
    }
    /// All entries, for a handler that comes late.
    pub(super) fn revisit(&self) -> Vec<Entry<K>> {
        let entries = self.entries();
        self.inner.write().revisits += entries.len();
        entries
    }
    /// How many objects were read again for handlers and indexes that were added after them.
    pub fn revisits(&self) -> usize {
        self.inner.read().revisits
    }
    pub fn len(&self) -> usize {
        self.inner.read().objects.len()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
    #[inline(never)]
    pub fn list_namespace(&self, namespace: &str) -> Vec<Arc<K>> {
        let prefix = format!("{namespace}/");
        let inner = self.inner.read();
        let entries: Vec<_> = inner
            .objects
            .range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded))
            .take_while(|(k, _)| k.starts_with(&prefix))
            .map(|(_, o)| o.clone())
            .collect();
        drop(inner);
        read_all(&entries)
    }
    /// The objects that exist but cannot be read, ordered by key. The store holds an older version of each, or none: who
    /// acts on an object's absence must look here too.
    pub fn unreadable(&self) -> Vec<Arc<Unreadable>> {
        self.inner.read().unreadable.values().cloned().collect()
    }
    /// Those of [`Store::unreadable`] that are in `namespace`.
    pub fn unreadable_in(&self, namespace: &str) -> Vec<Arc<Unreadable>> {
        // `0` is the character after `/`.
        let keys = format!("{namespace}/")..format!("{namespace}0");
        self.inner
            .read()
            .unreadable
            .range(keys)
            .map(|(_, o)| o.clone())
            .collect()
    }
    /// The object of [`Store::unreadable`] under `key`.
    pub fn get_unreadable(&self, key: &str) -> Option<Arc<Unreadable>> {
        self.inner.read().unreadable.get(key).cloned()
    }
    /// Objects under `value` in the index `index` (see [`super::Informer::with_index`]), in no order.
    /// An index that does not exist is empty.
    #[inline(never)]
    pub fn by_index(&self, index: &str, value: &str) -> Vec<Arc<K>> {
        if index == super::NAMESPACE_INDEX {
            return self.list_namespace(value);
        }
        let inner = self.inner.read();
        let Some(ix) = inner.indexes.iter().find(|i| i.name == index) else {
            tracing::warn!(index, "no such index");
            return Vec::new();
        };
        let keys = ix.keys.get(value).into_iter().flat_map(KeySet::iter);
        let entries = Vec::from_iter(keys.filter_map(|k| inner.objects.get(k).cloned()));
        drop(inner);
        read_all(&entries)
    }
    /// How many objects are under `value` in an index that was added.
    #[inline(never)]
    pub fn count_by_index(&self, index: &str, value: &str) -> usize {
        let inner = self.inner.read();
        let keys = inner
            .indexes
            .iter()
            .find(|i| i.name == index)
            .and_then(|i| i.keys.get(value));
        keys.map_or(0, |keys| keys.iter().len())
    }

    /// The values that exist in an index.
    #[inline(never)]
    pub fn index_values(&self, index: &str) -> Vec<String> {
        let inner = self.inner.read();
        let ix = inner.indexes.iter().find(|i| i.name == index);
        ix.map(|i| i.keys.keys().map(ToString::to_string).collect())
            .unwrap_or_default()
    }
    /// Adds an index over what is here and what comes; a second one of the same name is ignored, so that
    /// users of a shared informer may each ask for it.
    pub fn add_index(&self, name: &'static str, f: impl Fn(&K) -> Vec<String> + Send + Sync + 'static) {
        self.add(name, Arc::new(f));
    }

    #[inline(never)]
    fn add(&self, name: &'static str, of: IndexFn<K>) {
        let mut inner = self.inner.write();
        if inner.indexes.iter().any(|i| i.name == name) {
            return;
        }
        let mut index = Index {
            name,
            of,
            keys: AHashMap::new(),
        };
        for (key, entry) in &inner.objects {
            index.insert(key, entry.peek().as_deref().map(&*index.of).unwrap_or_default());
        }
        inner.revisits += inner.objects.len();
        inner.indexes.push(index);
    }

    /// Puts an object in and returns what was there.
    pub(super) fn put(&self, key: &str, entry: Entry<K>) -> Option<Arc<K>> {
        let o = entry.peek()?;
        let mut inner = self.inner.write();
        let inner = &mut *inner;
        let (key, old) = match inner.objects.get_key_value(key) {
            Some((k, old)) => (k.clone(), old.peek()),
            None => (Arc::from(key), None),
        };
        for index in &mut inner.indexes {
            let (before, after) = (old.as_deref().map(&*index.of).unwrap_or_default(), (index.of)(&o));
            if before != after {
                index.remove(&key, before);
                index.insert(&key, after);
            }
        }
        inner.objects.insert(key, entry);
        old
    }
    /// Marks a key as unreadable, or as not so. Returns whether it was or is marked.
    pub(super) fn set_unreadable(&self, key: &str, object: Option<Arc<Unreadable>>) -> bool {
        let marks = &mut self.inner.write().unreadable;
        match object {
            Some(object) => {
                marks.insert(key.to_owned(), object);
                true
            }
            None => marks.remove(key).is_some(),
        }
    }
    pub(super) fn remove(&self, key: &str) -> Option<Arc<K>> {
        let mut inner = self.inner.write();
        let inner = &mut *inner;
        let (key, old) = inner.objects.remove_entry(key)?;
        let old = old.peek()?;
        for index in &mut inner.indexes {
            index.remove(&key, (index.of)(&old));
        }
        Some(old)
    }
}

/// Outside the store's lock: it may decode them.
fn read_all<K>(entries: &[Entry<K>]) -> Vec<Arc<K>> {
    entries.iter().filter_map(|entry| entry.read(entries.len())).collect()
}

impl<K> Index<K> {
    fn insert(&mut self, key: &Arc<str>, values: Vec<String>) {
        for value in values {
            self.keys
                .entry(value.into())
                .and_modify(|keys| keys.insert(key))
                .or_insert_with(|| KeySet::One(key.clone()));
        }
    }
    fn remove(&mut self, key: &Arc<str>, values: Vec<String>) {
        for value in values {
            if self.keys.get_mut(&*value).is_some_and(|keys| keys.remove(key)) {
                self.keys.remove(&*value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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
        s.put("a/x", Entry::Decoded(cm("a", "x", "red")));
        s.add_index("color", |c: &ConfigMap| {
            c.metadata.labels.iter().flatten().map(|(_, v)| v.clone()).collect()
        });
        s.put("a/y", Entry::Decoded(cm("a", "y", "blue")));
        s.put("ab/z", Entry::Decoded(cm("ab", "z", "red")));
        assert_eq!(names(s.list_namespace("a")), ["a/x", "a/y"]);
        assert_eq!(names(s.by_index("namespace", "ab")), ["ab/z"]);
        assert_eq!(names(s.by_index("color", "red")), ["a/x", "ab/z"]);
        assert!(s.put("a/x", Entry::Decoded(cm("a", "x", "blue"))).is_some());
        assert_eq!(names(s.by_index("color", "red")), ["ab/z"]);
        assert_eq!(names(s.by_index("color", "blue")), ["a/x", "a/y"]);
        s.remove("ab/z").unwrap();
        assert_eq!(s.index_values("color"), ["blue"]);
        assert!(s.by_index("nope", "red").is_empty());
        assert_eq!(split_key("a/x"), ("a", "x"));
    }
}
