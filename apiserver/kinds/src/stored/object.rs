//! Stored bytes and the little of them that selection needs.
use crate::custom::Custom;
use crate::standard::scalar_at;
use crate::stored::{self, damaged};
use crate::{Kind, Representation};
use bytes::Bytes;
use keelson_api_common::keys::{KeyValue, Revision};
use keelson_machinery::codec::{self, SlimMeta};
use keelson_machinery::status::ApiError;
use keelson_machinery::structural::served_as_stored;
use keelson_machinery::tree::{entries, text};
use keelson_machinery::{meta, resources};
use parking_lot::Mutex;
use serde_json::Value;
use smallvec::SmallVec;

/// An object as it is held: its bytes and a slim header, never a tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The `k8s\0` envelope without resourceVersion; of a custom kind the JSON that clients get, but for its digits.
    pub value: Bytes,
    pub revision: Revision,
    pub key: Bytes,
    pub meta: SlimMeta,
    /// The stored value cannot be read, and `value` is a placeholder.
    pub is_damaged: bool,
    /// Of custom kinds.
    custom: Option<Box<CustomFacts>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct CustomFacts {
    /// Where the digits of the resourceVersion go.
    version_at: usize,
    /// Values of the kind's selectable fields, in its order.
    fields: Vec<String>,
}

impl Object {
    /// An object that every list and watch can send: a damaged value becomes a placeholder. That has `last_uid`, the
    /// uid of the version before it, if its own cannot be read.
    pub fn load(kind: &Kind, kv: &KeyValue, last_uid: &str) -> Object {
        let read = match kind.custom() {
            Some(custom) => Object::load_custom(kind, custom, kv),
            None => Object::load_built_in(kind, kv),
        };
        read.unwrap_or_else(|error| {
            tracing::error!(key = ?String::from_utf8_lossy(&kv.key), %error, "a stored object cannot be read");
            let mut tree = damaged::placeholder(kind, kv, &error.to_string());
            if meta::uid(&tree).is_empty() && !last_uid.is_empty() {
                meta::set(&mut tree, "uid", last_uid);
            }
            let object = match kind.custom() {
                Some(custom) => Object::of_custom_tree(custom, kv, &tree),
                // Metadata that was read or built here always encodes.
                None => Object::new(
                    kv,
                    slim(&tree),
                    stored::to_bytes(kind, tree).unwrap_or_default().into(),
                    None,
                ),
            };
            Object {
                is_damaged: true,
                ..object
            }
        })
    }

    fn new(kv: &KeyValue, meta: SlimMeta, value: Bytes, custom: Option<CustomFacts>) -> Object {
        Object {
            value,
            revision: kv.mod_revision,
            key: Bytes::copy_from_slice(&kv.key),
            meta,
            is_damaged: false,
            custom: custom.map(Box::new),
        }
    }

    /// JSON, which an upstream server may have stored, becomes an envelope first.
    fn load_built_in(kind: &Kind, kv: &KeyValue) -> Result<Object, codec::Error> {
        let value = if kv.value.starts_with(&codec::MAGIC) {
            // A copy of its own: what the store hands out is often a slice of a much larger answer.
            Bytes::copy_from_slice(&kv.value)
        } else {
            from_json(&kv.value)?
        };
        stored::check(kind, &value)?;
        let mut meta = codec::slim_meta(codec::unwrap_envelope(&value)?.raw)?;
        meta.labels.shrink_to_fit();
        Ok(Object::new(kv, meta, value, None))
    }

    fn load_custom(kind: &Kind, custom: &Custom, kv: &KeyValue) -> Result<Object, codec::Error> {
        // Most objects are stored as they are served.
        if custom.definition.selectable_fields.is_empty()
            && let Ok(schema) = custom.schema()
            && let Some(s) = served_as_stored(schema, &kind.api_version(), &kind.kind, &kv.value)
        {
            // That has skipped what the schema leaves free.
            codec::check_json(&kv.value).or_else(|_| stored::check(kind, &kv.value))?;
            let facts = CustomFacts {
                version_at: s.version_at,
                fields: Vec::new(),
            };
            return Ok(Object::new(kv, s.meta, s.text.into(), Some(facts)));
        }
        let tree = stored::decode(kind, &kv.value, kv.mod_revision).map_err(|e| codec::Error::Decode(e.message))?;
        Ok(Object::of_custom_tree(custom, kv, &tree))
    }

    fn of_custom_tree(custom: &Custom, kv: &KeyValue, tree: &Value) -> Object {
        let mut value = Vec::with_capacity(kv.value.len() + 64);
        let paths = custom.definition.selectable_fields.iter();
        let facts = CustomFacts {
            version_at: codec::custom_to_json_with_gap(tree, &mut value),
            fields: paths.map(|p| scalar_at(tree, p)).collect(),
        };
        Object::new(kv, slim(tree), value.into(), Some(facts))
    }

