//! Parts of objects that are held once, however many objects have them.

use parking_lot::Mutex;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error};
use serde_json::value::RawValue;
use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Weak};

/// A value that is shared with all others that were read from the same JSON text.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Shared<T>(Arc<T>);

#[derive(Default)]
struct Table {
    values: HashMap<(TypeId, Box<str>), Weak<dyn Any + Send + Sync>>,
    /// Entries of dropped values are removed whenever the table has doubled.
    bytes: usize,
    bytes_after_sweep: usize,
}

static TABLE: LazyLock<Mutex<Table>> = LazyLock::new(Mutex::default);

impl<'de, T: DeserializeOwned + Send + Sync + 'static> Deserialize<'de> for Shared<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let key = (TypeId::of::<T>(), Box::<str>::from(Box::<RawValue>::deserialize(from)?));
        let known = TABLE.lock().values.get(&key).and_then(Weak::upgrade);
        if let Some(Ok(value)) = known.map(Arc::downcast) {
            return Ok(Shared(value));
        }
        let value = Arc::new(serde_json::from_str::<T>(&key.1).map_err(D::Error::custom)?);
        TABLE.lock().insert(key, Arc::<T>::downgrade(&value));
        Ok(Shared(value))
    }
}

impl Table {
    fn insert(&mut self, key: (TypeId, Box<str>), value: Weak<dyn Any + Send + Sync>) {
        self.bytes += key.1.len();
        self.values.insert(key, value);
        if self.bytes > 2 * self.bytes_after_sweep {
            self.values.retain(|_, value| value.strong_count() > 0);
            self.bytes = self.values.keys().map(|(_, text)| text.len()).sum();
            self.bytes_after_sweep = self.bytes;
        }
    }
}

impl<T> std::ops::Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<'a, T> IntoIterator for &'a Shared<Vec<T>> {
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_texts_share_a_value_and_dropped_ones_leave_the_table() {
        let read = |n: u32| serde_json::from_str::<Shared<Vec<u32>>>(&format!("[{n}]")).unwrap();
        let kept = read(0);
        (1..10_000).for_each(|n| assert_eq!(*read(n), [n]));
        assert!(Arc::ptr_eq(&kept.0, &read(0).0));
        assert!(TABLE.lock().values.len() < 5_000);
    }
}
