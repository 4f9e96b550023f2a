//! Between stored bytes and trees: envelope, version, resourceVersion.

mod beta_definitions;
pub mod damaged;
pub mod digest;
pub mod keys;
pub mod labels;
pub mod object;

pub use object::Object;

use crate::{Kind, Representation, conversion};
use bytes::Bytes;
use keelson_api_common::keys::Revision;
use keelson_machinery::schema::TypeId;
use keelson_machinery::status::ApiError;
use keelson_machinery::{codec, convert, resources, strict};
use serde_json::Value;

/// The tree of stored bytes in the version of `kind`, with `apiVersion`, `kind` and resourceVersion.
pub fn decode(kind: &Kind, bytes: &[u8], revision: Revision) -> Result<Value, ApiError> {
    let broken = |why: &dyn std::fmt::Display| damaged(kind, why);
    let mut value = if bytes.starts_with(&codec::MAGIC) {
        let (id, from, raw) = open(kind, bytes).map_err(|e| broken(&e))?;
        let mut value = codec::proto_to_value(id, raw).map_err(|e| broken(&e))?;
        convert::convert(&kind.kind, from, (&kind.group, &kind.version), &mut value);
        value
    } else {
        parse_json(bytes).map_err(|e| broken(&e))?
    };
    if let Representation::Custom(custom) = &kind.representation {
        custom.read_stored(&mut value).map_err(|e| broken(&e))?;
    }
    set_gvk(kind, &mut value);
    if let Some(m) = keelson_machinery::meta::metadata_mut(&mut value) {
        m.insert("resourceVersion".into(), revision.to_string().into());
    }
    Ok(value)
}

/// The error for a stored value that cannot be read.
pub fn damaged(kind: &Kind, why: &dyn std::fmt::Display) -> ApiError {
    ApiError::internal(format!(
        "a stored object of {:?} is damaged: {why}; delete it, or restore a backup",
        kind.plural
    ))
}

/// Fails unless stored bytes can be read in every encoding. Neither a schema nor a webhook has a say in it.
pub fn check(kind: &Kind, bytes: &[u8]) -> Result<(), codec::Error> {
    if !bytes.starts_with(&codec::MAGIC) {
        return parse_json(bytes).map(drop);
    }
    check_envelope(kind, bytes).map(drop)
}

fn check_envelope(kind: &Kind, bytes: &[u8]) -> Result<codec::SlimMeta, codec::Error> {
    let (id, _, raw) = open(kind, bytes)?;
    let meta = codec::slim_meta(raw)?;
    codec::check_readable(id, raw).map(|()| meta)
}

/// A type, its group and version, and a message of it.
type Message<'a> = (TypeId, (&'a str, &'a str), &'a [u8]);

fn open<'a>(kind: &Kind, bytes: &'a [u8]) -> Result<Message<'a>, codec::Error> {
    let envelope = codec::unwrap_envelope(bytes)?;
    let api_version = envelope.api_version;
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let id = resources::type_of(group, version, envelope.kind)
        .filter(|_| *envelope.kind == *kind.kind)
        .ok_or_else(|| codec::Error::UnknownKind(format!("{api_version} {}", envelope.kind)))?;
    Ok((id, (group, version), envelope.raw))
}

fn parse_json(bytes: &[u8]) -> Result<Value, codec::Error> {
    // A patch or a default can make an object deeper than a request may be.
    let parsed = strict::parse_custom_json(bytes).map(|(tree, _)| tree);
    match parsed.or_else(|_| codec::parse_tree(bytes)) {
        Ok(tree) if tree["metadata"].is_object() => Ok(beta_definitions::to_v1(tree)),
        Ok(_) => Err(codec::Error::Decode("it has no metadata".into())),
        Err(e) => Err(codec::Error::Decode(e.to_string())),
    }
}

/// An object as a write left it. Readers get it as it is stored, which is not quite as a writer put it (fields without
/// `omitempty` appear).
#[derive(Clone, Debug)]
pub enum Written {
    Stored {
        bytes: Bytes,
        revision: Revision,
    },
    /// What is not in the store: the answer to a dry run, the last state of an object that is gone, or a Scale.
    Tree(Value),
}

impl Written {
    /// Stored bytes, converted to the version of `kind` if that needs a webhook.
    pub async fn read(kind: &Kind, mut bytes: Bytes, revision: Revision) -> Result<Self, ApiError> {
        conversion::to_served(kind, &mut [&mut bytes]).await?;
        Ok(Written::Stored { bytes, revision })
    }

