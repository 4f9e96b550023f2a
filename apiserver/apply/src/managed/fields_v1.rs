//! Sets as the text of `fieldsV1` (upstream: structured-merge-diff, `fieldpath/serialize.go` and `serialize-pe.go`).
//!
//! `{"f:spec":{"f:ports":{"k:{\"port\":80}":{".":{},"f:name":{}}}}}`: `f:` a field, `k:` an item of a list by its
//! keys, `v:` an item of a set, `i:` an item by its place, `.` the thing itself beside what is below.
//!
//! This text is read and written at each update, so a set borrows from it whatever has no escapes.
use super::element::{Element, Literal};
use super::set::{Entry, Set};
use keelson_machinery::codec::text;
use serde::de::IgnoredAny;
use serde_json::Value;
use std::borrow::Cow;

/// How deep sets may nest: no object does, for the JSON parser stops there.
const DEPTH_MAX: usize = 128;

/// Reads a set. Elements of unknown types are dropped, as a future version may know more.
pub fn read(text: &str) -> Result<Set<'_>, String> {
    let mut reader = Reader { text, at: 0 };
    let set = reader.object(0)?.0;
    match reader.next() {
        None => Ok(set),
        Some(_) => Err(reader.unexpected("the end")),
    }
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Reader<'a> {
    fn unexpected(&self, wanted: &str) -> String {
        format!("expected {wanted} at byte {} of fieldsV1", self.at)
    }

    /// The next byte that is no white space, without taking it.
    fn next(&mut self) -> Option<u8> {
        let bytes = self.text.as_bytes();
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = bytes.get(self.at) {
            self.at += 1;
        }
        bytes.get(self.at).copied()
    }

    fn take(&mut self, byte: u8) -> bool {
        let is = self.next() == Some(byte);
        self.at += usize::from(is);
        is
    }

    /// What is below an element, and whether the element itself is a member.
    fn object(&mut self, depth: usize) -> Result<(Set<'a>, bool), String> {
        if depth > DEPTH_MAX {
            return Err(format!("fieldsV1 is nested deeper than {DEPTH_MAX} levels"));
        }
        let (mut entries, mut member) = (Vec::new(), false);
        if !self.take(b'{') {
            // `null` is as good as `{}`.
            self.parse::<()>().map_err(|_| self.unexpected("an object"))?;
            return Ok((Set::default(), true));
        }
        let mut first = true;
        while !self.take(b'}') {
            if !first && !self.take(b',') {
                return Err(self.unexpected("a comma"));
            }
            first = false;
            let key = self.string()?;
            if !self.take(b':') {
                return Err(self.unexpected("a colon"));
            }
            if key == "." {
                member = true;
                self.parse::<IgnoredAny>()?;
                continue;
            }
            match element(key)? {
                Some(element) => {
                    let (below, member) = self.object(depth + 1)?;
                    entries.push(Entry { element, member, below });
                }
                None => {
                    self.parse::<IgnoredAny>()?;
                }
            }
        }
        member |= entries.is_empty();
        Ok((Set::of_entries(entries), member))
    }

    /// The inside of a string, with its escapes as they are.
    fn string(&mut self) -> Result<&'a str, String> {
        if !self.take(b'"') {
            return Err(self.unexpected("a string"));
        }
        let start = self.at;
        let rest = self.text.as_bytes().get(start..).unwrap_or_default();
        let mut escaped = false;
        for (i, byte) in rest.iter().enumerate() {
            match byte {
                b'"' if !escaped => {
                    self.at = start + i + 1;
                    return Ok(self.text.get(start..start + i).unwrap_or_default());
                }
                _ => escaped = *byte == b'\\' && !escaped,
            }
        }
        Err(self.unexpected("the end of a string"))
    }

    fn parse<T: serde::de::DeserializeOwned>(&mut self) -> Result<T, String> {
        let rest = self.text.get(self.at..).unwrap_or_default();
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<T>();
        let value = match values.next() {
            Some(Ok(value)) => value,
            _ => return Err(self.unexpected("a value")),
        };
        self.at += values.byte_offset();
        Ok(value)
    }
}

