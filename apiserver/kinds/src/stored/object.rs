//! Stored bytes and the little of them that selection needs.
use super::digest::Digest;
use super::labels::Labels;
use crate::custom::Custom;
use crate::standard::scalar_at;
use crate::stored::{self, damaged};
use crate::{Kind, Representation};
use bytes::Bytes;
use keelson_api_common::keys::{KeyValue, Revision};
use keelson_machinery::codec::Projection;
use keelson_machinery::codec::{self, SlimMeta};
use keelson_machinery::packed::Packed;
use keelson_machinery::status::ApiError;
use keelson_machinery::structural::served_as_stored;
use keelson_machinery::tree::{entries, text};
use keelson_machinery::{meta, resources};
use parking_lot::Mutex;
use serde_json::Value;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::cell::OnceCell;
use std::sync::Arc;

/// An object as it is held: its bytes and a slim header, never a tree.
#[derive(Clone, Debug)]
pub struct Object {
    /// The `k8s\0` envelope without resourceVersion; of a custom kind the JSON that clients get, but for its digits.
    pub value: Packed,
    pub revision: Revision,
    pub key: Bytes,
    pub meta: Meta,
    /// Of built-in kinds.
    pub lengths: codec::Lengths,
    /// The value of the kind's indexed field, if it has one and the object is not damaged.
    pub indexed: Option<Arc<str>>,
    /// The stored value cannot be read, and `value` is a placeholder.
    pub is_damaged: bool,
    pub digest: Digest,
    /// Of custom kinds.
    custom: Option<Box<CustomFacts>>,
}

// With the counts of its `Arc` it must fit a block of 224 bytes: the next size is 256.
const _: () = assert!(size_of::<Object>() <= 208);