    pub fn into_tree(self, kind: &Kind) -> Result<Value, ApiError> {
        match self {
            Written::Stored { bytes, revision } => decode(kind, &bytes, revision),
            Written::Tree(tree) => Ok(tree),
        }
    }
}

/// Bytes to store: upstream's envelope in the storage version, without resourceVersion.
///
/// Every write of an object gets its bytes here, and they are read back first: nothing is stored that cannot be read.
pub async fn encode(kind: &Kind, mut value: Value) -> Result<Vec<u8>, ApiError> {
    conversion::to_stored(kind, &mut value).await?;
    let bytes = to_bytes(kind, value)?;
    check(kind, &bytes)
        .map_err(|e| ApiError::bad_request(format!("the object is refused, since it could not be read again: {e}")))?;
    Ok(bytes)
}

/// The bytes of a tree that needs no webhook, unchecked. They are not for the store.
pub fn to_bytes(kind: &Kind, mut value: Value) -> Result<Vec<u8>, ApiError> {
    let (group, version) = (&*kind.storage_version.0, &*kind.storage_version.1);
    if let Some(m) = keelson_machinery::meta::metadata_mut(&mut value) {
        m.remove("resourceVersion");
        m.remove("selfLink");
    }
    match &kind.representation {
        Representation::BuiltIn { stored, .. } => {
            convert::convert(&kind.kind, (&kind.group, &kind.version), (group, version), &mut value);
            let mut raw = Vec::new();
            codec::value_to_proto(*stored, &value, &mut raw).map_err(|e| ApiError::bad_request(e.to_string()))?;
            let mut out = Vec::with_capacity(raw.len() + 64);
            let api_version = match group {
                "" => version.to_owned(),
                group => format!("{group}/{version}"),
            };
            codec::wrap_envelope(&api_version, &kind.kind, &raw, &mut out);
            Ok(out)
        }
        Representation::Custom(_) => {
            if let Some(o) = value.as_object_mut() {
                o.insert("apiVersion".into(), format!("{group}/{version}").into());
            }
            let mut out = Vec::new();
            codec::custom_to_json(&value, &mut out);
            Ok(out)
        }
    }
}

/// The number of the field `spec` in the message of every kind that has one.
pub(crate) const SPEC_TAG: u32 = 2;

/// Returns a stored object with the spec of another. Both must be messages of one type, and readable.
pub fn with_spec_of(object: &[u8], other: &[u8]) -> Result<Vec<u8>, codec::Error> {
    let envelope = codec::unwrap_envelope(object)?;
    let other_message = codec::unwrap_envelope(other)?.raw;
    let mut message = Vec::with_capacity(envelope.raw.len() + other_message.len());
    // The order of the tags is kept, so that equal objects have equal bytes.
    for (source, tags) in [
        (envelope.raw, 1..=SPEC_TAG - 1),
        (other_message, SPEC_TAG..=SPEC_TAG),
        (envelope.raw, SPEC_TAG + 1..=u32::MAX),
    ] {
        let mut records = codec::wire::Records::new(source);
        while let Some(record) = records.next_record()? {
            if tags.contains(&record.tag) {
                message.extend_from_slice(source.get(record.start..record.end).unwrap_or_default());
            }
        }
    }
    let mut bytes = Vec::new();
    codec::wrap_envelope(envelope.api_version, envelope.kind, &message, &mut bytes);
    Ok(bytes)
}

pub fn set_gvk(kind: &Kind, value: &mut Value) {
    if let Some(o) = value.as_object_mut() {
        o.insert("apiVersion".into(), kind.api_version().into());
        o.insert("kind".into(), kind.kind.clone().into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_copied_spec_gives_the_bytes_of_the_whole_object() {
        let kind = crate::find("apiextensions.k8s.io", "v1", "customresourcedefinitions").unwrap();
        let bytes = |name: &str, schema: &Value, stored_version: &str| {
            let definition = json!({
                "metadata": {"name": name},
                "spec": {"versions": [{"name": "v1", "schema": schema}]},
                "status": {"storedVersions": [stored_version]},
            });
            to_bytes(kind, definition).unwrap()
        };
        let schema = json!({"openAPIV3Schema": {"type": "object", "description": "long ".repeat(10_000)}});
        let joined = with_spec_of(&bytes("new", &Value::Null, "v2"), &bytes("old", &schema, "v1"));
        assert_eq!(joined.unwrap(), bytes("new", &schema, "v2"));
    }
}
