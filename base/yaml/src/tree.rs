//! Builds a tree from the parser's events.

use crate::{Document, Error, scalar};
use base64::prelude::{BASE64_STANDARD, Engine};
use granit_parser::{Event, Marker, Options, Parser, ScalarStyle, Tag};
use serde_json::{Map, Value};
use std::collections::HashMap;

/// Levels of maps and lists, as many as in JSON.
pub(crate) const DEPTH_MAX: usize = 128;
/// Maps, lists, keys and scalars, with the copies for anchors and aliases.
const NODES_MAX: usize = 250_000;
/// Bytes of keys and scalars, with those copies.
const TEXT_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Scalars {
    Typed,
    Texts,
}

#[derive(Clone, Copy, Default)]
struct Size {
    nodes: usize,
    bytes: usize,
    depth: usize,
}

/// What the next value of a map is for.
enum Slot {
    Key,
    Value(String),
    /// After the key `<<`.
    Merge,
}

enum Collection {
    List(Vec<Value>),
    Map(Map<String, Value>, Slot),
}

/// A map or list that has not ended yet.
struct Open {
    collection: Collection,
    anchor: usize,
    size: Size,
    has_merged: bool,
}

#[derive(Default)]
struct Builder {
    open: Vec<Open>,
    anchors: HashMap<usize, (Value, Size)>,
    spent: Size,
    line: usize,
    root: Option<Value>,
    duplicate: Option<Error>,
}

fn error_at(place: &Marker, why: &str) -> Error {
    Error(format!("line {}, column {}: {why}", place.line(), place.col() + 1))
}

pub(crate) fn build(text: &str, scalars: Scalars) -> Result<Document, Error> {
    let mut options = Options::default();
    // Go's parser does not mind how the further lines of a flow collection or a quoted text are indented.
    options.strict_indentation = false;
    let mut builder = Builder::default();
    for step in Parser::new_from_str_with_options(text, options) {
        // One message ends with the character that it is about.
        let (event, span) = step.map_err(|e| error_at(e.marker(), e.info().split(": `").next().unwrap_or_default()))?;
        if matches!(event, Event::DocumentEnd) {
            break;
        }
        builder.line = span.start.line();
        builder
            .step(event, scalars)
            .map_err(|why| error_at(&span.start, &why))?;
    }
    Ok(Document {
        value: builder.root.unwrap_or_default(),
        duplicate: builder.duplicate,
    })
}

fn read_scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>, scalars: Scalars) -> Result<Value, String> {
    let is_plain = style == ScalarStyle::Plain;
    match tag
        .map(|tag| tag.suffix_in_namespace("tag:yaml.org,2002:").unwrap_or_default())
        .as_deref()
    {
        None if is_plain && (scalars == Scalars::Typed || scalar::is_null(text)) => Ok(scalar::resolve(text)?),
        Some("binary") => {
            let bytes = BASE64_STANDARD.decode(text.replace(['\r', '\n', ' '], ""));
            Ok(String::from_utf8_lossy(&bytes.map_err(|_| "!!binary value contains invalid base64 data")?).into())
        }
        Some(tag @ ("null" | "bool" | "int" | "float")) => match (tag, scalar::resolve(text)?) {
            ("null", value @ Value::Null) | ("bool", value @ Value::Bool(_)) | ("float", value @ Value::Number(_)) => {
                Ok(value)
            }
            ("int", value) if value.is_i64() || value.is_u64() => Ok(value),
            _ => Err(format!("cannot decode the value as a !!{tag}")),
        },
        _ => Ok(text.into()),
    }
}

