//! One copy of a value that many objects have, as the pods of a ReplicaSet have their labels.

use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{Arc, Weak};

/// Such objects are written at about the same time, and are neighbours in a list.
const SLOTS: usize = 2048;

/// Knows the values that it has seen lately, and keeps none of them alive.
#[derive(Debug)]
pub struct Interner<T> {
    slots: Vec<Weak<T>>,
    hasher: RandomState,
}

impl<T> Default for Interner<T> {
    fn default() -> Self {
        Interner {
            slots: Vec::new(),
            hasher: RandomState::new(),
        }
    }
}

impl<T: Eq + Hash> Interner<T> {
    /// An equal value from before, or else this one.
    pub fn intern(&mut self, value: T) -> Arc<T> {
        self.slots.resize_with(SLOTS, Weak::new);
        let slot = &mut self.slots[self.hasher.hash_one(&value) as usize % SLOTS];
        slot.upgrade().filter(|known| **known == value).unwrap_or_else(|| {
            let value = Arc::new(value);
            *slot = Arc::downgrade(&value);
            value
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_values_are_shared() {
        let mut interner = Interner::default();
        let pairs = Vec::from_iter((0..2 * SLOTS).map(|n| [interner.intern(n), interner.intern(n)]));
        for (n, [first, second]) in pairs.iter().enumerate() {
            assert!(**first == n && Arc::ptr_eq(first, second) && Arc::strong_count(first) == 2);
        }
    }
}
