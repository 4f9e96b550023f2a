//! Paths that definitions name fields by: `.spec.ports` or `.data['a.b']`
//! (upstream: pkg/apiserver/schema/cel/validation.go, ValidFieldPath).
use super::{Additional, Schema};
use std::fmt;

/// A path that leads to a field of a schema.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct FieldPath {
    /// Names, each with whether it is the key of a map.
    pub steps: Vec<(String, bool)>,
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (name, is_key)) in self.steps.iter().enumerate() {
            match (is_key, i) {
                (true, _) => write!(f, "[{name}]")?,
                (false, 0) => f.write_str(name)?,
                (false, _) => write!(f, ".{name}")?,
            }
        }
        Ok(())
    }
}

/// Follows a path through a schema to its end. Without `brackets` only dots may lead on.
pub fn field_path<'s>(text: &str, schema: &'s Schema, brackets: bool) -> Result<(FieldPath, &'s Schema), String> {
    const UNEXPECTED_END: &str = "unexpected end of JSON path";
    let (mut path, mut at, mut rest) = (FieldPath::default(), schema, text);
    let mut next = || {
        let (token, after) = token(rest)?;
        rest = after;
        Some(token)
    };
    while let Some(mark) = next() {
        let name = match mark {
            "[" if !brackets => return Err("array notation is not allowed".into()),
            "[" => {
                let quoted = next().ok_or(UNEXPECTED_END)?;
                let inner = quoted.strip_prefix('\'').and_then(|q| q.strip_suffix('\''));
                let inner = inner.ok_or_else(|| format!("expected single quoted string but got {quoted}"))?;
                unescape(inner)?
            }
            "." => next().ok_or(UNEXPECTED_END)?.to_owned(),
            other => return Err(format!("expected [ or . but got: {other}")),
        };
        let (below, is_key) = match &at.additional {
            _ if !at.properties.is_empty() => (at.properties.get(&name), false),
            Additional::Of(below) => (Some(&**below), true),
            _ => (None, false),
        };
        at = below.ok_or("does not refer to a valid field")?;
        path.steps.push((name, is_key));
        if mark == "[" {
            match next().ok_or(UNEXPECTED_END)? {
                "]" => {}
                other => return Err(format!("expected ] but got {other}")),
            }
        }
    }
    Ok((path, at))
}

/// A mark, a text in quotes, or the text up to the next mark.
fn token(text: &str) -> Option<(&str, &str)> {
    let first = text.chars().next()?;
    let length = match first {
        '.' | '[' | ']' => 1,
        '\'' => {
            let mut before = first;
            let end = text.char_indices().skip(1).find(|(_, c)| {
                let is_end = *c == '\'' && before != '\\';
                before = *c;
                is_end
            });
            end.map_or(text.len(), |(at, _)| at + 1)
        }
        _ => text.find(['.', '[', ']']).unwrap_or(text.len()),
    };
    text.split_at_checked(length)
}

fn unescape(text: &str) -> Result<String, String> {
    let (mut out, mut chars) = (String::new(), text.chars());
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        out.push(match chars.next() {
            Some('a') => '\u{7}',
            Some('b') => '\u{8}',
            Some('f') => '\u{c}',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('v') => '\u{b}',
            Some(c @ ('\'' | '\\')) => c,
            other => {
                let shown = other.map_or(String::new(), String::from);
                return Err(format!("invalid string literal: invalid escape char \\{shown}"));
            }
        });
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn paths_lead_through_objects_and_maps() {
        let schema = Schema::from_json(&json!({"type": "object", "properties": {
            "a": {"type": "object", "properties": {"b.c": {"type": "string"}}},
            "m": {"type": "object", "additionalProperties": {"type": "string"}},
            "l": {"type": "array", "items": {"type": "string"}},
        }}))
        .unwrap();
        let found = |path| field_path(path, &schema, true).map(|(path, _)| path.to_string());
        for (path, shown) in [
            (".a", "a"),
            (".a['b.c']", "a.b.c"),
            ("['a']['b.c']", "a.b.c"),
            (".m.x", "m[x]"),
            (r".m['it\'s']", "m[it's]"),
        ] {
            assert_eq!(found(path), Ok(shown.to_owned()), "{path}");
        }
        for (path, why) in [
            ("a", "expected [ or . but got: a"),
            (".", "unexpected end of JSON path"),
            (".x", "does not refer to a valid field"),
            (".l[0]", "expected single quoted string but got 0"),
            (".l.x", "does not refer to a valid field"),
            (".a['b.c'", "unexpected end of JSON path"),
            (r".a['\q']", r"invalid string literal: invalid escape char \q"),
        ] {
            assert_eq!(found(path), Err(why.to_owned()), "{path}");
        }
        let why = field_path(".a['b.c']", &schema, false).unwrap_err();
        assert_eq!(why, "array notation is not allowed");
    }
}
