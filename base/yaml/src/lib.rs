//! Reads YAML into JSON trees as Kubernetes and etcd do (sigs.k8s.io/yaml), and writes it.
//!
//! That is YAML 1.1: `0644` is octal, and `yes` and `off` are booleans. Only the first document counts. The text may have
//! a byte order mark, and be UTF-16.
//!
//! Invariants: an error gives line and column and quotes no value, because files hold keys and tokens. Time and memory
//! are bounded, whatever aliases multiply. Depth costs no stack.

mod scalar;
mod tree;
mod write;

pub use scalar::boolean;
pub use write::to_string;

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

/// Reads the documents of a manifest, without the empty ones. As for kubectl, a line `---` separates them.
pub fn parse_all(bytes: &[u8]) -> Result<Vec<Value>, Error> {
    parse_each(bytes, |document| Ok(document.value))
}

/// Like [`parse_all`], and a repeated key is an error.
pub fn parse_all_strictly(bytes: &[u8]) -> Result<Vec<Value>, Error> {
    parse_each(bytes, |document| document.duplicate.map_or(Ok(document.value), Err))
}

fn parse_each(bytes: &[u8], value_of: fn(Document) -> Result<Value, Error>) -> Result<Vec<Value>, Error> {
    let mut documents = vec![String::new()];
    for line in keelson_stdx::decode_text(bytes).map_err(Error)?.split_inclusive('\n') {
        let rest = line.strip_prefix("---").map(str::trim);
        match documents.last_mut() {
            Some(last) if !rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('#')) => last.push_str(line),
            _ => documents.push(String::new()),
        }
    }
    let mut values = Vec::new();
    for text in documents {
        let located = |Error(reason)| Error(format!("document {}: {reason}", values.len() + 1));
        let value = tree::build(&text, Scalars::Typed).and_then(value_of).map_err(located)?;
        values.extend(Some(value).filter(|value| !value.is_null()));
    }
    Ok(values)
}

/// Reads a file of names and secrets, in which `007` and `no` are texts. Every scalar but null is a string.
pub fn parse_texts(bytes: &[u8]) -> Result<Value, Error> {
    tree::build(&keelson_stdx::decode_text(bytes).map_err(Error)?, Scalars::Texts).map(|document| document.value)
}

#[cfg(test)]
mod tests;
