//! The object that stands for a stored value that cannot be read.

use crate::Kind;
use crate::stored::{self, keys};
use keelson_api_common::keys::KeyValue;
use keelson_machinery::{codec, meta};
use serde_json::{Value, json};

/// The tree that stands for a damaged value: the name in its key, its uid and owners if they can be read, and `why` in
/// the annotation [`meta::DAMAGED_ANNOTATION`].
pub fn placeholder(kind: &Kind, kv: &KeyValue, why: &str) -> Value {
    let (namespace, name) = keys::split(&kv.key, &keys::prefix(kind), kind.namespaced).unwrap_or_default();
    let mut tree = json!({"metadata": {"name": name, "resourceVersion": kv.mod_revision.to_string()}});
    if kind.namespaced {
        meta::set(&mut tree, "namespace", namespace);
    }
    let envelope = codec::unwrap_envelope(&kv.value).ok();
    let salvaged = envelope
        .and_then(|e| codec::metadata_to_value(e.raw))
        .unwrap_or_default();
    for field in ["uid", "ownerReferences"] {
        if let Some(value) = salvaged.get(field) {
            meta::set(&mut tree, field, value.clone());
        }
    }
    meta::set_annotation(&mut tree, meta::DAMAGED_ANNOTATION, why);
    stored::set_gvk(kind, &mut tree);
    tree
}
