//! Writes YAML whose size is proportional to its content.
//!
//! Block style indents every line by its depth. A text of many lines, deep in a tree, would grow a hundredfold.

use serde_json::Value;
use std::fmt::{self, Write};

/// The size up to which a document is always in block style.
const BLOCK_BYTES_MIN: usize = 4 << 20;
/// Block style may exceed [`BLOCK_BYTES_MIN`] by twice the size of the JSON of the document.
const GROWTH_FACTOR_MAX: usize = 2;

/// A text that refuses to grow beyond a limit.
struct LimitedText {
    text: String,
    bytes_max: usize,
    is_over_limit: bool,
}

impl Write for LimitedText {
    fn write_str(&mut self, piece: &str) -> fmt::Result {
        self.is_over_limit |= self.text.len() + piece.len() > self.bytes_max;
        if self.is_over_limit {
            return Err(fmt::Error);
        }
        self.text.write_str(piece)
    }
}

/// Returns the tree in block style, or `None` if that has more than `bytes_max`.
fn block_style(value: &Value, bytes_max: usize) -> Result<Option<String>, String> {
    let mut output = LimitedText {
        text: String::new(),
        bytes_max,
        is_over_limit: false,
    };
    match serde_saphyr::to_fmt_writer(&mut output, value) {
        Ok(()) => Ok(Some(output.text)),
        Err(_) if output.is_over_limit => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

/// Returns the tree with each of its entries as one line of JSON. Such documents can be concatenated like any others.
fn flow_style(value: &Value) -> String {
    let json: String = match value {
        Value::Array(items) => items.iter().map(|item| format!("- {item}\n")).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(key, field)| format!("{}: {field}\n", Value::from(key.as_str())))
            .collect(),
        scalar => format!("{scalar}\n"),
    };
    let mut yaml = String::with_capacity(json.len());
    for character in json.chars() {
        // JSON leaves these unescaped, but YAML forbids them or takes them for line breaks.
        if matches!(
            character,
            '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}'
        ) {
            yaml += &format!("\\u{:04x}", u32::from(character));
        } else {
            yaml.push(character);
        }
    }
    yaml
}

/// Writes a tree, so that [`parse`](crate::parse) returns it again.
pub fn to_string(value: &Value) -> Result<String, String> {
    if let Some(text) = block_style(value, BLOCK_BYTES_MIN)? {
        return Ok(text);
    }
    let compact = flow_style(value);
    let bytes_max = BLOCK_BYTES_MIN + GROWTH_FACTOR_MAX * compact.len();
    Ok(block_style(value, bytes_max)?.unwrap_or(compact))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn depth_does_not_multiply_the_size_of_a_document() {
        let mut deep = json!({"lines": "a\n".repeat(50_000), "odd": "\u{7f}\u{85}\u{2028}\u{feff}\t", "yes": "no"});
        for _ in 0..60 {
            deep = json!({"a": deep});
        }
        for document in [json!({"kind": "Thing", "spec": deep}), json!([deep])] {
            let text = to_string(&document).unwrap();
            assert!(text.len() < 200_000, "{}", text.len());
            assert!(crate::parse(text.as_bytes()).unwrap() == document);
        }
    }

    #[test]
    fn a_large_flat_document_stays_in_block_style() {
        let document = json!({"items": vec![json!({"name": "x".repeat(50_000)}); 100]});
        assert!(to_string(&document).unwrap().starts_with("items:\n"));
    }
}
