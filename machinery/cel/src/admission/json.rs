//! Turns the result of a mutation into JSON.
use crate::decl::MAX_REQUEST_BYTES;
use crate::{Error, Value, show};
use base64::Engine;
use serde_json::Value as Json;

/// Deeper values could not be parsed again.
const DEPTH_MAX: usize = 100;

/// Fails for values that have no JSON form, or are larger than a request may be.
pub fn to_json(value: &Value) -> Result<Json, Error> {
    let mut bytes_left = MAX_REQUEST_BYTES;
    write(value, 0, &mut bytes_left)
}

fn write(value: &Value, depth: usize, bytes_left: &mut u64) -> Result<Json, Error> {
    let left = bytes_left
        .checked_sub(value.text_bytes() as u64 + 2)
        .filter(|_| depth <= DEPTH_MAX);
    *bytes_left = left.ok_or(Error::new("the result is too large or too deeply nested"))?;
    Ok(match value {
        Value::Null => Json::Null,
        Value::Bool(b) => (*b).into(),
        Value::Int(i) => (*i).into(),
        Value::Uint(u) => (*u).into(),
        Value::Double(f) if f.is_finite() => (*f).into(),
        Value::String(text) => (**text).into(),
        Value::Bytes(bytes) => base64::engine::general_purpose::STANDARD.encode(bytes).into(),
        Value::Duration(_) | Value::Timestamp(_) => show(value).into(),
        Value::Optional(Some(inner)) => write(inner, depth + 1, bytes_left)?,
        Value::List(list) => list
            .iter()
            .map(|item| write(&item?, depth + 1, bytes_left))
            .collect::<Result<_, _>>()?,
        Value::Map(map) => {
            let mut members = serde_json::Map::new();
            for key in map.keys() {
                let Json::String(name) = write(&key, depth, bytes_left)? else {
                    return Err(Error::new(format!("map key {} is not a string", show(&key))));
                };
                members.insert(name, write(&map.get(&key)?.unwrap_or_default(), depth + 1, bytes_left)?);
            }
            members.into()
        }
        other => {
            return Err(Error::new(format!(
                "a value of type {} has no JSON form",
                other.type_name()
            )));
        }
    })
}
