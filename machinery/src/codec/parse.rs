//! From JSON text that this server wrote or stored to a tree.
//!
//! `serde_json`'s own reader of values will not do. It stops at 128 levels, which a value that was within them passes
//! once it stands inside an object, and it gives one key a meaning of its own.
use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

/// How deep the JSON of a stored object may nest, in levels. It bounds the stack of all that walks a tree. A request
/// has at most 128 levels, and so has each piece of JSON text in it.
pub const TREE_DEPTH_MAX: usize = 256;
/// After so many levels a new reader takes over, before `serde_json` reaches its limit.
const LEVELS_PER_READER: usize = 100;

/// The tree of JSON text of at most [`TREE_DEPTH_MAX`] levels.
pub fn parse_tree(json: &[u8]) -> serde_json::Result<Value> {
    parse_subtree(json, 0)
}

/// The same for a value that will stand inside `depth` lists and objects.
pub(super) fn parse_subtree(json: &[u8], depth: usize) -> serde_json::Result<Value> {
    let mut reader = serde_json::Deserializer::from_slice(json);
    let tree = reader.deserialize_any(Level(depth))?;
    reader.end()?;
    Ok(tree)
}

/// Succeeds only if [`parse_tree`] does, and builds no tree. It fails for more than 127 levels.
pub fn check_json(json: &[u8]) -> serde_json::Result<()> {
    serde_json::from_slice::<Checked>(json).map(drop)
}

/// Unlike an ignored value, its numbers, strings and depth are checked.
struct Checked;

impl<'de> Deserialize<'de> for Checked {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_any(Checked)
    }
}

impl<'de> Visitor<'de> for Checked {
    type Value = Checked;
    fn expecting(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        f.write_str("a JSON value")
    }
    fn visit_unit<E>(self) -> Result<Checked, E> {
        Ok(self)
    }
    fn visit_bool<E>(self, _: bool) -> Result<Checked, E> {
        Ok(self)
    }
    fn visit_i64<E>(self, _: i64) -> Result<Checked, E> {
        Ok(self)
    }
    fn visit_u64<E>(self, _: u64) -> Result<Checked, E> {
        Ok(self)
    }
    fn visit_f64<E>(self, _: f64) -> Result<Checked, E> {
        Ok(self)
    }
    fn visit_str<E>(self, _: &str) -> Result<Checked, E> {
        Ok(self)
    }
    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Checked, A::Error> {
        while items.next_element::<Checked>()?.is_some() {}
        Ok(self)
    }
    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Checked, A::Error> {
        while entries.next_entry::<Checked, Checked>()?.is_some() {}
        Ok(self)
    }
}

/// A value inside so many lists and objects.
#[derive(Clone, Copy)]
struct Level(usize);

impl Level {
    fn below<E: Error>(self) -> Result<Level, E> {
        match self.0 {
            TREE_DEPTH_MAX.. => Err(E::custom(format_args!("exceeded max depth of {TREE_DEPTH_MAX}"))),
            depth => Ok(Level(depth + 1)),
        }
    }
}

impl<'de> DeserializeSeed<'de> for Level {
    type Value = Value;
    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Value, D::Error> {
        if !self.0.is_multiple_of(LEVELS_PER_READER) {
            return reader.deserialize_any(self);
        }
        let text = <&RawValue>::deserialize(reader)?.get();
        let mut reader = serde_json::Deserializer::from_slice(text.as_bytes());
        reader.deserialize_any(self).map_err(D::Error::custom)
    }
}

impl<'de> Visitor<'de> for Level {
    type Value = Value;
    fn expecting(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        f.write_str("a JSON value")
    }
    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }
    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }
    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let (below, mut list) = (self.below()?, Vec::new());
        while let Some(item) = items.next_element_seed(below)? {
            list.push(item);
        }
        Ok(Value::Array(list))
    }
    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let (below, mut map) = (self.below()?, Map::new());
        while let Some(key) = entries.next_key::<String>()? {
            map.insert(key, entries.next_value_seed(below)?);
        }
        Ok(Value::Object(map))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_depth_up_to_the_limit_is_read() {
        for depth in 1..=TREE_DEPTH_MAX + 1 {
            for (open, close) in [("[", "]"), ("{\"a\":", "}")] {
                let text = format!("{}1{}", open.repeat(depth), close.repeat(depth));
                let read = parse_tree(text.as_bytes()).ok().map(|tree| tree.to_string());
                assert_eq!(read, (depth <= TREE_DEPTH_MAX).then_some(text), "{depth}");
            }
        }
    }

    #[test]
    fn no_key_is_special() {
        let text = r#"{"$serde_json::private::RawValue":"1"}"#;
        assert_eq!(parse_tree(text.as_bytes()).unwrap().to_string(), text);
    }
}
