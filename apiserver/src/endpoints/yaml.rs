//! Request bodies of a YAML type. Most of them are JSON: kubectl applies objects like that.

use keelson_machinery::limits::MAPS_MAX;
use keelson_machinery::size::Size;
use keelson_machinery::status::ApiError;
use keelson_machinery::strict;
use serde_json::Value;

/// Parses a body; returns the tree, and an error for strict validation if a key is there twice. Its last value wins.
pub fn parse(bytes: &[u8]) -> Result<(Value, Vec<String>), ApiError> {
    // YAML can begin like JSON, and was not measured as JSON then.
    if (bytes.len() < MAPS_MAX || !Size::of_json(bytes).is_excessive())
        && let Ok((value, doubled)) = strict::parse_any_json(bytes)
        && doubled.is_empty()
    {
        return Ok((value, doubled));
    }
    let document = keelson_yaml::parse_document(bytes).map_err(|error| ApiError::bad_request(error.to_string()))?;
    // The parser has bounded the depth.
    Size {
        depth: 0,
        ..Size::of(&document.value)
    }
    .check()?;
    Ok((
        document.value,
        Vec::from_iter(document.duplicate.map(|error| error.to_string())),
    ))
}
