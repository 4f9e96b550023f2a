//! Reads the versioned configuration files that flags name. A misspelled or repeated field is an error, because a rule
//! that is silently dropped may be the one that keeps somebody out.
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::path::Path;

const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads a YAML or JSON file of one `kind`. `T` should deny unknown fields; it sees neither `kind` nor `apiVersion`,
/// nor fields that are null. An error names the file.
pub fn read<T: DeserializeOwned>(path: &Path, kind: &str, api_versions: &[&str]) -> Result<T, String> {
    parse(&contents(path)?, kind, api_versions).map_err(|e| format!("{}: {e}", path.display()))
}

/// As [`read`], for the contents of a file.
pub fn parse<T: DeserializeOwned>(bytes: &[u8], kind: &str, api_versions: &[&str]) -> Result<T, String> {
    from_value(tree(bytes)?, kind, api_versions)
}

/// As [`read`], for a document that is embedded in another.
pub fn from_value<T: DeserializeOwned>(mut document: Value, kind: &str, api_versions: &[&str]) -> Result<T, String> {
    take_type(&mut document, kind, api_versions)?;
    drop_nulls(&mut document);
    serde_path_to_error::deserialize(document).map_err(|e| format!("strict decoding error: {e}"))
}

/// Reads a file of bounded size.
pub fn contents(path: &Path) -> Result<Vec<u8>, String> {
    keelson_stdx::read_limited(path, FILE_BYTES_MAX)
}

/// Parses YAML or JSON.
pub fn tree(bytes: &[u8]) -> Result<Value, String> {
    keelson_yaml::parse(bytes).map_err(|error| error.to_string())
}

fn take_type(document: &mut Value, kind: &str, api_versions: &[&str]) -> Result<(), String> {
    let mut take = |field: &str| match document.as_object_mut().and_then(|fields| fields.remove(field)) {
        Some(Value::String(text)) => Ok(text),
        _ => Err(format!("Object '{field}' is missing")),
    };
    let (found, version) = (take("kind")?, take("apiVersion")?);
    if found == kind && api_versions.contains(&version.as_str()) {
        return Ok(());
    }
    let known = api_versions.join(" or ");
    Err(format!(
        "no kind {found:?} is registered for version {version:?}: expected {kind} of {known}"
    ))
}

/// Go reads a null field as an absent one.
fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

/// The versions of the files for authentication and authorization, which all have the same fields.
pub const API_VERSIONS: [&str; 3] = [
    "apiserver.config.k8s.io/v1",
    "apiserver.config.k8s.io/v1beta1",
    "apiserver.config.k8s.io/v1alpha1",
];

/// Fails with `field: problem` unless a rule holds.
pub fn ensure(holds: bool, field: &str, problem: &str) -> Result<(), String> {
    if holds {
        Ok(())
    } else {
        Err(format!("{field}: {problem}"))
    }
}

/// Fails if a value occurs twice. Empty values stand for absent ones.
pub fn ensure_unique<'a>(field: &str, values: impl IntoIterator<Item = &'a String>) -> Result<(), String> {
    let mut seen = std::collections::HashSet::new();
    let repeated = values
        .into_iter()
        .find(|value| !value.is_empty() && !seen.insert(*value));
    repeated.map_or(Ok(()), |value| Err(format!("{field}: Duplicate value: {value:?}")))
}

/// Parses a duration in Go's notation that is not negative.
pub fn duration(field: &str, text: &str) -> Result<std::time::Duration, String> {
    keelson_stdx::duration::parse(text)
        .map_err(|_| format!("{field}: Invalid value: {text:?}: must be a duration such as 30s"))
}