/// The text between the quotes of a JSON string.
fn unescape(raw: &str) -> Result<Cow<'_, str>, String> {
    if !raw.contains('\\') {
        return Ok(Cow::Borrowed(raw));
    }
    let text = serde_json::from_str::<String>(&format!("\"{raw}\""));
    text.map(Cow::Owned).map_err(|e| format!("a key of fieldsV1: {e}"))
}

/// The element that a key stands for, `None` for types that are not known. The key still has its escapes.
fn element(key: &str) -> Result<Option<Element<'_>>, String> {
    if let Some(name) = key.strip_prefix("f:") {
        return Ok(Some(Element::Field(unescape(name)?)));
    }
    if let Some(fields) = key.strip_prefix("k:").and_then(plain_key) {
        return Ok(Some(Element::Key(fields)));
    }
    let text = unescape(key)?;
    let (kind, rest) = match (text.get(..1), text.get(1..2), text.get(2..)) {
        (Some(kind), Some(":"), Some(rest)) => (kind, rest),
        _ => return Err(format!("missing colon: {text}")),
    };
    let wrong = |e: &dyn std::fmt::Display| format!("{text}: {e}");
    Ok(Some(match kind {
        "f" => Element::Field(Cow::Owned(rest.to_owned())),
        "v" => Element::Value(Literal::read(serde_json::from_str(rest).map_err(|e| wrong(&e))?)),
        "k" => {
            let fields: serde_json::Map<String, Value> = serde_json::from_str(rest).map_err(|e| wrong(&e))?;
            let fields = fields.into_iter().map(|(name, v)| (name.into(), Literal::read(v)));
            Element::Key(fields.collect())
        }
        "i" => Element::Index(rest.parse().map_err(|e| wrong(&e))?),
        _ => return Ok(None),
    }))
}

/// `{\"name\":\"a\",\"port\":80}`, where nothing but the quotes is escaped and the names are sorted.
fn plain_key(text: &str) -> Option<Vec<(Cow<'_, str>, Literal<'_>)>> {
    let mut rest = text.strip_prefix('{')?.strip_suffix('}')?;
    let mut fields: Vec<(Cow<str>, Literal)> = Vec::with_capacity(rest.len() / 24 + 1);
    loop {
        let (name, value) = quoted(rest)?;
        let value = value.strip_prefix(':')?;
        let (literal, after) = match quoted(value) {
            Some((text, after)) => (Literal::String(text.into()), after),
            None => {
                let (word, after) = value.split_at(value.find(',').unwrap_or(value.len()));
                let literal = match word {
                    "true" => Literal::Bool(true),
                    "false" => Literal::Bool(false),
                    _ if word.len() <= 9 && word.bytes().all(|b| b.is_ascii_digit()) => {
                        Literal::Float(f64::from(word.parse::<u32>().ok()?))
                    }
                    _ => return None,
                };
                (literal, after)
            }
        };
        if fields.last().is_some_and(|(before, _)| **before >= *name) {
            return None;
        }
        fields.push((name.into(), literal));
        if after.is_empty() {
            return Some(fields);
        }
        rest = after.strip_prefix(',')?;
    }
}

/// What is between two escaped quotes at the start, and the rest.
fn quoted(text: &str) -> Option<(&str, &str)> {
    let inside = text.strip_prefix("\\\"")?;
    let (word, rest) = inside.split_at(inside.find('\\')?);
    Some((word, rest.strip_prefix("\\\"")?))
}

/// Writes a set, byte for byte as upstream does.
pub fn write(set: &Set) -> String {
    let mut out = Vec::with_capacity(256);
    put(set, false, &mut out, &mut Vec::new());
    // What is written is made of strings.
    String::from_utf8(out).unwrap_or_default()
}

