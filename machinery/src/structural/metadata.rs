//! Metadata of custom resources and of those embedded in them: it has the fields of every other kind, whatever the
//! schema says (upstream: pkg/apiserver/schema/objectmeta, unstructuredSchemaCoercer in customresource_handler.go).
use super::path::Path;
use super::{Additional, Schema, drop_nulls, prune};
use crate::codec::time;
use crate::go_text;
use crate::schema::{self, TypeId};
use crate::status::FieldError;
use crate::strict;
use serde_json::{Map, Value};
use std::sync::LazyLock;

pub(super) static OBJECT_META: LazyLock<Option<TypeId>> =
    LazyLock::new(|| schema::by_name("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"));

/// What to do with a field of metadata that is not of its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Malformed {
    /// In requests.
    Refuse,
    /// In the store, where old objects must stay readable.
    Drop,
}

/// An object of a request: metadata is read strictly, unknown fields and useless nulls go. Returns what strict
/// validation has to say: `unknown field "spec.x"`. Defaults are another step.
pub fn read_request(schema: &Schema, object: &mut Value) -> Result<Vec<String>, String> {
    read(schema, object, Malformed::Refuse)
}

/// An object of the store: malformed fields of metadata are dropped, and a generation is never 0.
pub fn read_stored(schema: &Schema, object: &mut Value) -> Result<(), String> {
    read(schema, object, Malformed::Drop)?;
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut)
        && metadata.get("generation").and_then(Value::as_i64).unwrap_or(0) == 0
    {
        metadata.insert("generation".into(), 1.into());
    }
    Ok(())
}

fn read(schema: &Schema, object: &mut Value, malformed: Malformed) -> Result<Vec<String>, String> {
    for key in ["kind", "apiVersion"] {
        if let Some(other) = object.get(key).filter(|v| !v.is_string()) {
            let found = go_text::type_of(other);
            let shown = go_text::plain(other);
            return Err(format!(
                ".{key} accessor error: {shown} is of the type {found}, expected string"
            ));
        }
    }
    let mut unknown = match object.get_mut("metadata") {
        Some(metadata) => metadata_of(metadata, malformed)?,
        None => Vec::new(),
    };
    unknown.iter_mut().for_each(|path| path.insert_str(0, "metadata."));
    unknown.extend(prune(schema, object, true));
    drop_nulls(schema, object);
    unknown.extend(embedded(schema, object, false, malformed).map_err(|e| e.to_string())?);
    unknown
        .iter_mut()
        .for_each(|path| *path = format!("unknown field \"{path}\""));
    Ok(unknown)
}

/// Reads the metadata of embedded resources; of the object itself too if it `is_resource`. Returns the paths of
/// unknown fields, sorted; they are gone.
pub fn read_embedded(schema: &Schema, object: &mut Value, is_resource: bool) -> Result<Vec<String>, FieldError> {
    embedded(schema, object, is_resource, Malformed::Refuse)
}

/// As [`read_embedded`], but what is malformed is dropped.
pub(super) fn repair_embedded(schema: &Schema, object: &mut Value) {
    // Nothing is refused.
    let _ = embedded(schema, object, true, Malformed::Drop);
}

fn metadata_of(metadata: &mut Value, malformed: Malformed) -> Result<Vec<String>, String> {
    let Some(id) = *OBJECT_META else {
        return Err("the field table has no metadata".into());
    };
    if metadata.is_null() {
        *metadata = Value::Object(Map::new());
    }
    let told = match strict::prune_unknown(id, metadata) {
        Ok(told) => told,
        Err(why) if malformed == Malformed::Refuse => return Err(why),
        Err(_) => match metadata.take() {
            Value::Object(fields) => {
                *metadata = Value::Object(readable(id, fields));
                Vec::new()
            }
            other => {
                let found = go_text::type_of(&other);
                *metadata = other;
                return Err(format!("invalid metadata: expected object, got {found}"));
            }
        },
    };
    if let Some(fields) = metadata.as_object_mut() {
        // All lists and maps of metadata are left out when they are empty.
        fields.retain(|_, value| !matches!(value, Value::Array(a) if a.is_empty()));
        fields.retain(|_, value| !matches!(value, Value::Object(o) if o.is_empty()));
    }
    times(metadata);
    let path = |text: String| {
        let text = text.strip_prefix("unknown field \"").and_then(|t| t.strip_suffix('"'));
        text.unwrap_or_default().to_owned()
    };
    Ok(told.into_iter().map(path).collect())
}