impl Builder {
    fn step(&mut self, event: Event<'_>, scalars: Scalars) -> Result<(), String> {
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                if let Some(Open {
                    collection: Collection::Map(_, slot @ Slot::Key),
                    ..
                }) = self.open.last_mut()
                    && text == "<<"
                    && style == ScalarStyle::Plain
                {
                    *slot = Slot::Merge;
                    return Ok(());
                }
                let size = self.spend(Size {
                    nodes: 1,
                    bytes: text.len(),
                    depth: 0,
                })?;
                self.add(read_scalar(&text, style, tag.as_deref(), scalars)?, size, anchor)
            }
            Event::Alias(anchor) => {
                let (value, size) = self
                    .anchors
                    .get(&anchor)
                    .ok_or("an anchor's value contains itself")?
                    .clone();
                self.spend(size).and_then(|size| self.add(value, size, 0))
            }
            Event::SequenceStart(_, anchor, _) => self.begin(Collection::List(Vec::new()), anchor),
            Event::MappingStart(_, anchor, _) => self.begin(Collection::Map(Map::new(), Slot::Key), anchor),
            Event::SequenceEnd | Event::MappingEnd => match self.open.pop() {
                Some(Open {
                    collection: Collection::List(items),
                    size,
                    anchor,
                    ..
                }) => self.add(items.into(), size, anchor),
                Some(Open {
                    collection: Collection::Map(map, _),
                    size,
                    anchor,
                    ..
                }) => self.add(map.into(), size, anchor),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }

    /// Counts a new value, or a copy of one, at the present depth.
    fn spend(&mut self, size: Size) -> Result<Size, String> {
        self.spent.nodes += size.nodes;
        self.spent.bytes += size.bytes;
        if self.open.len() + size.depth > DEPTH_MAX {
            Err(format!("exceeded max depth of {DEPTH_MAX}"))
        } else if self.spent.nodes > NODES_MAX || self.spent.bytes > TEXT_BYTES_MAX {
            Err(format!(
                "the document has more than {NODES_MAX} keys and values, or {TEXT_BYTES_MAX} bytes, with its aliases"
            ))
        } else {
            Ok(size)
        }
    }

    fn begin(&mut self, collection: Collection, anchor: usize) -> Result<(), String> {
        let size = self.spend(Size {
            nodes: 1,
            bytes: 0,
            depth: 1,
        })?;
        self.open.push(Open {
            collection,
            anchor,
            size,
            has_merged: false,
        });
        Ok(())
    }

    /// Puts a finished value into its parent. Anchors count from 1.
    fn add(&mut self, value: Value, size: Size, anchor: usize) -> Result<(), String> {
        if anchor != 0 {
            self.spend(size)?;
            self.anchors.insert(anchor, (value.clone(), size));
        }
        let Some(parent) = self.open.last_mut() else {
            self.root = Some(value);
            return Ok(());
        };
        parent.size.nodes += size.nodes;
        parent.size.bytes += size.bytes;
        parent.size.depth = parent.size.depth.max(size.depth + 1);
        let (map, slot) = match &mut parent.collection {
            Collection::Map(map, slot) => (map, slot),
            Collection::List(items) => {
                items.push(value);
                return Ok(());
            }
        };
        match (std::mem::replace(slot, Slot::Key), value) {
            (Slot::Key, Value::String(key)) => *slot = Slot::Value(key),
            (Slot::Key, key @ (Value::Bool(_) | Value::Number(_))) => *slot = Slot::Value(key.to_string()),
            (Slot::Key, _) => return Err("invalid map key: it must be a string, a number or a boolean".into()),
            (Slot::Value(key), value) => {
                // A key beside `<<` may override what that has brought.
                if map.contains_key(&key) && self.duplicate.is_none() && !parent.has_merged {
                    let line = self.line;
                    self.duplicate = Some(Error(format!(
                        "unmarshal errors:\n  line {line}: key {key:?} already set in map"
                    )));
                }
                map.insert(key, value);
            }
            (Slot::Merge, value) => {
                parent.has_merged = true;
                let sources = if let Value::Array(sources) = value {
                    sources
                } else {
                    vec![value]
                };
                // Of several maps, the first wins.
                for source in sources.into_iter().rev() {
                    let Value::Object(source) = source else {
                        return Err("map merge requires map or sequence of maps as the value".into());
                    };
                    map.extend(source);
                }
            }
        }
        Ok(())
    }
}
