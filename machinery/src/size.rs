//! The size of an object as a tree in memory. It is measured on the encoded bytes too, before a tree is built of them.
use crate::codec::wire::{Payload, Records};
use crate::limits::{DEPTH_MAX, MAPS_MAX, TEXT_BYTES_MAX, VALUES_MAX};
use crate::schema::{self, Field, JSON_SCHEMA_PROPS, Kind, Shape, TypeId};
use crate::status::ApiError;
use crate::{codec, resources};
use serde_json::Value;

/// Bytes in memory of a map with up to 11 members, and of a value with its key.
const MAP_BYTES: usize = 700;
const VALUE_BYTES: usize = 100;

/// What a tree consists of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Empty maps count too, since defaults fill them.
    pub maps: usize,
    /// Maps, lists and scalars.
    pub values: usize,
    /// Of keys and strings.
    pub text_bytes: usize,
    /// Levels of maps and lists. It is 0 for encoded bytes, whose parsers bound it.
    pub depth: usize,
}

impl Size {
    /// Measures a tree.
    pub fn of(value: &Value) -> Size {
        let mut size = Size::default();
        size.tree(value, 0);
        size
    }

    /// Measures JSON text, valid or not.
    pub fn of_json(text: &[u8]) -> Size {
        let mut size = Size::default();
        size.json(text);
        size.text_bytes = text.len();
        size
    }

    /// Measures JSON, or protobuf in its envelope. Protobuf is read as `expected`, or else as the envelope's kind.
    pub fn of_encoded(bytes: &[u8], expected: Option<TypeId>) -> Size {
        let Ok(envelope) = codec::unwrap_envelope(bytes) else {
            return Size::of_json(bytes);
        };
        let (group, version) = envelope
            .api_version
            .split_once('/')
            .unwrap_or(("", envelope.api_version));
        let mut size = Size::default();
        if let Some(id) = expected.or_else(|| resources::type_of(group, version, envelope.kind)) {
            size.value(Kind::Message(id), envelope.raw, 0);
        }
        size.text_bytes = bytes.len();
        size
    }

    /// Adds the counts of a part.
    pub fn include(&mut self, part: Size) {
        self.maps += part.maps;
        self.values += part.values;
        self.text_bytes += part.text_bytes;
    }

    /// An estimate of the tree's bytes in memory.
    pub fn memory_bytes(&self) -> usize {
        self.maps * MAP_BYTES + self.values * VALUE_BYTES + self.text_bytes
    }

    /// Whether one of the counts is past its limit.
    pub fn is_excessive(&self) -> bool {
        self.maps > MAPS_MAX || self.values > VALUES_MAX || self.text_bytes > TEXT_BYTES_MAX
    }

    /// Refuses what is past a limit: with 413, or for its depth with 400.
    pub fn check(&self) -> Result<(), ApiError> {
        if self.depth > DEPTH_MAX {
            return Err(ApiError::bad_request(too_deep()));
        }
        let counts = [
            (self.maps, MAPS_MAX, "JSON objects"),
            (self.values, VALUES_MAX, "values"),
            (self.text_bytes, TEXT_BYTES_MAX, "bytes of text"),
        ];
        match counts.into_iter().find(|(count, limit, _)| count > limit) {
            None => Ok(()),
            Some((_, limit, unit)) => Err(ApiError::too_large(format!(
                "Request entity too large: limit is {limit} {unit} in one object, defaults included; shorten its lists, or split it into several objects"
            ))),
        }
    }

    fn tree(&mut self, value: &Value, depth: usize) {
        self.values += 1;
        match value {
            Value::String(text) => self.text_bytes += text.len(),
            Value::Array(items) => {
                self.depth = self.depth.max(depth + 1);
                items.iter().for_each(|item| self.tree(item, depth + 1));
            }
            Value::Object(members) => {
                self.depth = self.depth.max(depth + 1);
                self.maps += 1;
                for (key, member) in members {
                    self.text_bytes += key.len();
                    self.tree(member, depth + 1);
                    let is_empty = member.as_object().is_some_and(serde_json::Map::is_empty);
                    self.maps -= usize::from(is_empty && is_path_element(key.as_bytes()));
                }
            }
            _ => {}
        }
    }

    fn json(&mut self, text: &[u8]) {
        self.values += 1;
        // The last string, if nothing but a colon has followed it.
        let mut key: &[u8] = &[];
        let mut at = 0;
        while at < text.len() {
            match text[at] {
                b'"' => {
                    let start = at + 1;
                    at = start;
                    while at < text.len() && text[at] != b'"' {
                        at += if text[at] == b'\\' { 2 } else { 1 };
                    }
                    key = text.get(start..at).unwrap_or_default();
                }
                byte @ (b',' | b'[' | b'{') => {
                    let is_empty = matches!(text.get(at + 1), Some(b'}' | b']'));
                    self.values += usize::from(!is_empty);
                    self.maps += usize::from(byte == b'{' && !(is_empty && is_path_element(key)));
                    key = &[];
                }
                _ => {}
            }
            at += 1;
        }
    }