/// What a cache keeps of [`SlimMeta`].
#[derive(Clone, Debug)]
pub struct Meta {
    pub name: Arc<str>,
    pub namespace: Arc<str>,
    pub uid: Arc<str>,
    pub labels: Labels,
    pub deletion_timestamp: bool,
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
        let read = read.map(|mut object| {
            let path = kind.strategy().indexed_field();
            object.indexed = path.map(|path| Fields::new(kind, &object).get(path).into());
            object
        });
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
                digest: Digest::default(),
                ..object
            }
        })
    }

    fn new(kv: &KeyValue, meta: SlimMeta, value: Bytes, custom: Option<CustomFacts>) -> Object {
        let envelope = custom.is_none().then(|| codec::unwrap_envelope(&value).ok()).flatten();
        let digest = match custom {
            Some(_) => Digest::from_json(&value),
            None => Digest::default(),
        };
        Object {
            lengths: envelope
                .and_then(|envelope| codec::Lengths::new(envelope.raw).ok())
                .unwrap_or_default(),
            value: value.into(),
            indexed: None,
            revision: kv.mod_revision,
            key: Bytes::copy_from_slice(&kv.key),
            meta: Meta {
                labels: Labels::new(&meta.labels),
                name: meta.name.into(),
                namespace: meta.namespace.into(),
                uid: meta.uid.into(),
                deletion_timestamp: meta.deletion_timestamp,
            },
            is_damaged: false,
            digest,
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
        let meta = stored::check_envelope(kind, &value)?;
        let digest = Digest::new(kind, &meta.name, codec::unwrap_envelope(&value)?.raw);
        Ok(Object {
            digest,
            ..Object::new(kv, meta, value, None)
        })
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
        let value = self.value.unpack();
        let (before, after) = value.split_at_checked(at).unwrap_or_default();
        out.extend_from_slice(before);
        out.extend_from_slice(self.revision.to_string().as_bytes());
        out.extend_from_slice(after);
    }

    /// The tree in the version of `kind`.
    pub fn tree(&self, kind: &Kind) -> Result<Value, ApiError> {
        let value = self.value.unpack();
        if self.custom.is_none() {
            return stored::decode(kind, &value, self.revision);
        }
        let Ok(mut tree) = codec::parse_tree(&value) else {
            // The sets of `managedFields` are no part of the tree that loading has checked.
            return stored::decode(kind, &value, self.revision);
        };
        meta::set(&mut tree, "resourceVersion", self.revision.to_string());
        Ok(tree)
    }

    /// Some fields of an object of a built-in kind, without `apiVersion`, `kind` and resourceVersion. One that is stored in
    /// another version comes whole.
    pub fn project(&self, kind: &Kind, fields: &Projection) -> Result<Value, ApiError> {
        match kind.served_as_stored() {
            Some(id) => codec::project_to_value(id, &self.raw(), Some(fields)).map_err(|e| stored::damaged(kind, &e)),
            None => self.tree(kind),
        }
    }

    /// The message inside the envelope; empty when there is none, which loading rules out.
    pub fn raw(&self) -> Bytes {
        let value = self.value.unpack();
        codec::unwrap_envelope(&value)
            .map(|e| value.slice_ref(e.raw))
            .unwrap_or_default()
    }

    pub fn label(&self, key: &str) -> Option<&str> {
        self.meta.labels.iter().find(|(k, _)| *k == key).map(|(_, v)| v)
    }

    /// The same state under another revision (what a Deleted event carries).
    pub fn at(&self, revision: Revision) -> Object {
        Object {
            revision,
            ..self.clone()
        }
    }

    /// Replaces its key and its names by those of an earlier version, where they are equal. A cache's history holds
    /// several versions of an object, and these would be a quarter of each.
    pub fn share_names_with(&mut self, earlier: &Object) {
        fn share<T: Clone + PartialEq>(own: &mut T, earlier: &T) {
            if own == earlier {
                *own = earlier.clone();
            }
        }
        share(&mut self.key, &earlier.key);
        share(&mut self.meta.name, &earlier.meta.name);
        share(&mut self.meta.namespace, &earlier.meta.namespace);
        share(&mut self.meta.uid, &earlier.meta.uid);
        share(&mut self.indexed, &earlier.indexed);
    }

    /// Bytes that holding it costs, about.
    pub fn size_bytes(&self) -> usize {
        self.value.held_bytes() + 2 * self.key.len() + self.meta.labels.size_bytes() + size_of::<Object>()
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
    let tree = super::beta_definitions::to_v1(tree);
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

/// The fields of one object that a selector may name, as upstream's `ToSelectableFields` of the kind has them.
pub struct Fields<'a> {
    kind: &'a Kind,
    object: &'a Object,
    /// Unpacked once for all terms, and only if one needs it.
    raw: OnceCell<Bytes>,
}

impl<'a> Fields<'a> {
    /// Reads nothing yet.
    pub fn new(kind: &'a Kind, object: &'a Object) -> Self {
        Fields {
            kind,
            object,
            raw: OnceCell::new(),
        }
    }

    /// The value at `path`; empty if there is none.
    pub fn get(&self, path: &str) -> Cow<'a, str> {
        let Fields { kind, object, .. } = *self;
        let stored = match (path, &object.indexed, &kind.representation) {
            ("metadata.name", ..) => return (&*object.meta.name).into(),
            ("metadata.namespace", ..) => return (&*object.meta.namespace).into(),
            (_, Some(value), _) if kind.strategy().indexed_field() == Some(path) => return Cow::Borrowed(value),
            (.., Representation::BuiltIn { stored, .. }) => *stored,
            (.., Representation::Custom(custom)) => {
                let at = custom.definition.selectable_fields.iter().position(|p| p == path);
                let fields = object.custom.as_ref().map_or(&[][..], |c| &c.fields);
                return at.and_then(|i| fields.get(i)).map_or("", String::as_str).into();
            }
        };
        let read = |path: &str| {
            let path: SmallVec<[&str; 4]> = path.split('.').collect();
            // Damage inside an object that was loaded: it is selected as if the field were not there.
            codec::field_at(stored, self.raw.get_or_init(|| object.raw()), &path).unwrap_or_default()
        };
        let places = kind.strategy().stored_paths(path);
        places
            .iter()
            .map(|p| read(p))
            .find(|v| !v.is_empty())
            .unwrap_or_default()
            .into()
    }
}

/// Encoded forms of one watch event, made by whoever asks first and shared by all watchers.
#[derive(Debug, Default)]
pub struct Encodings(Mutex<SmallVec<[(EncodingKey, Bytes); 2]>>);

/// What distinguishes encoded forms of one event: the id of the served kind and the caller's own mark of the format.
pub type EncodingKey = (u64, u64);

impl Encodings {
    /// Drops all encoded forms. The next watcher that needs one encodes it again.
    pub fn clear(&self) {
        self.0.lock().clear();
    }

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
