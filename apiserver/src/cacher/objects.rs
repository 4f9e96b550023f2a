//! The objects of a kind at one revision, by key and by their indexed field. A clone copies two pointers.

use super::select::Selection;
use bytes::Bytes;
use imbl::OrdMap;
use keelson_kinds::stored::object::Object;
use std::ops::Bound;
use std::sync::Arc;

#[derive(Clone, Default)]
pub(super) struct Objects {
    by_key: OrdMap<Bytes, Arc<Object>>,
    /// Damaged objects stand under `None`: any value may be theirs.
    by_index: OrdMap<IndexKey, Arc<Object>>,
}

type IndexKey = (Option<Arc<str>>, Bytes);

/// Objects in the order of their keys.
pub(super) type Candidates<'a> = Box<dyn Iterator<Item = &'a Arc<Object>> + Send + 'a>;

fn index_key(object: &Object) -> Option<IndexKey> {
    (object.is_damaged || object.indexed.is_some()).then(|| (object.indexed.clone(), object.key.clone()))
}

impl Objects {
    pub fn get(&self, key: &[u8]) -> Option<&Arc<Object>> {
        self.by_key.get(key)
    }

    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    /// All that are not damaged.
    pub fn readable(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.by_key.values().filter(|object| !object.is_damaged)
    }

    /// Returns the object that had its key.
    pub fn insert(&mut self, object: Arc<Object>) -> Option<Arc<Object>> {
        let (before, place) = (
            self.by_key.insert(object.key.clone(), object.clone()),
            index_key(&object),
        );
        if let Some(left) = before
            .as_deref()
            .and_then(index_key)
            .filter(|old| Some(old) != place.as_ref())
        {
            self.by_index.remove(&left);
        }
        if let Some(place) = place {
            self.by_index.insert(place, object);
        }
        before
    }

    pub fn remove(&mut self, key: &[u8]) -> Option<Arc<Object>> {
        let before = self.by_key.remove(key)?;
        if let Some(place) = index_key(&before) {
            self.by_index.remove(&place);
        }
        Some(before)
    }

    /// The objects from the key `start` on that `selection` may match.
    pub fn candidates(&self, selection: &Selection, start: &[u8]) -> Candidates<'_> {
        let (start, end) = (Bytes::copy_from_slice(start), selection.end());
        if start >= end {
            return Box::new(std::iter::empty());
        }
        let Some(value) = selection.indexed() else {
            let range = (Bound::Included(start), Bound::Excluded(end));
            return Box::new(self.by_key.range(range).map(|(_, object)| object));
        };
        let under = |value: Option<Arc<str>>| {
            let range = (value.clone(), start.clone())..(value, end.clone());
            self.by_index.range(range).map(|(_, object)| object).peekable()
        };
        let (mut known, mut damaged) = (under(Some(value.into())), under(None));
        Box::new(std::iter::from_fn(move || {
            let is_first = |object: &&Arc<Object>| known.peek().is_none_or(|next| object.key < next.key);
            damaged.next_if(is_first).or_else(|| known.next())
        }))
    }
}
