//! JSON text inside objects (`runtime.RawExtension`, `JSON`, `FieldsV1`).
//!
//! Clients compare these texts byte by byte: a DaemonSet controller finds its current revision so. So they
//! are stored and served as their writer wrote them.
//!
//! A tree holds the parsed value, like that of any field. Where Go's encoder would write this value in another
//! way than its writer did, the tree also holds the *original*: the text itself, under the field's name behind
//! a NUL ([`original_key`]), or a list of texts for a list of such values. An original counts only as long as it
//! means the same as the value beside it, so that whoever changes a value need not know of it.
//!
//! The sets of `managedFields` are large, and nobody but server-side apply looks into them. A tree has only their
//! original, and no value beside it. A value that a client's patch puts there counts, until it is stored.
use super::{check_json, parse_tree, text};
use crate::schema::{Field, Kind, Shape};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::borrow::Cow;

/// The field that holds the set of an entry of `managedFields`, and where its original is.
pub(super) const FIELDS_V1: &str = "fieldsV1";
pub(super) const FIELDS_V1_TEXT: &str = "\0fieldsV1";

/// Whether values of this kind are JSON text in the message.
pub(crate) fn is_raw(kind: Kind) -> bool {
    matches!(kind, Kind::FieldsV1 | Kind::RawExtension | Kind::AnyJson)
}

/// Where a tree holds the original of a field.
pub(crate) fn original_key(field: &str) -> String {
    format!("\0{field}")
}

/// The field whose original is under `key`; `None` for ordinary keys.
pub(crate) fn original_of(key: &str) -> Option<&str> {
    key.strip_prefix('\0')
}

/// Whether a tree has under `key` no field, but the text of one beside it. Who compares or lists the members of
/// a message passes over it.
pub fn is_original(key: &str) -> bool {
    original_of(key).is_some()
}

/// Puts a field into the tree of its message: the value, and its original where it needs one.
pub(crate) fn insert(map: &mut Map<String, Value>, field: &Field, json: &str) -> Result<(), serde_json::Error> {
    if field.kind == Kind::FieldsV1 && json != "null" {
        set_fields_text(map, json.to_owned());
        return Ok(());
    }
    // A request may not nest as deep as a tree, since this text will stand inside one.
    check_json(json.as_bytes())?;
    let value = parse_tree(json.as_bytes())?;
    let original = match (field.shape, &value) {
        (_, Value::Null) => None,
        (Shape::List, Value::Array(_)) => {
            let items: Vec<&RawValue> = serde_json::from_str(json)?;
            let plain = items.iter().all(|i| is_canonical(i.get()));
            (!plain).then(|| items.iter().map(|i| Value::from(i.get())).collect())
        }
        _ => (!is_canonical(json)).then(|| Value::from(json)),
    };
    let key = original_key(field.json);
    match original {
        Some(original) => map.insert(key, original),
        None => map.remove(&key),
    };
    map.insert(field.json.to_owned(), value);
    Ok(())
}

/// The text of the set of an entry of `managedFields`.
pub fn fields_text(entry: &Value) -> Cow<'_, str> {
    if let Some(value) = entry.get(FIELDS_V1).filter(|v| !v.is_null()) {
        let mut out = Vec::new();
        put_canonical(value, &mut out);
        return Cow::Owned(String::from_utf8(out).unwrap_or_default());
    }
    let text = entry.get(FIELDS_V1_TEXT).and_then(Value::as_str);
    Cow::Borrowed(text.unwrap_or("{}"))
}

/// At least the number of maps with members in the text of a set. Its keys hold JSON too.
pub fn maps_in(text: &str) -> usize {
    let opened = text.as_bytes().windows(2);
    opened.filter(|pair| pair[0] == b'{' && pair[1] != b'}').count()
}

/// At least the number of maps with members that [`expand_fields`] makes.
pub(crate) fn maps_in_sets(object: &Value) -> usize {
    let entries = crate::tree::items(&object["metadata"]["managedFields"]);
    entries.iter().map(|entry| maps_in(&fields_text(entry))).sum()
}

