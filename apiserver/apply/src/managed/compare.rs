//! What differs between two objects (upstream: structured-merge-diff, `typed/compare.go`).
use super::element::Element;
use super::go::{self, Empty, Object};
use super::items;
use super::set::{Entry, Set};
use crate::schema_cursor::{List, SchemaCursor};
use keelson_machinery::codec::is_original;
use keelson_machinery::schema::TypeId;
use serde_json::Value;

/// The paths that one object has and another lacks, or has with another value. A path may be in two of them, where
/// a list has several items with one key.
#[derive(Debug, Default, PartialEq)]
pub struct Changes<'a> {
    pub added: Set<'a>,
    pub modified: Set<'a>,
    pub removed: Set<'a>,
}

/// How the trees are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reading {
    /// Word by word.
    Exact,
    /// As Go shows objects of built-in kinds: see [`go`].
    Go,
}

/// Compares two objects. What stands at `skip` within the old one counts as absent.
pub fn compare<'a>(
    node: SchemaCursor<'a>,
    old: &'a Value,
    new: &'a Value,
    reading: Reading,
    skip: Option<&'a Value>,
) -> Result<Changes<'a>, String> {
    let mut out = Out::default();
    let comparison = Comparison { reading, skip };
    comparison.value(Some(node), Some(old), Some(new), &mut out)?;
    Ok(Changes {
        added: out.added.below,
        modified: out.modified.below,
        removed: out.removed.below,
    })
}

/// What of a set is at one path and below it.
#[derive(Default)]
struct Part<'a> {
    member: bool,
    below: Set<'a>,
}

#[derive(Default)]
struct Out<'a> {
    added: Part<'a>,
    modified: Part<'a>,
    removed: Part<'a>,
}

impl<'a> Out<'a> {
    fn put(&mut self, element: impl Fn() -> Element<'a>, below: Out<'a>) {
        keelson_machinery::work::step(1);
        for (set, part) in [
            (&mut self.added.below, below.added),
            (&mut self.modified.below, below.modified),
            (&mut self.removed.below, below.removed),
        ] {
            if part.member || !part.below.is_empty() {
                set.insert(Entry {
                    element: element(),
                    member: part.member,
                    below: part.below,
                });
            }
        }
    }
}

/// Which rules apply to a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Map,
    Scalar,
    List,
}

impl Form {
    /// The form that the value has, if its place allows it; else the first that the place allows.
    pub(super) fn of(node: Option<SchemaCursor>, value: Option<&Value>) -> Form {
        let (map, list, scalar) = match node {
            Some(n) => (n.is_map(), n.list().is_some(), n.scalar().is_some()),
            None => (true, true, true),
        };
        match value {
            Some(Value::Object(_)) if map => Form::Map,
            Some(Value::Array(_)) if list => Form::List,
            Some(Value::String(_) | Value::Number(_) | Value::Bool(_)) if scalar => Form::Scalar,
            _ if map => Form::Map,
            _ if scalar => Form::Scalar,
            _ => Form::List,
        }
    }
}

#[derive(Clone, Copy)]
struct Comparison<'a> {
    reading: Reading,
    skip: Option<&'a Value>,
}

type Side<'a> = Option<&'a Value>;

/// Nesting is bounded by the parser that made the trees.
impl<'a> Comparison<'a> {
    fn value(
        self,
        node: Option<SchemaCursor<'a>>,
        old: Side<'a>,
        new: Side<'a>,
        out: &mut Out<'a>,
    ) -> Result<(), String> {
        let (before, after) = (Form::of(node, old), Form::of(node, new));
        let is_leaf = if new.is_none() {
            self.form(before, node, old, new, out)?
        } else {
            // A value that became another kind of thing changes as both.
            if old.is_some() && before != after {
                self.form(before, node, old, new, out)?;
            }
            self.form(after, node, old, new, out)?
        };
        if !is_leaf {
            out.added.member |= old.is_none();
            out.removed.member |= new.is_none();
        }
        Ok(())
    }

