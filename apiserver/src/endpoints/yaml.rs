//! Request bodies of a YAML type. Most of them are JSON: kubectl applies objects like that.

use keelson_machinery::limits::MAPS_MAX;
use keelson_machinery::size::Size;
use keelson_machinery::status::ApiError;
use keelson_machinery::strict;
use serde_json::Value;
use serde_saphyr::{DuplicateKeyPolicy, Error, budget, from_str_with_options, options};

/// Levels of nesting, as many as in JSON.
const DEPTH_MAX: usize = 128;
/// The parser takes up to 60 KiB of stack a level when it is not optimized, more than a task may have.
const STACK_BYTES: usize = DEPTH_MAX * (96 << 10);

fn failed(e: &dyn std::fmt::Display) -> ApiError {
    ApiError::bad_request(format!("error converting YAML to JSON: {e}"))
}

/// Parses a body; returns the tree, and an error for strict validation if a key is there twice. Its last value wins.
pub fn parse(bytes: &[u8]) -> Result<(Value, Vec<String>), ApiError> {
    // YAML can begin like JSON, and was not measured as JSON then.
    if (bytes.len() < MAPS_MAX || !Size::of_json(bytes).is_excessive())
        && let Ok((value, doubled)) = strict::parse_any_json(bytes)
        && doubled.is_empty()
    {
        return Ok((value, doubled));
    }
    let text = std::str::from_utf8(bytes).map_err(|e| failed(&e))?;
    let parsed = std::thread::scope(|scope| {
        let parser = std::thread::Builder::new()
            .name("yaml".into())
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, || parse_yaml(text))
            .map_err(ApiError::internal)?;
        parser
            .join()
            .unwrap_or_else(|_| Err(ApiError::internal("the YAML parser panicked")))
    })?;
    let mut size = Size::of(&parsed.0);
    // The parser has bounded it.
    size.depth = 0;
    size.check()?;
    Ok(parsed)
}

fn parse_yaml(text: &str) -> Result<(Value, Vec<String>), ApiError> {
    let strict = options! { budget: budget! { max_depth: DEPTH_MAX } };
    let doubled = match from_str_with_options(text, strict) {
        Ok(value) => return Ok((value, Vec::new())),
        Err(e) => match e.without_snippet() {
            Error::DuplicateMappingKey { key, location } => format!(
                "error converting YAML to JSON: yaml: unmarshal errors:\n  line {}: key {:?} already set in map",
                location.line(),
                key.as_deref().unwrap_or_default()
            ),
            _ => return Err(failed(&e)),
        },
    };
    let last_wins = options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        budget: budget! { max_depth: DEPTH_MAX },
    };
    let value = from_str_with_options(text, last_wins).map_err(|e| failed(&e))?;
    Ok((value, vec![doubled]))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use serde_json::json;

    #[test]
    fn json_and_yaml_are_read_and_doubled_keys_are_told() {
        assert_eq!(parse(b"{\"a\": [1]}").unwrap(), (json!({"a": [1]}), vec![]));
        assert_eq!(parse(b"a: [1]").unwrap().0, json!({"a": [1]}));
        for text in ["a: 1\na: 2", "{\"a\": 1,\n\"a\": 2}"] {
            let (value, doubled) = parse(text.as_bytes()).unwrap();
            assert_eq!(value, json!({"a": 2}));
            assert!(
                doubled[0].ends_with("line 2: key \"a\" already set in map"),
                "{doubled:?}"
            );
        }
    }

    #[test]
    fn depth_is_limited_and_costs_no_stack() {
        let nested = |levels: usize| format!("# YAML\n{}{}", "[".repeat(levels), "]".repeat(levels));
        assert!(parse(nested(DEPTH_MAX).as_bytes()).is_ok());
        assert!(parse(nested(100_000).as_bytes()).is_err());
    }
}