/// Sets it.
pub fn set_fields_text(entry: &mut Map<String, Value>, text: String) {
    entry.remove(FIELDS_V1);
    entry.insert(FIELDS_V1_TEXT.to_owned(), text.into());
}

/// The text of a field that has no value beside it, in the tree `map` of its message.
pub(super) fn lone_text<'a>(map: &'a Map<String, Value>, field: &Field) -> Option<&'a str> {
    if field.kind != Kind::FieldsV1 || map.get(field.json).is_some_and(|v| !v.is_null()) {
        return None;
    }
    map.get(FIELDS_V1_TEXT)?.as_str()
}

fn own_entries(object: &mut Value) -> impl Iterator<Item = &mut Map<String, Value>> {
    let list = object.get_mut("metadata").and_then(|m| m.get_mut("managedFields"));
    let list = list.and_then(Value::as_array_mut);
    list.into_iter().flatten().filter_map(Value::as_object_mut)
}

/// Gives the sets of an object's `managedFields` their values, for those who look into them after all.
pub(crate) fn expand_fields(object: &mut Value) {
    for entry in own_entries(object) {
        if let Some(Value::String(text)) = entry.remove(FIELDS_V1_TEXT) {
            let value = parse_tree(text.as_bytes()).unwrap_or_default();
            entry.entry(FIELDS_V1).or_insert(value);
        }
    }
}

/// The text of a field's value (`item` of a list) in the tree `map` of its message.
pub(super) fn text_of(map: &Map<String, Value>, field: &Field, item: Option<usize>, value: &Value) -> Vec<u8> {
    let original = map.get(&original_key(field.json));
    let original = match item {
        Some(i) => original.and_then(|o| o.get(i)),
        None => original,
    };
    if let Some(original) = original.and_then(Value::as_str)
        && parse_tree(original.as_bytes()).is_ok_and(|parsed| parsed == *value)
    {
        return original.as_bytes().to_vec();
    }
    let mut out = Vec::new();
    put_canonical(value, &mut out);
    out
}

/// Appends JSON as Go's encoder writes it.
pub fn put_canonical(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Null => out.extend_from_slice(b"null"),
        Value::Bool(b) => out.extend_from_slice(if *b { b"true" } else { b"false" }),
        Value::Number(n) => match (n.as_i64(), n.as_u64()) {
            (Some(i), _) => text::put_int(i, out),
            (_, Some(u)) => out.extend_from_slice(itoa::Buffer::new().format(u).as_bytes()),
            _ => text::put_double(n.as_f64().unwrap_or_default(), out),
        },
        Value::String(s) => put_string(s, out),
        Value::Array(items) => {
            out.push(b'[');
            for (i, item) in items.iter().enumerate() {
                if i > 0 {
                    out.push(b',');
                }
                put_canonical(item, out);
            }
            out.push(b']');
        }
        Value::Object(map) => {
            let mut entries: Vec<(&String, &Value)> = map.iter().collect();
            entries.sort_by_key(|e| e.0);
            out.push(b'{');
            for (i, (key, item)) in entries.into_iter().enumerate() {
                if i > 0 {
                    out.push(b',');
                }
                put_string(key, out);
                out.push(b':');
                put_canonical(item, out);
            }
            out.push(b'}');
        }
    }
}

/// A string with the escapes of Go's encoder, which also writes `<`, `>` and `&` for browsers.
pub fn put_string(value: &str, out: &mut Vec<u8>) {
    let at = out.len();
    text::put_string(value.as_bytes(), out);
    if out.get(at..).is_some_and(|s| s.iter().any(|b| may_need_escape(*b))) {
        let written = out.split_off(at);
        put_compact(&written, out);
    }
}

/// `<`, `>`, `&`, and the first byte of the line separators U+2028 and U+2029, which begins other characters too.
fn may_need_escape(byte: u8) -> bool {
    matches!(byte, b'<' | b'>' | b'&' | 0xe2)
}

