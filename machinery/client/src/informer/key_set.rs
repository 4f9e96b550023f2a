//! The keys under one value of an index. Most values, such as an address or an owner, have one key or a few.

use ahash::AHashSet;
use std::sync::Arc;

/// Up to so many keys are searched one by one.
const FEW_MAX: usize = 48;

/// Never empty. Equal keys must be clones of one `Arc`, as those of a store are.
pub(super) enum KeySet {
    One(Arc<str>),
    Few(Vec<Arc<str>>),
    Many(Box<AHashSet<Arc<str>>>),
}

impl KeySet {
    pub fn iter(&self) -> Box<dyn ExactSizeIterator<Item = &Arc<str>> + '_> {
        match self {
            KeySet::One(key) => Box::new(std::iter::once(key)),
            KeySet::Few(keys) => Box::new(keys.iter()),
            KeySet::Many(keys) => Box::new(keys.iter()),
        }
    }

    pub fn insert(&mut self, key: &Arc<str>) {
        match self {
            KeySet::One(known) if Arc::ptr_eq(known, key) => {}
            KeySet::One(known) => *self = KeySet::Few(vec![known.clone(), key.clone()]),
            KeySet::Few(keys) if keys.iter().any(|known| Arc::ptr_eq(known, key)) => {}
            KeySet::Few(keys) if keys.len() < FEW_MAX => {
                keys.reserve_exact(1);
                keys.push(key.clone());
            }
            KeySet::Few(keys) => *self = KeySet::Many(Box::new(keys.drain(..).chain([key.clone()]).collect())),
            KeySet::Many(keys) => drop(keys.insert(key.clone())),
        }
    }

    /// Returns whether that was the last key. The set must then be dropped.
    #[must_use]
    pub fn remove(&mut self, key: &Arc<str>) -> bool {
        match self {
            KeySet::One(known) => Arc::ptr_eq(known, key),
            KeySet::Few(keys) => {
                keys.retain(|known| !Arc::ptr_eq(known, key));
                keys.is_empty()
            }
            KeySet::Many(keys) => keys.remove(key) && keys.is_empty(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_a_set_at_every_size() {
        for size in 1..=FEW_MAX + 2 {
            let mut keys = Vec::from_iter((0..size).map(|n| Arc::<str>::from(format!("{n:02}"))));
            let mut set = KeySet::One(keys[0].clone());
            keys.iter().chain(&keys).for_each(|key| set.insert(key));
            assert!(!set.remove(&"other".into()));
            while !keys.is_empty() {
                let mut held = Vec::from_iter(set.iter().cloned());
                held.sort();
                assert_eq!(held, keys);
                assert_eq!(set.remove(&keys.remove(0)), keys.is_empty());
            }
        }
    }
}