/// Each field by itself, so that one that is malformed takes no other with it.
fn readable(id: TypeId, fields: Map<String, Value>) -> Map<String, Value> {
    let mut out = Map::new();
    for (key, value) in fields {
        let mut one = Value::Object(Map::from_iter([(key, value)]));
        if strict::prune_unknown(id, &mut one).is_ok()
            && let Value::Object(one) = one
        {
            out.extend(one);
        }
    }
    out
}

/// Go writes times in whole seconds and in UTC, however they were read.
fn times(metadata: &mut Value) {
    let normal = |v: Option<&mut Value>| {
        let Some(Value::String(text)) = v else { return };
        let mut out = Vec::new();
        if let Some((seconds, _)) = time::parse(text)
            && time::format(time::nearest_with_text(seconds), None, &mut out)
            && out != text.as_bytes()
        {
            *text = String::from_utf8_lossy(&out).into_owned();
        }
    };
    for key in ["creationTimestamp", "deletionTimestamp"] {
        normal(metadata.get_mut(key));
    }
    let entries = metadata.get_mut("managedFields").and_then(Value::as_array_mut);
    entries
        .into_iter()
        .flatten()
        .for_each(|entry| normal(entry.get_mut("time")));
}

fn embedded(
    schema: &Schema,
    object: &mut Value,
    is_resource: bool,
    malformed: Malformed,
) -> Result<Vec<String>, FieldError> {
    let mut unknown = Vec::new();
    within(schema, object, is_resource, malformed, &Path::Root, &mut unknown)?;
    unknown.sort_unstable();
    Ok(unknown)
}

fn within(
    schema: &Schema,
    value: &mut Value,
    is_resource: bool,
    malformed: Malformed,
    path: &Path,
    unknown: &mut Vec<String>,
) -> Result<(), FieldError> {
    if schema.lacks.embedded && !is_resource {
        return Ok(());
    }
    match value {
        Value::Object(map) => {
            if is_resource || schema.embedded {
                of_resource(map, malformed, path, unknown)?;
            }
            for (key, value) in map.iter_mut() {
                if let Some(below) = schema.properties.get(key) {
                    within(below, value, false, malformed, &Path::Key(path, key), unknown)?;
                } else if let Additional::Of(below) = &schema.additional {
                    within(below, value, false, malformed, &Path::InMap(path, key), unknown)?;
                }
            }
        }
        Value::Array(items) => {
            if let Some(below) = schema.items.as_deref() {
                for (i, item) in items.iter_mut().enumerate() {
                    within(below, item, false, malformed, &Path::Index(path, i), unknown)?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn of_resource(
    map: &mut Map<String, Value>,
    malformed: Malformed,
    path: &Path,
    unknown: &mut Vec<String>,
) -> Result<(), FieldError> {
    for key in ["apiVersion", "kind"] {
        if let Some(other) = map.get(key).filter(|v| !v.is_string()) {
            if malformed == Malformed::Refuse {
                return Err(FieldError::invalid(
                    Path::Key(path, key).to_string(),
                    other,
                    "must be a string",
                ));
            }
            map.remove(key);
        }
    }
    let Some(metadata) = map.get_mut("metadata") else {
        return Ok(());
    };
    let path = Path::Key(path, "metadata");
    let before = (malformed == Malformed::Refuse && !metadata.is_object()).then(|| metadata.clone());
    match metadata_of(metadata, malformed) {
        Ok(told) => unknown.extend(told.iter().map(|field| format!("{path}.{field}"))),
        Err(why) if malformed == Malformed::Refuse => {
            let shown = before.as_ref().unwrap_or(metadata);
            return Err(FieldError::invalid(path.to_string(), shown, &why));
        }
        // Upstream passes it through.
        Err(_) => {}
    }
    Ok(())
}