/// Appends JSON text as Go's encoder passes it on: without white space, so that it is one line, and with its
/// escapes of `<`, `>`, `&` and line separators.
pub(super) fn put_compact(json: &[u8], out: &mut Vec<u8>) {
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\n' | b'\r');
    // Without a way out in the middle of a chunk the compiler looks at many bytes at once.
    let is_plain = |chunk: &[u8]| {
        !chunk
            .iter()
            .fold(false, |found, b| found | (*b <= b' ') | may_need_escape(*b))
    };
    if json.as_chunks::<64>().0.iter().all(|chunk| is_plain(chunk))
        && json
            .last_chunk::<64>()
            .map_or_else(|| is_plain(json), |last| is_plain(last))
    {
        out.extend_from_slice(json);
        return;
    }
    let (mut in_string, mut escaped) = (false, false);
    let mut rest = json.iter().enumerate();
    while let Some((at, &byte)) = rest.next() {
        let separator = match json.get(at..at + 3) {
            Some([0xe2, 0x80, last @ (0xa8 | 0xa9)]) => Some(*last),
            _ => None,
        };
        match byte {
            _ if !in_string && is_space(&byte) => continue,
            b'<' => out.extend_from_slice(b"\\u003c"),
            b'>' => out.extend_from_slice(b"\\u003e"),
            b'&' => out.extend_from_slice(b"\\u0026"),
            _ => match separator {
                Some(last) => {
                    out.extend_from_slice(if last == 0xa8 { b"\\u2028" } else { b"\\u2029" });
                    rest.nth(1);
                }
                None => out.push(byte),
            },
        }
        in_string ^= byte == b'"' && !escaped;
        escaped = in_string && byte == b'\\' && !escaped;
    }
}

/// Appends an original. A client can put any string under such a key: what is no JSON stays a string.
pub(super) fn put_original(text: &str, out: &mut Vec<u8>) {
    match serde_json::from_str::<serde::de::IgnoredAny>(text) {
        Ok(_) => put_compact(text.as_bytes(), out),
        Err(_) => put_string(text, out),
    }
}

/// How many levels valid JSON has.
pub(super) fn depth(json: &[u8]) -> usize {
    let (mut depth, mut deepest, mut in_string, mut escaped) = (0_usize, 0, false, false);
    for &byte in json {
        match byte {
            b'{' | b'[' if !in_string => depth += 1,
            b'}' | b']' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
        in_string ^= byte == b'"' && !escaped;
        escaped = in_string && byte == b'\\' && !escaped;
    }
    deepest
}

/// An object or a list that is open, for the former with the key before.
enum Open<'a> {
    Object(Option<Cow<'a, str>>),
    List,
}

/// Whether valid JSON is written as [`put_canonical`] writes it.
pub(super) fn is_canonical(json: &str) -> bool {
    let bytes = json.as_bytes();
    let mut open = Vec::new();
    let mut key_next = false;
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        match byte {
            b'{' => {
                open.push(Open::Object(None));
                key_next = true;
            }
            b'[' => open.push(Open::List),
            b'}' | b']' => {
                open.pop();
                key_next = false;
            }
            b',' => key_next = matches!(open.last(), Some(Open::Object(_))),
            b'"' => {
                let Some(length) = canonical_string_len(bytes.get(at..).unwrap_or_default()) else {
                    return false;
                };
                if std::mem::take(&mut key_next)
                    && let Some(Open::Object(before)) = open.last_mut()
                {
                    let key = unquoted(json.get(at..at + length).unwrap_or_default());
                    if before.as_ref().is_some_and(|b| key <= *b) {
                        return false;
                    }
                    *before = Some(key);
                }
                at += length;
                continue;
            }
            b'-' | b'0'..=b'9' => {
                let rest = json.get(at..).unwrap_or_default();
                let number = rest.split([',', ']', '}']).next().unwrap_or_default();
                if !is_canonical_number(number) {
                    return false;
                }
                at += number.len();
                continue;
            }
            b' ' | b'\t' | b'\n' | b'\r' => return false,
            // A colon, or a letter of `true`, `false` or `null`.
            _ => {}
        }
        at += 1;
    }
    true
}