    /// Appends the JSON of a custom object, which needs no more than its resourceVersion.
    pub fn put_custom_json(&self, out: &mut Vec<u8>) {
        let at = self.custom.as_ref().map_or(0, |c| c.version_at);
        let (before, after) = self.value.split_at_checked(at).unwrap_or_default();
        out.extend_from_slice(before);
        out.extend_from_slice(self.revision.to_string().as_bytes());
        out.extend_from_slice(after);
    }

    /// The tree in the version of `kind`.
    pub fn tree(&self, kind: &Kind) -> Result<Value, ApiError> {
        if self.custom.is_none() {
            return stored::decode(kind, &self.value, self.revision);
        }
        let Ok(mut tree) = codec::parse_tree(&self.value) else {
            // The sets of `managedFields` are no part of the tree that loading has checked.
            return stored::decode(kind, &self.value, self.revision);
        };
        meta::set(&mut tree, "resourceVersion", self.revision.to_string());
        Ok(tree)
    }

    /// The message inside the envelope; empty when there is none, which loading rules out.
    pub fn raw(&self) -> &[u8] {
        codec::unwrap_envelope(&self.value).map(|e| e.raw).unwrap_or_default()
    }

    pub fn label(&self, key: &str) -> Option<&str> {
        self.meta.labels.iter().find(|(k, _)| k == key).map(|(_, v)| v.as_str())
    }

    /// The same state under another revision (what a Deleted event carries).
    pub fn at(&self, revision: Revision) -> Object {
        Object {
            revision,
            ..self.clone()
        }
    }

    /// Bytes that holding it costs, about.
    pub fn size_bytes(&self) -> usize {
        self.value.len() + self.key.len() + size_of::<Object>()
    }
}

fn slim(tree: &Value) -> SlimMeta {
    let labels = entries(&tree["metadata"]["labels"]).map(|(k, v)| (k.clone(), text(v).to_owned()));
    SlimMeta {
        name: meta::name(tree).to_owned(),
        namespace: meta::namespace(tree).to_owned(),
        uid: meta::uid(tree).to_owned(),
        labels: labels.collect(),
        deletion_timestamp: !text(&tree["metadata"]["deletionTimestamp"]).is_empty(),
    }
}

fn from_json(value: &[u8]) -> Result<Bytes, codec::Error> {
    let tree: serde_json::Value =
        serde_json::from_slice(value).map_err(|e| codec::Error::Decode(format!("stored JSON: {e}")))?;
    let text = |k: &str| tree.get(k).and_then(|v| v.as_str()).unwrap_or_default();
    let (api_version, kind) = (text("apiVersion"), text("kind"));
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let unknown = || codec::Error::UnknownKind(format!("{api_version} {kind}"));
    let id = resources::type_of(group, version, kind).ok_or_else(unknown)?;
    let (mut raw, mut out) = (Vec::new(), Vec::new());
    codec::value_to_proto(id, &tree, &mut raw)?;
    codec::wrap_envelope(api_version, kind, &raw, &mut out);
    Ok(out.into())
}

/// A field that a selector names, as upstream's `ToSelectableFields` of the kind says it.
pub fn field(kind: &Kind, object: &Object, path: &str) -> String {
    let stored = match path {
        "metadata.name" => return object.meta.name.clone(),
        "metadata.namespace" => return object.meta.namespace.clone(),
        _ => match &kind.representation {
            Representation::BuiltIn { stored, .. } => *stored,
            Representation::Custom(custom) => {
                let at = custom.definition.selectable_fields.iter().position(|p| p == path);
                let fields = object.custom.as_ref().map_or(&[][..], |c| &c.fields);
                return at.and_then(|i| fields.get(i)).cloned().unwrap_or_default();
            }
        },
    };
    let read = |path: &str| {
        let path: SmallVec<[&str; 4]> = path.split('.').collect();
        // Damage inside an object that was loaded: it is selected as if the field were not there.
        codec::field_at(stored, object.raw(), &path).unwrap_or_default()
    };
    let places = kind.strategy().stored_paths(path);
    let mut values = places.iter().map(|p| read(p));
    values.find(|v| !v.is_empty()).unwrap_or_default()
}

/// Encoded forms of one watch event, made by whoever asks first and shared by all watchers.
#[derive(Debug, Default)]
pub struct Encodings(Mutex<SmallVec<[(EncodingKey, Bytes); 2]>>);

/// What distinguishes encoded forms of one event: the id of the served kind and the caller's own mark of the format.
pub type EncodingKey = (u64, u32);

impl Encodings {
    /// `encode` runs under a lock of this event alone, so that it runs once.
    pub fn get_or_encode<E>(&self, key: EncodingKey, encode: impl FnOnce() -> Result<Bytes, E>) -> Result<Bytes, E> {
        let mut forms = self.0.lock();
        if let Some((_, bytes)) = forms.iter().find(|(k, _)| *k == key) {
            return Ok(bytes.clone());
        }
        let bytes = encode()?;
        forms.push((key, bytes.clone()));
        Ok(bytes)
    }
}
