//! JSON of the API's objects, as bytes and as values.
//!
//! What `serde` generates for a kind such as Pod is large, and a compiler that optimizes for speed compiles it anew in
//! each crate that uses it. A function that is never inlined is the exception: where a crate below has compiled it for
//! the same type, that copy is called. So this crate compiles these functions for the kinds of [`crate::kinds`], and
//! other crates call them instead of `serde_json`'s own.
mod stand_ins;

use crate::{Error, Result};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use std::borrow::Cow;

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

/// As [`serde_json::from_slice`], but values that a server accepts and `T` cannot hold, such as the time
/// `9999-12-31T23:59:59Z`, are read as stand-ins. [`to_vec`] writes the values again.
#[inline(never)]
pub fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> serde_json::Result<T> {
    // One check of the whole text is faster than one of each string.
    let text = lossy(bytes);
    serde_json::from_str(&text).or_else(|error| serde_json::from_str(&with_stand_ins(&text).ok_or(error)?))
}

/// JSON with the stand-ins that [`from_slice`] would read; `None` if it needs none.
pub fn with_stand_ins(json: &str) -> Option<String> {
    stand_ins::insert(json)
}

/// The same as [`String::from_utf8_lossy`], which is much slower for valid text.
pub(crate) fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

/// As [`serde_json::to_vec`], with the values that stand-ins are for.
#[inline(never)]
pub fn to_vec<T: Serialize>(object: &T) -> serde_json::Result<Vec<u8>> {
    serde_json::to_string(object).map(without_stand_ins)
}

fn without_stand_ins(json: String) -> Vec<u8> {
    stand_ins::remove(&json).unwrap_or(json).into_bytes()
}

/// As [`serde_json::from_value`].
pub fn from_value<T: DeserializeOwned>(value: Value) -> serde_json::Result<T> {
    // By way of text: reading values would be a second copy of all that reads a kind.
    from_slice(&serde_json::to_vec(&value)?)
}

/// As [`serde_json::to_value`].
pub fn to_value<T: Serialize>(object: &T) -> serde_json::Result<Value> {
    from_slice(&to_vec(object)?)
}