    /// True where the value counts as one.
    fn form(
        self,
        form: Form,
        node: Option<SchemaCursor<'a>>,
        old: Side<'a>,
        new: Side<'a>,
        out: &mut Out<'a>,
    ) -> Result<bool, String> {
        match form {
            Form::Scalar => {}
            Form::Map => {
                let (a, b) = (old.and_then(Value::as_object), new.and_then(Value::as_object));
                let id = node
                    .and_then(SchemaCursor::type_id)
                    .filter(|_| self.reading == Reading::Go);
                let is_empty = |map: Option<&Object>| match (map, id) {
                    (None, _) => true,
                    (Some(map), None) => map.is_empty(),
                    (Some(map), Some(id)) => map.is_empty() && go::zero(id).is_empty(),
                };
                let is_one = node.is_some_and(SchemaCursor::is_atomic) || (is_empty(a) && is_empty(b));
                if !is_one {
                    match id {
                        Some(id) => self.structs(id, node, a, b, out)?,
                        None => self.maps(node, a, b, out)?,
                    }
                    return Ok(false);
                }
            }
            Form::List => {
                let (a, b) = (old.and_then(Value::as_array), new.and_then(Value::as_array));
                let list = node.and_then(SchemaCursor::list).unwrap_or(List::Atomic);
                let (a, b) = (a.map_or(&[][..], Vec::as_slice), b.map_or(&[][..], Vec::as_slice));
                if list != List::Atomic && !(a.is_empty() && b.is_empty()) {
                    self.lists(list, node, a, b, out)?;
                    return Ok(false);
                }
            }
        }
        match (old, new) {
            (None, _) => out.added.member = true,
            (_, None) => out.removed.member = true,
            (Some(old), Some(new)) => out.modified.member |= !self.same(node, old, new),
        }
        Ok(true)
    }

    fn same(self, node: Option<SchemaCursor>, old: &Value, new: &Value) -> bool {
        match self.reading {
            Reading::Go => go::same(node, old, new, Empty::Differs),
            Reading::Exact => same(old, new),
        }
    }

    fn maps(
        self,
        node: Option<SchemaCursor<'a>>,
        old: Option<&'a Object>,
        new: Option<&'a Object>,
        out: &mut Out<'a>,
    ) -> Result<(), String> {
        for (name, old, new) in self.fields(old, new) {
            let mut below = Out::default();
            self.value(node.and_then(|n| n.child(name)), old, new, &mut below)?;
            out.put(|| Element::field(name), below);
        }
        Ok(())
    }

    /// The fields of a struct that Go would show, on each side that has the struct.
    fn structs(
        self,
        id: TypeId,
        node: Option<SchemaCursor<'a>>,
        old: Option<&'a Object>,
        new: Option<&'a Object>,
        out: &mut Out<'a>,
    ) -> Result<(), String> {
        let has = |map: Option<&Object>, name: &str| map.is_some_and(|m| m.contains_key(name));
        // If both sides have the struct, what neither names is the same zero.
        let zeros = (old.is_none() || new.is_none()).then(|| go::zero(id));
        let unnamed = zeros.into_iter().flat_map(|z| z.keys());
        let unnamed = unnamed.filter(|name| !has(old, name) && !has(new, name));
        let unnamed = unnamed.map(|name| (name.as_str(), None, None));
        for (name, a, b) in self.fields(old, new).chain(unnamed) {
            let Some(field) = node.and_then(|n| n.field(name)) else {
                continue;
            };
            let a = old.and_then(|_| go::field(id, name, a));
            let b = new.and_then(|_| go::field(id, name, b));
            if a.is_none() && b.is_none() {
                continue;
            }
            let mut below = Out::default();
            self.value(Some(field), a, b, &mut below)?;
            out.put(|| Element::field(name), below);
        }
        Ok(())
    }

