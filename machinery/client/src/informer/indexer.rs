//! The objects behind a [`super::Store`], by key and by index. The store documents what each read returns.
use super::entry::Entry;
use super::erased::Stored;
use super::key_set::KeySet;
use crate::reflector::Unreadable;
use ahash::AHashMap;
use parking_lot::RwLock;
use std::any::Any;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

type IndexFn = Box<dyn Fn(&dyn Any) -> Vec<String> + Send + Sync>;

#[derive(Clone, Default)]
pub(super) struct Indexer {
    inner: Arc<RwLock<Inner>>,
}

#[derive(Default)]
struct Inner {
    /// Ordered, so that a namespace is a range and lists come in a stable order.
    objects: BTreeMap<Arc<str>, Entry>,
    indexes: Vec<Index>,
    unreadable: BTreeMap<String, Arc<Unreadable>>,
    revisits: usize,
}

struct Index {
    name: &'static str,
    of: IndexFn,
    keys: AHashMap<Box<str>, KeySet>,
}

impl Indexer {
    pub fn get(&self, key: &str) -> Option<Stored> {
        let entry = self.inner.read().objects.get(key)?.clone();
        entry.read(1)
    }
    pub fn contains(&self, key: &str) -> bool {
        self.inner.read().objects.contains_key(key)
    }
    pub fn list(&self) -> Vec<Stored> {
        read_all(&self.entries())
    }

    fn entries(&self) -> Vec<Entry> {
        self.inner.read().objects.values().cloned().collect()
    }
    pub fn keys(&self) -> Vec<Arc<str>> {
        self.inner.read().objects.keys().cloned().collect()
    }
    /// All entries, for a handler that comes late.
    pub fn revisit(&self) -> Vec<Entry> {
        let entries = self.entries();
        self.inner.write().revisits += entries.len();
        entries
    }
    pub fn revisits(&self) -> usize {
        self.inner.read().revisits
    }
    pub fn len(&self) -> usize {
        self.inner.read().objects.len()
    }

    pub fn list_namespace(&self, namespace: &str) -> Vec<Stored> {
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
    pub fn unreadable(&self) -> Vec<Arc<Unreadable>> {
        self.inner.read().unreadable.values().cloned().collect()
    }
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
    pub fn get_unreadable(&self, key: &str) -> Option<Arc<Unreadable>> {
        self.inner.read().unreadable.get(key).cloned()
    }
    pub fn by_index(&self, index: &str, value: &str) -> Vec<Stored> {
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
    pub fn count_by_index(&self, index: &str, value: &str) -> usize {
        let inner = self.inner.read();
        let keys = inner
            .indexes
            .iter()
            .find(|i| i.name == index)
            .and_then(|i| i.keys.get(value));
        keys.map_or(0, |keys| keys.iter().len())
    }

    pub fn index_values(&self, index: &str) -> Vec<String> {
        let inner = self.inner.read();
        let ix = inner.indexes.iter().find(|i| i.name == index);
        ix.map(|i| i.keys.keys().map(ToString::to_string).collect())
            .unwrap_or_default()
    }

    pub fn add_index(&self, name: &'static str, of: IndexFn) {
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
            index.insert(key, index.values(entry.peek().as_ref()));
        }
        inner.revisits += inner.objects.len();
        inner.indexes.push(index);
    }

    /// Puts an object in and returns what was there.
    pub fn put(&self, key: &str, entry: Entry) -> Option<Stored> {
        let o = entry.peek()?;
        let mut inner = self.inner.write();
        let inner = &mut *inner;
        let (key, old) = match inner.objects.get_key_value(key) {
            Some((k, old)) => (k.clone(), old.peek()),
            None => (Arc::from(key), None),
        };
        for index in &mut inner.indexes {
            let (before, after) = (index.values(old.as_ref()), index.values(Some(&o)));
            if before != after {
                index.remove(&key, before);
                index.insert(&key, after);
            }
        }
        inner.objects.insert(key, entry);
        old
    }
    /// Marks a key as unreadable, or as not so. Returns whether it was or is marked.
    pub fn set_unreadable(&self, key: &str, object: Option<Arc<Unreadable>>) -> bool {
        let marks = &mut self.inner.write().unreadable;
        match object {
            Some(object) => {
                marks.insert(key.to_owned(), object);
                true
            }
            None => marks.remove(key).is_some(),
        }
    }
    pub fn remove(&self, key: &str) -> Option<Stored> {
        let mut inner = self.inner.write();
        let inner = &mut *inner;
        let (key, old) = inner.objects.remove_entry(key)?;
        let old = old.peek()?;
        for index in &mut inner.indexes {
            index.remove(&key, index.values(Some(&old)));
        }
        Some(old)
    }
}

/// Outside the store's lock: it may decode them.
fn read_all(entries: &[Entry]) -> Vec<Stored> {
    entries.iter().filter_map(|entry| entry.read(entries.len())).collect()
}

impl Index {
    fn values(&self, object: Option<&Stored>) -> Vec<String> {
        object.map(|object| (self.of)(&**object)).unwrap_or_default()
    }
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
