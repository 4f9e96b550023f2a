//! A bounded map that forgets what was not used lately.

use std::collections::HashMap;
use std::hash::Hash;

/// Holds at most `MAX` entries in two generations. When the young one is full, the old one is dropped.
pub struct Recent<K, V, const MAX: usize> {
    young: HashMap<K, V>,
    old: HashMap<K, V>,
}

impl<K, V, const MAX: usize> Default for Recent<K, V, MAX> {
    fn default() -> Self {
        Recent {
            young: HashMap::new(),
            old: HashMap::new(),
        }
    }
}

impl<K: Eq + Hash, V, const MAX: usize> Recent<K, V, MAX> {
    /// The value of `key`, created if it is missing.
    pub fn entry(&mut self, key: K, create: impl FnOnce() -> V) -> &mut V {
        let known = self.old.remove(&key);
        if self.young.len() >= MAX / 2 && !self.young.contains_key(&key) {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.entry(key).or_insert_with(|| known.unwrap_or_else(create))
    }

    /// The value of `key`. This does not count as a use.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    /// All values, in no order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.young.values().chain(self.old.values())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_flood_of_keys_displaces_only_unused_ones() {
        let mut map = super::Recent::<u32, u32, 8>::default();
        for key in 1..=100 {
            map.entry(key, || 0);
            *map.entry(0, || 0) += 1;
            assert!(map.values().count() <= 8);
        }
        assert_eq!((map.get(&0), map.get(&1)), (Some(&100), None));
    }
}