    /// The members of two maps by name, without those that are the same on both sides.
    fn fields(
        self,
        old: Option<&'a Object>,
        new: Option<&'a Object>,
    ) -> impl Iterator<Item = (&'a str, Side<'a>, Side<'a>)> {
        let mut old = old.into_iter().flatten().peekable();
        let mut new = new.into_iter().flatten().peekable();
        let next = move || {
            let order = match (old.peek(), new.peek()) {
                (Some((a, _)), Some((b, _))) => a.cmp(b),
                (Some(_), None) => std::cmp::Ordering::Less,
                (None, Some(_)) => std::cmp::Ordering::Greater,
                (None, None) => return None,
            };
            let a = if order.is_le() { old.next() } else { None };
            let b = if order.is_ge() { new.next() } else { None };
            let name = a.or(b).map(|(name, _)| name.as_str())?;
            let a = a.map(|(_, v)| v);
            let a = a.filter(|v| !self.skip.is_some_and(|s| std::ptr::eq(s, *v)));
            Some((name, a, b.map(|(_, v)| v)))
        };
        std::iter::from_fn(next).filter(|(name, a, b)| !is_original(name) && a != b)
    }

    fn lists(
        self,
        list: List<'a>,
        node: Option<SchemaCursor<'a>>,
        old: &'a [Value],
        new: &'a [Value],
        out: &mut Out<'a>,
    ) -> Result<(), String> {
        let item = node.and_then(SchemaCursor::item);
        let (old, new) = (by_element(list, item, old)?, by_element(list, item, new)?);
        let (mut old, mut new) = (old.as_slice(), new.as_slice());
        while let Some(element) = first_of(old, new) {
            let (a, rest) = split(old, element);
            old = rest;
            let (b, rest) = split(new, element);
            new = rest;
            let mut below = Out::default();
            match (a, b) {
                ([] | [_], [] | [_]) => {
                    let (a, b) = (a.first().map(|a| a.1), b.first().map(|b| b.1));
                    if a == b {
                        continue;
                    }
                    self.value(item, a, b, &mut below)?;
                }
                // Items with the same key count as one value.
                ([_, _, ..], [_, _, ..]) => {
                    let same = a.len() == b.len() && a.iter().zip(b).all(|(a, b)| self.same(item, a.1, b.1));
                    below.modified.member = !same;
                }
                ([_, _, ..], _) => {
                    if let Some((_, b)) = b.first() {
                        self.value(item, None, Some(b), &mut below)?;
                    }
                    below.removed.member = true;
                }
                (_, _) => {
                    if let Some((_, a)) = a.first() {
                        self.value(item, Some(a), None, &mut below)?;
                    }
                    below.added.member = true;
                }
            }
            out.put(|| element.clone(), below);
        }
        Ok(())
    }
}

type Item<'a> = (Element<'a>, &'a Value);

/// The items, sorted by their elements; those with the same one in the order of the list.
fn by_element<'a>(list: List<'a>, node: Option<SchemaCursor<'a>>, items: &'a [Value]) -> Result<Vec<Item<'a>>, String> {
    let mut out = Vec::with_capacity(items.len());
    for (i, item) in items.iter().enumerate() {
        let element = items::element(list, node, item).map_err(|e| format!("element {i}: {e}"))?;
        out.push((element, item));
    }
    out.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(out)
}

fn first_of<'s, 'a>(old: &'s [Item<'a>], new: &'s [Item<'a>]) -> Option<&'s Element<'a>> {
    match (old.first(), new.first()) {
        (Some((a, _)), Some((b, _))) => Some(a.min(b)),
        (a, b) => a.or(b).map(|(element, _)| element),
    }
}

/// The items at the start that have this element, and the rest.
fn split<'s, 'a>(items: &'s [Item<'a>], element: &Element) -> (&'s [Item<'a>], &'s [Item<'a>]) {
    let end = items.iter().position(|(e, _)| e != element).unwrap_or(items.len());
    items.split_at(end)
}

/// Whether two values are the same: numbers by what they are, not by how they are written.
pub(super) fn same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(x), Value::Number(y)) => x == y || x.as_f64() == y.as_f64(),
        (Value::Array(x), Value::Array(y)) => x.len() == y.len() && x.iter().zip(y).all(|(x, y)| same(x, y)),
        (Value::Object(x), Value::Object(y)) => {
            let count = |map: &Object| map.keys().filter(|k| !is_original(k)).count();
            let mut both = x.iter().filter(|(k, _)| !is_original(k));
            count(x) == count(y) && both.all(|(k, v)| y.get(k).is_some_and(|w| same(v, w)))
        }
        _ => a == b,
    }
}
