//! Between stored bytes and trees: envelope, version, resourceVersion.

use crate::conversion;
use crate::kinds::{Form, Kind};
use crate::storage::Revision;
use bytes::Bytes;
use keelson_machinery::resources;
use keelson_machinery::status::ApiError;
use keelson_machinery::{codec, convert, strict};
use serde_json::Value;

/// The tree of stored bytes in the version of `kind`, with `apiVersion`, `kind` and resourceVersion.
pub fn decode(kind: &Kind, bytes: &[u8], revision: Revision) -> Result<Value, ApiError> {
    let broken = |why: &dyn std::fmt::Display| {
        ApiError::internal(format!("a stored object of {:?} is damaged: {why}", kind.plural))
    };
    let mut value = if bytes.starts_with(&codec::MAGIC) {
        let envelope = codec::unwrap_envelope(bytes).map_err(|e| broken(&e))?;
        let (group, version) = envelope
            .api_version
            .split_once('/')
            .unwrap_or(("", envelope.api_version));
        let id = resources::type_of(group, version, envelope.kind)
            .ok_or_else(|| broken(&format!("unknown kind {} {}", envelope.api_version, envelope.kind)))?;
        let mut value = codec::proto_to_value(id, envelope.raw).map_err(|e| broken(&e))?;
        convert::convert(&kind.kind, (group, version), (&kind.group, &kind.version), &mut value);
        value
    } else {
        strict::parse_custom_json(bytes).map_err(|e| broken(&e))?.0
    };
    if let Form::Custom(custom) = &kind.form {
        custom.read_stored(&mut value).map_err(|e| broken(&e))?;
    }
    set_gvk(kind, &mut value);
    if let Some(m) = keelson_machinery::meta::metadata_mut(&mut value) {
        m.insert("resourceVersion".into(), revision.to_string().into());
    }
    Ok(value)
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
pub async fn encode(kind: &Kind, mut value: Value) -> Result<Vec<u8>, ApiError> {
    conversion::to_stored(kind, &mut value).await?;
    let (group, version) = (&*kind.storage_version.0, &*kind.storage_version.1);
    if let Some(m) = keelson_machinery::meta::metadata_mut(&mut value) {
        m.remove("resourceVersion");
        m.remove("selfLink");
    }
    match &kind.form {
        Form::Table { stored, .. } => {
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
        Form::Custom(_) => {
            if let Some(o) = value.as_object_mut() {
                o.insert("apiVersion".into(), format!("{group}/{version}").into());
            }
            let mut out = Vec::new();
            codec::custom_to_json(&value, &mut out);
            Ok(out)
        }
    }
}

pub fn set_gvk(kind: &Kind, value: &mut Value) {
    if let Some(o) = value.as_object_mut() {
        o.insert("apiVersion".into(), kind.api_version().into());
        o.insert("kind".into(), kind.kind.clone().into());
    }
}
