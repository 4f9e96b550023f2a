//! One definition, and the kinds that it makes.

use keelson_kinds::Kind;
use keelson_kinds::crd::is_true;
use keelson_kinds::stored::{self, Object};
use keelson_machinery::codec::{self, Projection};
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use keelson_webhooks::Dialer;
use serde_json::Value;
use std::sync::Arc;

pub struct Entry {
    /// Without its schemas, which are most of it.
    pub definition: Value,
    /// One a served version; none before its names were accepted.
    pub kinds: Vec<Arc<Kind>>,
    /// The kind in the version that its objects are stored in, which need not be served.
    pub stored: Option<Arc<Kind>>,
}

impl Entry {
    /// `before` is the last state of the same definition, whose kinds stay what they are when nothing about them changed:
    /// watches of them go on. `None` when the stored object is damaged.
    pub fn read(object: &Object, before: Option<&Arc<Entry>>, dialer: &Dialer) -> Option<Entry> {
        let definition = without_schemas(object)
            .inspect_err(|error| tracing::error!(name = &*object.meta.name, %error, "read a definition"))
            .ok()?;
        let same = before.filter(|b| facts(&b.definition) == facts(&definition));
        let converter =
            || super::conversion::WebhookConverter::for_conversion(&definition["spec"]["conversion"], dialer);
        let (kinds, stored) = match same {
            Some(before) => (before.kinds.clone(), before.stored.clone()),
            None => {
                let bytes = object.value.unpack();
                (
                    keelson_kinds::custom::kinds(&definition, &bytes, before.map_or(&[], |b| &b.kinds), converter()),
                    keelson_kinds::custom::stored_kind(&definition, &bytes, converter()),
                )
            }
        };
        Some(Entry {
            definition,
            kinds,
            stored,
        })
    }

    pub fn name(&self) -> &str {
        text(&self.definition["metadata"]["name"])
    }
}

/// Decodes a definition, but not its schemas.
fn without_schemas(object: &Object) -> Result<Value, ApiError> {
    let kind = super::kind()?;
    let bytes = object.value.unpack();
    let is_v1_message = codec::unwrap_envelope(&bytes).is_ok_and(|envelope| envelope.api_version == kind.api_version());
    let fields = kind
        .type_id()
        .and_then(|id| Projection::parse(id, "*,spec(*,versions(*,-schema))").ok());
    let mut definition = match fields.filter(|_| is_v1_message && !object.is_damaged) {
        Some(fields) => object.project(kind, &fields)?,
        None => stored::decode(kind, &bytes, object.revision)?,
    };
    meta::set(&mut definition, "resourceVersion", object.revision.to_string());
    for version in definition["spec"]["versions"].as_array_mut().into_iter().flatten() {
        if let Some(version) = version.as_object_mut() {
            version.remove("schema");
        }
    }
    Ok(definition)
}

/// All that the kinds follow from. A spec is known by its generation.
fn facts(definition: &Value) -> (&Value, &Value, &Value, bool, bool) {
    let (metadata, status) = (&definition["metadata"], &definition["status"]);
    (
        &metadata["uid"],
        &metadata["generation"],
        &status["acceptedNames"],
        is_true(definition, "Terminating"),
        is_true(definition, "Established") || is_true(definition, "NamesAccepted"),
    )
}
