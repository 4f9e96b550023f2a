//! Request bodies.

use keelson_machinery::resources::{self, Resource};
use keelson_machinery::{codec, strict};
use serde_json::Value;

/// The first byte chooses the kind.
fn split(input: &[u8]) -> Option<(&'static Resource, &[u8])> {
    let (first, rest) = input.split_first()?;
    let all = resources::all();
    Some((&all[usize::from(*first) % all.len()], rest))
}

/// What can be encoded for storage can be read again, as a tree and as JSON.
fn stores(kind: &Resource, object: &Value) {
    let (mut stored, mut text) = (Vec::new(), Vec::new());
    if codec::value_to_proto(kind.type_id, object, &mut stored).is_ok() {
        codec::proto_to_value(kind.type_id, &stored).expect("a stored object decodes");
        codec::proto_to_json(kind.type_id, &stored, None, Some(1), &mut text).expect("a stored object prints");
        serde_json::from_slice::<&serde_json::value::RawValue>(&text).expect("it prints as JSON");
    }
}

/// A JSON body of a built-in kind and of a custom one. What is accepted can be read.
pub fn json(input: &[u8]) {
    let Some((kind, body)) = split(input) else { return };
    if let Ok((object, _)) = strict::parse_json(kind.type_id, body) {
        stores(kind, &object);
    }
    if let Ok((object, _)) = strict::parse_custom_json(body) {
        let mut text = Vec::new();
        codec::value_to_json(&object, &mut text);
        strict::parse_custom_json(&text).expect("a custom object decodes again");
    }
}

/// A protobuf body, with and without its envelope. What is accepted can be read.
pub fn protobuf(input: &[u8]) {
    let Some((kind, body)) = split(input) else { return };
    let raw = codec::unwrap_envelope(body).map_or(body, |envelope| envelope.raw);
    let _ = codec::slim_meta(raw);
    let _ = codec::field_at(kind.type_id, raw, &["spec", "nodeName"]);
    let _ = codec::splice_resource_version(raw, 1, &mut Vec::new());
    let _ = codec::proto_to_json(kind.type_id, raw, None, None, &mut Vec::new());
    let is_readable = codec::check_readable(kind.type_id, raw).is_ok();
    match codec::proto_to_value(kind.type_id, raw) {
        Ok(object) => stores(kind, &object),
        Err(error) => assert!(!is_readable, "the check has passed what cannot be read: {error}"),
    }
}

/// YAML. What is read is written so that it reads the same.
pub fn yaml(input: &[u8]) {
    if let Ok(value) = keelson_yaml::parse(input) {
        let text = keelson_yaml::to_string(&value).expect("a tree is written");
        assert_eq!(keelson_yaml::parse(text.as_bytes()), Ok(value));
    }
}
