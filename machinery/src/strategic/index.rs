//! Finds the items of a list by what identifies them.
use crate::patch::{Budget, Error};
use crate::size::Size;
use serde_json::Value;
use std::collections::HashMap;

/// Bytes of text that are hashed in one step.
const STEP_BYTES: usize = 64;

/// What is compared: the merge key's value of an object, a scalar itself.
pub(super) fn identity<'a>(item: &'a Value, key: &str) -> Option<&'a Value> {
    if key.is_empty() { Some(item) } else { item.get(key) }
}

/// The steps that it takes to look up each item of a list.
pub(super) fn steps(list: &[Value], key: &str) -> usize {
    let sizes = list
        .iter()
        .map(|item| identity(item, key).map(Size::of).unwrap_or_default());
    sizes.map(|size| 1 + size.values + size.text_bytes / STEP_BYTES).sum()
}

/// The first position of each identity in a list.
pub(super) struct Index {
    key: &'static str,
    positions: HashMap<Value, usize>,
}

impl Index {
    pub fn new(list: &[Value], key: &'static str, budget: &mut Budget) -> Result<Index, Error> {
        budget.spend(steps(list, key))?;
        let mut index = Index {
            key,
            positions: HashMap::with_capacity(list.len()),
        };
        for (i, item) in list.iter().enumerate() {
            index.insert(item, i);
        }
        Ok(index)
    }

    /// Records an item's position, unless an earlier item has its identity.
    pub fn insert(&mut self, item: &Value, position: usize) {
        if let Some(id) = identity(item, self.key) {
            self.positions.entry(id.clone()).or_insert(position);
        }
    }

    pub fn position(&self, item: &Value) -> Option<usize> {
        self.positions.get(identity(item, self.key)?).copied()
    }
}