fn put(set: &Set, member: bool, out: &mut Vec<u8>, key: &mut Vec<u8>) {
    out.push(b'{');
    if member && !set.is_empty() {
        out.extend_from_slice(b"\".\":{}");
    }
    for (i, e) in set.entries.iter().enumerate() {
        if i > 0 || member {
            out.push(b',');
        }
        key.clear();
        put_key(&e.element, key);
        text::put_string(key, out);
        out.push(b':');
        put(&e.below, e.member, out, key);
    }
    out.push(b'}');
}

fn put_key(element: &Element, out: &mut Vec<u8>) {
    match element {
        Element::Field(name) => {
            out.extend_from_slice(b"f:");
            out.extend_from_slice(name.as_bytes());
        }
        Element::Key(fields) => {
            out.extend_from_slice(b"k:{");
            for (i, (name, value)) in fields.iter().enumerate() {
                if i > 0 {
                    out.push(b',');
                }
                text::put_string(name.as_bytes(), out);
                out.push(b':');
                value.put(out);
            }
            out.push(b'}');
        }
        Element::Value(value) => {
            out.extend_from_slice(b"v:");
            value.put(out);
        }
        Element::Index(i) => {
            out.extend_from_slice(b"i:");
            text::put_int(*i, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_and_writes_the_same() {
        for text in [
            "{}",
            r#"{"f:metadata":{"f:annotations":{".":{},"f:a.b/c":{}}},"f:spec":{"f:replicas":{}}}"#,
            r#"{"f:ports":{"k:{\"port\":80,\"protocol\":\"TCP\"}":{".":{},"f:port":{}},"k:{\"port\":443,\"protocol\":\"TCP\"}":{".":{}}}}"#,
            r#"{"f:finalizers":{".":{},"v:\"a/b\"":{},"v:\"x \\\"y\\\" \\u003c\"":{},"v:true":{}},"f:x":{"i:0":{},"i:10":{}}}"#,
            r#"{"f:a\"\\\n":{},"f:b":{"k:{\"a\":null}":{}}}"#,
        ] {
            let set = read(text).unwrap();
            // A member with nothing else below says so by being empty.
            assert_eq!(write(&set), text.replace(r#"{".":{}}"#, "{}"));
        }
    }

    #[test]
    fn reads_what_others_write() {
        for (text, same) in [
            // Any order, white space, `null`.
            (
                r#" { "f:b" : null , "f:a" : { "f:y" : { } , "f:x" : {} } } "#,
                r#"{"f:a":{"f:x":{},"f:y":{}},"f:b":{}}"#,
            ),
            // Keys are sorted by name, items by value.
            (
                r#"{"k:{\"b\":1,\"a\":9}":{},"k:{\"a\":10}":{},"k:{\"a\":9}":{}}"#,
                r#"{"k:{\"a\":9}":{},"k:{\"a\":9,\"b\":1}":{},"k:{\"a\":10}":{}}"#,
            ),
            // Types from the future are dropped, with all below; what held only them is a member.
            (
                r#"{"z:what":{"f:a":{}},"f:b":{"z:x":{}},"f:c":{"z:x":{},"f:d":{}}}"#,
                r#"{"f:b":{},"f:c":{"f:d":{}}}"#,
            ),
        ] {
            assert_eq!(write(&read(text).unwrap()), same, "{text}");
        }
    }

    #[test]
    fn refuses_what_is_no_set() {
        let deep = format!("{}{}", r#"{"f:a":"#.repeat(200), "{}");
        for text in [
            "",
            "[]",
            "5",
            r#"{"f:a"}"#,
            r#"{"f:a":{}"#,
            r#"{"f:a":5}"#,
            r#"{"f:a":{}}x"#,
            r#"{"fa":{}}"#,
            r#"{"f":{}}"#,
            r#"{"":{}}"#,
            r#"{"i:x":{}}"#,
            r#"{"v:{":{}}"#,
            r#"{"k:5":{}}"#,
            r#"{"é":{}}"#,
            deep.as_str(),
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
