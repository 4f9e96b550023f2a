//! What a decoded message becomes: JSON text, a tree, or only the verdict that it could be both.

use super::parse::parse_subtree;
use super::{Error, TREE_DEPTH_MAX, raw_json, text, time};
use base64::Engine;
use serde_json::{Map, Value};

/// Takes the parts of a JSON document in order. In an object each value follows its name.
pub(super) trait Output {
    /// Whether embedded JSON is checked first, and comes with its original (see [`raw_json`]).
    const IS_CHECKED: bool;

    fn open_object(&mut self) -> Result<(), Error>;
    fn close_object(&mut self);
    fn open_list(&mut self) -> Result<(), Error>;
    fn close_list(&mut self);
    /// A name from the table, which needs no escapes.
    fn field(&mut self, _name: &str) {}
    fn key(&mut self, _name: &[u8]) {}
    fn null(&mut self) {}
    fn bool(&mut self, _value: bool) {}
    fn int(&mut self, _value: i64) {}
    fn string(&mut self, _bytes: &[u8]) {}
    fn base64(&mut self, _bytes: &[u8]) {}
    fn time(&mut self, _seconds: i64, _micros: Option<u32>) {}
    fn json(&mut self, json: &[u8]) -> Result<(), Error>;

    /// By way of text, so that a whole number is an integer in a tree too.
    fn double(&mut self, value: f64) -> Result<(), Error> {
        let mut json = Vec::new();
        text::put_double(value, &mut json);
        self.json(&json)
    }
}

/// Appends text. A comma follows every value, and a closing bracket takes the place of the last one.
pub(super) struct Text<'a>(pub &'a mut Vec<u8>);

impl Text<'_> {
    /// Removes the comma after the last value.
    pub fn finish(&mut self) {
        self.0.pop_if(|last| *last == b',');
    }
}

impl Output for Text<'_> {
    const IS_CHECKED: bool = false;

    fn open_object(&mut self) -> Result<(), Error> {
        self.0.push(b'{');
        Ok(())
    }

    fn close_object(&mut self) {
        self.finish();
        self.0.extend_from_slice(b"},");
    }

    fn open_list(&mut self) -> Result<(), Error> {
        self.0.push(b'[');
        Ok(())
    }

    fn close_list(&mut self) {
        self.finish();
        self.0.extend_from_slice(b"],");
    }

    fn field(&mut self, name: &str) {
        self.0.push(b'"');
        self.0.extend_from_slice(name.as_bytes());
        self.0.extend_from_slice(b"\":");
    }

    fn key(&mut self, name: &[u8]) {
        text::put_string(name, self.0);
        self.0.push(b':');
    }

    fn null(&mut self) {
        self.0.extend_from_slice(b"null,");
    }

    fn bool(&mut self, value: bool) {
        self.0.extend_from_slice(if value { b"true," } else { b"false," });
    }

    fn int(&mut self, value: i64) {
        text::put_int(value, self.0);
        self.0.push(b',');
    }

    fn string(&mut self, bytes: &[u8]) {
        text::put_string(bytes, self.0);
        self.0.push(b',');
    }

    fn base64(&mut self, bytes: &[u8]) {
        text::put_base64(bytes, self.0);
        self.0.push(b',');
    }

    fn time(&mut self, seconds: i64, micros: Option<u32>) {
        self.0.push(b'"');
        time::format(seconds, micros, self.0);
        self.0.extend_from_slice(b"\",");
    }

    fn json(&mut self, json: &[u8]) -> Result<(), Error> {
        raw_json::put_compact(json, self.0);
        self.0.push(b',');
        Ok(())
    }
}

fn check_depth(open: usize) -> Result<(), Error> {
    match open {
        TREE_DEPTH_MAX.. => Err(Error::Decode(format!("exceeded max depth of {TREE_DEPTH_MAX}"))),
        _ => Ok(()),
    }
}

fn subtree(json: &[u8], open: usize) -> Result<Value, Error> {
    parse_subtree(json, open).map_err(|error| Error::Decode(error.to_string()))
}

/// `from_utf8_lossy` alone is much slower for valid text.
pub(super) fn lossy(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes).into_owned(), str::to_owned)
}

/// Builds a tree.
#[derive(Default)]
pub(super) struct Tree {
    /// The innermost open list or object, and at the end the whole tree.
    pub current: Value,
    /// The name of the next value.
    name: String,
    /// The same two of each level further out.
    outer: Vec<(Value, String)>,
}

impl Tree {
    fn put(&mut self, value: Value) {
        match &mut self.current {
            Value::Object(members) => drop(members.insert(std::mem::take(&mut self.name), value)),
            Value::Array(items) => items.push(value),
            root => *root = value,
        }
    }

    fn open(&mut self, empty: Value) -> Result<(), Error> {
        check_depth(self.outer.len())?;
        self.outer.push((
            std::mem::replace(&mut self.current, empty),
            std::mem::take(&mut self.name),
        ));
        Ok(())
    }

    fn close(&mut self) {
        let closed = self.current.take();
        (self.current, self.name) = self.outer.pop().unwrap_or_default();
        self.put(closed);
    }
}

impl Output for Tree {
    const IS_CHECKED: bool = true;

    fn open_object(&mut self) -> Result<(), Error> {
        self.open(Value::Object(Map::new()))
    }

    fn close_object(&mut self) {
        self.close();
    }

    fn open_list(&mut self) -> Result<(), Error> {
        self.open(Value::Array(Vec::new()))
    }

    fn close_list(&mut self) {
        self.close();
    }

    fn field(&mut self, name: &str) {
        self.name = name.to_owned();
    }

    fn key(&mut self, name: &[u8]) {
        self.name = lossy(name);
    }

    fn null(&mut self) {
        self.put(Value::Null);
    }

    fn bool(&mut self, value: bool) {
        self.put(value.into());
    }

    fn int(&mut self, value: i64) {
        self.put(value.into());
    }

    fn string(&mut self, bytes: &[u8]) {
        self.put(lossy(bytes).into());
    }

    fn base64(&mut self, bytes: &[u8]) {
        self.put(base64::engine::general_purpose::STANDARD.encode(bytes).into());
    }

    fn time(&mut self, seconds: i64, micros: Option<u32>) {
        let mut text = Vec::with_capacity(32);
        time::format(seconds, micros, &mut text);
        self.put(String::from_utf8(text).unwrap_or_default().into());
    }

    fn json(&mut self, json: &[u8]) -> Result<(), Error> {
        subtree(json, self.outer.len()).map(|value| self.put(value))
    }
}

/// Fails where [`Tree`] would, and keeps nothing.
#[derive(Default)]
pub(super) struct Verdict {
    open: usize,
}

impl Output for Verdict {
    const IS_CHECKED: bool = true;

    fn open_object(&mut self) -> Result<(), Error> {
        check_depth(self.open).map(|()| self.open += 1)
    }

    fn close_object(&mut self) {
        self.open -= 1;
    }

    fn open_list(&mut self) -> Result<(), Error> {
        self.open_object()
    }

    fn close_list(&mut self) {
        self.close_object();
    }

    fn json(&mut self, json: &[u8]) -> Result<(), Error> {
        subtree(json, self.open).map(drop)
    }
}
