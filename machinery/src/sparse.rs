//! Looks up members of objects that lack most of the names that they are asked for.
//!
//! A node of a schema has about three of fifty keywords, and validation asks for each of them several times.

use serde_json::Value;
use std::ops::Index;

/// A larger object would set most bits of the filter anyway.
const FILTERED_MEMBERS_MAX: usize = 16;

/// A Bloom filter of the names in one object.
#[derive(Clone, Copy)]
pub struct NameFilter(u64);

impl NameFilter {
    /// The filter that rules out no name, and so fits every object.
    pub const ANY: NameFilter = NameFilter(u64::MAX);

    /// Returns the filter of an object. Any other value has no names.
    pub fn of(value: &Value) -> NameFilter {
        match value {
            Value::Object(members) if members.len() > FILTERED_MEMBERS_MAX => NameFilter::ANY,
            Value::Object(members) => NameFilter(members.keys().fold(0, |bits, name| bits | bit_of(name))),
            _ => NameFilter(0),
        }
    }

    /// Returns `value[name]`. The filter must be that of `value`.
    #[inline]
    pub fn get<'v>(self, value: &'v Value, name: &str) -> &'v Value {
        if self.0 & bit_of(name) == 0 {
            return &Value::Null;
        }
        &value[name]
    }
}

/// Returns the bit of a name. For a literal, the compiler computes it.
#[inline]
fn bit_of(name: &str) -> u64 {
    let first = name.as_bytes().first().copied().unwrap_or_default();
    1 << (name.len().wrapping_mul(7).wrapping_add(usize::from(first)) % 64)
}

/// A value with the filter of its names. It is indexed like the value.
#[derive(Clone, Copy)]
pub struct SparseObject<'v> {
    value: &'v Value,
    filter: NameFilter,
}

impl<'v> SparseObject<'v> {
    pub fn new(value: &'v Value) -> Self {
        SparseObject {
            value,
            filter: NameFilter::of(value),
        }
    }
}

impl Index<&str> for SparseObject<'_> {
    type Output = Value;

    #[inline]
    fn index(&self, name: &str) -> &Value {
        self.filter.get(self.value, name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema;
    use serde_json::json;

    #[test]
    fn it_finds_what_the_value_has() {
        let keywords = schema::get(schema::JSON_SCHEMA_PROPS).fields.iter();
        let names: Vec<&str> = keywords.map(|field| field.json).chain(["", "\0default", "é"]).collect();
        let objects = (1..=names.len())
            .flat_map(|count| names.windows(count))
            .map(|present| Value::from_iter(present.iter().map(|name| (*name, *name))));
        for value in objects.chain([json!(null), json!({}), json!(["type"]), json!("type")]) {
            let sparse = SparseObject::new(&value);
            for name in &names {
                assert_eq!(sparse[name], value[name], "{name:?} in {value}");
            }
        }
    }
}