    /// One value of a kind. Malformed bytes end the count, as they end decoding.
    fn value(&mut self, kind: Kind, raw: &[u8], depth: usize) {
        self.values += 1;
        let is_composite = matches!(
            kind,
            Kind::Message(_)
                | Kind::Strings
                | Kind::FieldsV1
                | Kind::RawExtension
                | Kind::AnyJson
                | Kind::SchemaOrArray
                | Kind::SchemaOrBool
                | Kind::SchemaOrStrings
        );
        if !is_composite || depth > codec::DEPTH_MAX {
            return;
        }
        self.maps += usize::from(matches!(kind, Kind::Message(_)));
        let mut records = Records::new(raw);
        while !self.is_excessive()
            && let Ok(Some(record)) = records.next_record()
        {
            match (kind, record.tag, record.payload) {
                (Kind::Message(id), tag, payload) => {
                    if let Some(field) = schema::get(id).field_by_tag(tag) {
                        self.field(field, payload, depth + 1);
                    }
                }
                (Kind::RawExtension, _, Payload::Bytes(embedded)) if embedded.starts_with(&codec::MAGIC) => {
                    self.enveloped(embedded, depth + 1);
                }
                (Kind::FieldsV1 | Kind::RawExtension | Kind::AnyJson, _, Payload::Bytes(text)) => self.json(text),
                (Kind::SchemaOrArray | Kind::SchemaOrBool, _, Payload::Bytes(inner))
                | (Kind::SchemaOrStrings, 1, Payload::Bytes(inner)) => {
                    self.value(Kind::Message(JSON_SCHEMA_PROPS), inner, depth + 1);
                }
                _ => self.values += 1,
            }
        }
    }

    /// An object that another holds as protobuf.
    fn enveloped(&mut self, bytes: &[u8], depth: usize) {
        let Ok(envelope) = codec::unwrap_envelope(bytes) else {
            return;
        };
        let (group, version) = envelope
            .api_version
            .split_once('/')
            .unwrap_or(("", envelope.api_version));
        if let Some(id) = resources::type_of(group, version, envelope.kind) {
            self.value(Kind::Message(id), envelope.raw, depth);
        }
    }

    fn field(&mut self, field: &Field, payload: Payload, depth: usize) {
        match (field.shape, field.kind, payload) {
            // Go writes these although they say nothing, and JSON leaves them out.
            (Shape::Single, _, Payload::Bytes([]) | Payload::Varint(0)) if !field.pointer => {}
            (Shape::List, Kind::Int32 | Kind::Int64, Payload::Bytes(packed)) => self.values += packed.len(),
            (Shape::Map, kind, Payload::Bytes(entry)) => {
                let (mut records, mut value) = (Records::new(entry), &[][..]);
                while let Ok(Some(record)) = records.next_record() {
                    if let (2, Payload::Bytes(bytes)) = (record.tag, record.payload) {
                        value = bytes;
                    }
                }
                self.value(kind, value, depth);
            }
            (_, kind, Payload::Bytes(bytes)) => {
                self.value(kind, bytes, depth);
                let is_inlined = field.is_inlined() && field.message().is_some() && depth <= codec::DEPTH_MAX;
                self.maps -= usize::from(is_inlined);
            }
            _ => self.values += 1,
        }
    }
}

/// Whether a key is one of `managedFields`: `f:name`, `k:{…}` or `.`. Its sets have an empty map for each field of the
/// object, and nothing fills those.
fn is_path_element(key: &[u8]) -> bool {
    matches!(key, [b'.'] | [b'f' | b'k' | b'v' | b'i', b':', ..])
}

/// The message for an object that would nest deeper than [`DEPTH_MAX`].
pub(crate) fn too_deep() -> String {
    format!("exceeded max depth: limit is {DEPTH_MAX} levels of nesting in one object; flatten it")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn text_and_tree_have_the_same_counts() {
        let tree = json!({"a": [1, {}, [], {"b": "{[,\"\\"}], "f:c": {".": {}, "f:d": {}}, "e": {}, "g": ["f:h", {}]});
        let (of_tree, of_text) = (Size::of(&tree), Size::of_json(tree.to_string().as_bytes()));
        assert_eq!((of_tree.maps, of_tree.values, of_tree.depth), (6, 14, 3));
        assert_eq!((of_text.maps, of_text.values), (6, 14));
    }

    #[test]
    fn protobuf_is_counted_without_decoding() {
        let id = resources::type_of("", "v1", "Pod").unwrap();
        let pod = json!({
            "metadata": {"labels": {"a": "b"}},
            "spec": {"containers": vec![json!({"args": ["x", "y"]}); 100]},
        });
        let (mut raw, mut bytes) = (Vec::new(), Vec::new());
        codec::value_to_proto(id, &pod, &mut raw).unwrap();
        codec::wrap_envelope("v1", "Pod", &raw, &mut bytes);
        let size = Size::of_encoded(&bytes, None);
        assert!((103..110).contains(&size.maps), "{size:?}");
        assert!((304..320).contains(&size.values), "{size:?}");
    }

    #[test]
    fn the_depth_limit_is_the_parser_s() {
        let nested = |levels| (0..levels).fold(json!(1), |inner, _| json!([inner]));
        for levels in [DEPTH_MAX, DEPTH_MAX + 1] {
            let is_parsed = serde_json::from_str::<Value>(&nested(levels).to_string()).is_ok();
            assert_eq!(Size::of(&nested(levels)).check().is_ok(), is_parsed);
        }
    }
}