/// What a string of JSON says.
fn unquoted(json: &str) -> Cow<'_, str> {
    if json.contains('\\') {
        return Cow::Owned(serde_json::from_str(json).unwrap_or_default());
    }
    Cow::Borrowed(json.trim_matches('"'))
}

fn is_canonical_number(number: &str) -> bool {
    if number.len() <= 18 && number.bytes().all(|b| b.is_ascii_digit()) {
        return true;
    }
    let mut written = Vec::new();
    match serde_json::from_str::<Value>(number) {
        Ok(value) => put_canonical(&value, &mut written),
        Err(_) => return false,
    }
    written == number.as_bytes()
}

/// Length of the string at the start, with its quotes; `None` where Go's encoder would write it otherwise.
fn canonical_string_len(bytes: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        match bytes.get(at)? {
            b'"' => return Some(at + 1),
            b'<' | b'>' | b'&' => return None,
            0xe2 if matches!(bytes.get(at + 1..at + 3), Some([0x80, 0xa8 | 0xa9])) => return None,
            b'\\' => match bytes.get(at + 1)? {
                b'"' | b'\\' | b'n' | b'r' | b't' | b'b' | b'f' => at += 2,
                b'u' => {
                    match bytes.get(at + 2..at + 6)? {
                        b"003c" | b"003e" | b"0026" | b"2028" | b"2029" => {}
                        [b'0', b'0', b'0', b'0'..=b'7' | b'b' | b'e' | b'f'] => {}
                        [b'0', b'0', b'1', b'0'..=b'9' | b'a'..=b'f'] => {}
                        _ => return None,
                    }
                    at += 6;
                }
                _ => return None,
            },
            _ => at += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn canonical(json: &str) -> String {
        let mut out = Vec::new();
        put_canonical(&serde_json::from_str(json).unwrap(), &mut out);
        String::from_utf8(out).unwrap()
    }
    fn compact(json: &str) -> String {
        let mut out = Vec::new();
        put_compact(json.as_bytes(), &mut out);
        String::from_utf8(out).unwrap()
    }

    /// Texts that Go's `json.Marshal` writes of parsed JSON.
    #[test]
    fn what_go_writes_is_canonical() {
        for json in [
            r#"{}"#,
            r#"[]"#,
            r#"null"#,
            r#""a \u003cb\u003e \u0026 \"q\" \\ \n \u2028 \u0001 é""#,
            r#"{"a":1,"a-b":{"x":[true,false,null,-5,0.5,1e+21,1.5e-7]},"b":"","c":{}}"#,
            r#"{"f:spec":{"f:containers":{"k:{\"name\":\"c\"}":{".":{}}}}}"#,
        ] {
            assert_eq!(canonical(json), json);
            assert_eq!(compact(json), json);
            assert!(is_canonical(json), "{json}");
        }
    }

    #[test]
    fn other_texts_are_not() {
        for (json, wanted) in [
            (r#"{"b":1,"a":2}"#, r#"{"a":2,"b":1}"#),
            (r#"{"a":1,"a":2}"#, r#"{"a":2}"#),
            (r#"{"a" : [ 1 ]}"#, r#"{"a":[1]}"#),
            (r#""a<b""#, r#""a\u003cb""#),
            (r#""\/""#, r#""/""#),
            (r#""\u0041\u000a""#, r#""A\n""#),
            ("\"\u{2028}\"", r#""\u2028""#),
            ("1.0", "1"),
            ("1e3", "1000"),
            ("12345678901234567890123", "1.2345678901234568e+22"),
        ] {
            assert!(!is_canonical(json), "{json}");
            assert_eq!(canonical(json), wanted);
        }
    }

    #[test]
    fn texts_are_passed_on_as_go_does() {
        assert_eq!(
            compact("{ \"b\" : \"x y\\\" <\" ,\n\"a\":\t[1.0, \"\\\\\"] }\n"),
            r#"{"b":"x y\" \u003c","a":[1.0,"\\"]}"#
        );
        assert_eq!(compact("\"\u{2028}â\""), "\"\\u2028â\"");
    }
}
