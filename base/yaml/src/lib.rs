//! Reads YAML into JSON trees as Kubernetes and etcd do (sigs.k8s.io/yaml), and writes it.
//!
//! That is YAML 1.1: `0644` is octal, and `yes` and `off` are booleans. Only the first document counts. The text may have
//! a byte order mark, and be UTF-16.
//!
//! Invariants: an error gives line and column and quotes no value, because files hold keys and tokens. Time and memory
//! are bounded, whatever aliases multiply. Depth costs no stack.

mod scalar;
mod tree;

pub use scalar::boolean;

use serde_json::Value;
use tree::Scalars;

/// Why a text is not YAML, or has no form in JSON.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error converting YAML to JSON: yaml: {0}")]
pub struct Error(String);

/// A document, in which the last value of a repeated key has won.
#[derive(Debug)]
pub struct Document {
    pub value: Value,
    /// The first key that was repeated.
    pub duplicate: Option<Error>,
}

/// Reads the first document. An empty text is null.
pub fn parse_document(bytes: &[u8]) -> Result<Document, Error> {
    tree::build(&keelson_stdx::decode_text(bytes).map_err(Error)?, Scalars::Typed)
}

/// Like [`parse_document`], and a repeated key is an error.
pub fn parse(bytes: &[u8]) -> Result<Value, Error> {
    let document = parse_document(bytes)?;
    document.duplicate.map_or(Ok(document.value), Err)
}

/// Reads a file of names and secrets, in which `007` and `no` are texts. Every scalar but null is a string.
pub fn parse_texts(bytes: &[u8]) -> Result<Value, Error> {
    tree::build(&keelson_stdx::decode_text(bytes).map_err(Error)?, Scalars::Texts).map(|document| document.value)
}

/// Writes a tree, so that [`parse`] returns it again.
pub fn to_string(value: &Value) -> Result<String, String> {
    serde_saphyr::to_string(value).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
