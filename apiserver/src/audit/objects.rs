//! The bodies of requests and responses as an event shows them.

use crate::endpoints::yaml;
use keelson_machinery::schema::TypeId;
use keelson_machinery::tree::{self, text};
use keelson_machinery::{codec, defaults, resources};
use serde_json::Value;

fn type_of(api_version: &str, kind: &str) -> Option<TypeId> {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    resources::type_of(group, version, kind)
}

fn from_protobuf(api_version: &str, kind: &str, raw: &[u8]) -> Option<Value> {
    let id = type_of(api_version, kind).or_else(|| type_of("meta.k8s.io/v1", kind))?;
    let mut object = codec::proto_to_value(id, raw).ok()?;
    (object["apiVersion"], object["kind"]) = (api_version.into(), kind.into());
    Some(object)
}

/// Decodes a response of this server, whatever its encoding is.
pub fn decode(body: &[u8]) -> Option<Value> {
    match codec::unwrap_envelope(body) {
        Ok(envelope) => from_protobuf(envelope.api_version, envelope.kind, envelope.raw),
        Err(_) => serde_json::from_slice(body)
            .ok()
            .or_else(|| Some(yaml::parse(body).ok()?.0)),
    }
}

/// An object of a built-in kind with its defaults, and with the empty fields that a response would have.
pub fn canonical(object: &Value) -> Option<Value> {
    let (api_version, kind) = (text(&object["apiVersion"]), text(&object["kind"]));
    let (mut defaulted, mut raw, id) = (object.clone(), Vec::new(), type_of(api_version, kind)?);
    defaults::apply_type(id, &mut defaulted);
    codec::value_to_proto(id, &defaulted, &mut raw).ok()?;
    from_protobuf(api_version, kind, &raw)
}

fn omit_managed_fields(object: &mut Value) {
    tree::remove(object, "metadata", "managedFields");
    for (list, place) in [("items", ""), ("rows", "/object")] {
        let entries = object.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for entry in entries.filter_map(|entry| entry.pointer_mut(place)) {
            tree::remove(entry, "metadata", "managedFields");
        }
    }
}

/// An object, a list or a Table as compact JSON.
pub fn object_text(mut object: Value, omits_managed_fields: bool) -> Vec<u8> {
    if omits_managed_fields {
        omit_managed_fields(&mut object);
    }
    let mut text = Vec::new();
    codec::value_to_json(&object, &mut text);
    // Embedded raw JSON may bring white space, and an event must stay on one line.
    text.retain(|byte| !matches!(byte, b'\n' | b'\r'));
    text
}
