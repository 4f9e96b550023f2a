//! JSON of the API's objects, as bytes and as values.
//!
//! What `serde` generates for a kind such as Pod is large, and a compiler that optimizes for speed compiles it anew in
//! each crate that uses it. A function that is never inlined is the exception: where a crate below has compiled it for
//! the same type, that copy is called. So this crate compiles these functions for the kinds of [`crate::kinds`], and
//! other crates call them instead of `serde_json`'s own.
use crate::{Error, Result};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

/// Reads an object; `what` names it in the error.
pub fn decode<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> Result<T> {
    from_slice(bytes).map_err(|e| error(what, e))
}

/// Writes an object; `what` names it in the error.
pub fn encode<T: Serialize>(what: &str, object: &T) -> Result<Vec<u8>> {
    to_vec(object).map_err(|e| error(what, e))
}

fn error(what: &str, source: serde_json::Error) -> Error {
    Error::Decode {
        what: what.to_owned(),
        source,
    }
}

/// As [`serde_json::from_slice`], but it also reads a condition without a time.
#[inline(never)]
pub fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> serde_json::Result<T> {
    serde_json::from_slice(bytes).or_else(|error| serde_json::from_slice(&with_zero_times(bytes).ok_or(error)?))
}

/// API servers write Go's zero time as `null`, and accept it in a Service's conditions. The type `Condition` requires a
/// time, so one such object would stop every informer of its kind.
fn with_zero_times(bytes: &[u8]) -> Option<Vec<u8>> {
    // No string contains this: its quotes would be escaped.
    const UNSET: &str = r#""lastTransitionTime":null"#;
    let text = std::str::from_utf8(bytes).ok().filter(|text| text.contains(UNSET))?;
    Some(
        text.replace(UNSET, r#""lastTransitionTime":"0001-01-01T00:00:00Z""#)
            .into_bytes(),
    )
}

/// As [`serde_json::to_vec`].
#[inline(never)]
pub fn to_vec<T: Serialize>(object: &T) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(object)
}

/// As [`serde_json::from_value`].
pub fn from_value<T: DeserializeOwned>(value: Value) -> serde_json::Result<T> {
    // By way of text: reading values would be a second copy of all that reads a kind.
    from_slice(&serde_json::to_vec(&value)?)
}

/// As [`serde_json::to_value`].
pub fn to_value<T: Serialize>(object: &T) -> serde_json::Result<Value> {
    serde_json::from_slice(&to_vec(object)?)
}
