//! Paths into objects, as columns of custom resources name them: `.status.conditions[?(@.type=="Ready")].status`
//! (upstream: client-go/util/jsonpath, whose syntax differs from other JSONPaths).
//!
//! Not here: templates with text around the path, and `range`.
mod parse;

use keelson_machinery::go_text;
use serde_json::Value;
use std::borrow::Cow;
use std::cmp::Ordering;

/// How many values one path may lead to, those on the way included.
const FOUND_MAX: usize = 100_000;
/// How deep `..` looks.
const DEPTH_MAX: usize = 200;

/// A parsed path.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonPath(Vec<Step>);

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Field(String),
    /// `.*`
    Every,
    /// `..`
    Below,
    /// `[from:to:step]`; one index is a slice of one.
    Slice(Slice),
    /// `[0,2]`
    Union(Vec<Vec<Step>>),
    Filter(Filter),
    /// Text, numbers and truth values stand for themselves.
    Literal(Value),
    /// A bare word, which means nothing here.
    Word(String),
}

#[derive(Clone, Debug, PartialEq)]
struct Slice {
    from: Option<i64>,
    to: Option<i64>,
    /// `to` only follows from `from`.
    is_one: bool,
    step: Option<i64>,
}

/// `[?(left operator right)]`; without an operator, whatever `left` finds is enough.
#[derive(Clone, Debug, PartialEq)]
struct Filter {
    left: Vec<Step>,
    compared: Option<(String, Vec<Step>)>,
}

type Found<'a> = Vec<Cow<'a, Value>>;

impl JsonPath {
    /// A path without braces around it. The error is worded as upstream's.
    pub fn parse(text: &str) -> Result<JsonPath, String> {
        parse::action(text, 0).map(JsonPath)
    }

    /// All values that the path leads to; what is missing leads to none. An index out of bounds is an error, and so is
    /// a comparison of things that do not compare.
    pub fn find<'a>(&self, object: &'a Value) -> Result<Vec<Cow<'a, Value>>, String> {
        let mut budget = FOUND_MAX;
        walk(vec![Cow::Borrowed(object)], &self.0, &mut budget)
    }
}

fn walk<'a>(mut found: Found<'a>, steps: &[Step], budget: &mut usize) -> Result<Found<'a>, String> {
    for step in steps {
        keelson_machinery::work::step(found.len());
        found = take(found, step, budget)?;
        *budget = budget
            .checked_sub(found.len())
            .ok_or_else(|| format!("path leads to more than {FOUND_MAX} values"))?;
    }
    Ok(found)
}

/// What is in an object or a list.
fn children<'a>(value: Cow<'a, Value>) -> Found<'a> {
    match value {
        Cow::Borrowed(Value::Object(map)) => map.values().map(Cow::Borrowed).collect(),
        Cow::Borrowed(Value::Array(items)) => items.iter().map(Cow::Borrowed).collect(),
        // Only literals are owned, and they hold nothing.
        _ => Vec::new(),
    }
}

fn take<'a>(found: Found<'a>, step: &Step, budget: &mut usize) -> Result<Found<'a>, String> {
    match step {
        Step::Field(name) => Ok(found
            .into_iter()
            .filter_map(|value| match value {
                Cow::Borrowed(value) => value.as_object()?.get(name).map(Cow::Borrowed),
                Cow::Owned(_) => None,
            })
            .collect()),
        Step::Every => Ok(found.into_iter().flat_map(children).collect()),
        Step::Below => {
            let mut all = Vec::new();
            found.into_iter().try_for_each(|v| below(v, 0, budget, &mut all))?;
            Ok(all)
        }
        Step::Slice(slice) => sliced(found, slice),
        Step::Union(paths) => {
            let mut all = Vec::new();
            for path in paths {
                all.extend(walk(found.clone(), path, budget)?);
            }
            Ok(all)
        }
        Step::Filter(filter) => filtered(found, filter, budget),
        Step::Literal(value) => Ok(vec![Cow::Owned(value.clone())]),
        Step::Word(word) => Err(format!("unrecognized identifier {word}")),
    }
}

/// Every object and list in a value that holds something, itself first.
fn below<'a>(value: Cow<'a, Value>, depth: usize, budget: &mut usize, all: &mut Found<'a>) -> Result<(), String> {
    let inside = children(value.clone());
    if inside.is_empty() || depth > DEPTH_MAX {
        return Ok(());
    }
    *budget = budget
        .checked_sub(inside.len())
        .ok_or_else(|| format!("path leads to more than {FOUND_MAX} values"))?;
    all.push(value);
    inside.into_iter().try_for_each(|v| below(v, depth + 1, budget, all))
}

fn sliced<'a>(found: Found<'a>, slice: &Slice) -> Result<Found<'a>, String> {
    let mut all = Vec::new();
    for value in found {
        let items = match value {
            Cow::Borrowed(Value::Array(items)) => items,
            value if value.is_null() => continue,
            value => return Err(format!("{} is not array or slice", go_text::type_of(&value))),
        };
        let length = i64::try_from(items.len()).unwrap_or(i64::MAX);
        let from = match slice.from.unwrap_or(0) {
            from if from < 0 => from.saturating_add(length),
            from => from,
        };
        let to = match slice.to.unwrap_or(length) {
            to if to < 0 || (to == 0 && slice.is_one) => to.saturating_add(length),
            to => to,
        };
        if from == to {
            return Ok(all);
        }
        let out_of_bounds = |index: i64| Err(format!("array index out of bounds: index {index}, length {length}"));
        if !(0..length).contains(&from) {
            return out_of_bounds(from);
        }
        if !(0..=length).contains(&to) {
            return out_of_bounds(to - 1);
        }
        if from > to {
            return Err(format!("starting index {from} is greater than ending index {to}"));
        }
        let step = slice.step.unwrap_or(1);
        if step <= 0 {
            return Err("step must be > 0".into());
        }
        let at = |i: i64| usize::try_from(i).unwrap_or(usize::MAX);
        let part = items.get(at(from)..at(to)).unwrap_or_default();
        all.extend(part.iter().step_by(at(step)).map(Cow::Borrowed));
    }
    Ok(all)
}

fn filtered<'a>(found: Found<'a>, filter: &Filter, budget: &mut usize) -> Result<Found<'a>, String> {
    let mut all = Vec::new();
    for value in found {
        let Cow::Borrowed(Value::Array(items)) = value else {
            return Err(format!("{value} is not array or slice and cannot be filtered"));
        };
        for item in items {
            let left = walk(vec![Cow::Borrowed(item)], &filter.left, budget);
            let Some((operator, right)) = &filter.compared else {
                // Upstream takes what it cannot follow for something that is there.
                if left.is_ok_and(|left| left.is_empty()) {
                    continue;
                }
                all.push(Cow::Borrowed(item));
                continue;
            };
            let left = left?;
            let Some(left) = only(&left)? else { continue };
            let right = walk(vec![Cow::Borrowed(item)], right, budget)?;
            let Some(right) = only(&right)? else { continue };
            if passes(left, operator, right)? {
                all.push(Cow::Borrowed(item));
            }
        }
    }
    Ok(all)
}

fn only<'v>(found: &'v [Cow<Value>]) -> Result<Option<&'v Value>, String> {
    match found {
        [] => Ok(None),
        [one] => Ok(Some(one)),
        _ => Err("can only compare one element at a time".into()),
    }
}

fn passes(left: &Value, operator: &str, right: &Value) -> Result<bool, String> {
    if !matches!(operator, "<" | ">" | "==" | "!=" | "<=" | ">=") {
        return Err(format!("unrecognized filter operator {operator}"));
    }
    let order = match (left, right) {
        (Value::Bool(a), Value::Bool(b)) if matches!(operator, "==" | "!=") => a.cmp(b),
        (Value::String(a), Value::String(b)) => a.cmp(b),
        // An integer and a float do not compare in Go.
        (Value::Number(a), Value::Number(b)) if a.is_i64() == b.is_i64() => match (a.as_i64(), b.as_i64()) {
            (Some(a), Some(b)) => a.cmp(&b),
            _ => a.as_f64().partial_cmp(&b.as_f64()).unwrap_or(Ordering::Equal),
        },
        (
            Value::Bool(_) | Value::String(_) | Value::Number(_),
            Value::Bool(_) | Value::String(_) | Value::Number(_),
        ) if !(left.is_boolean() && right.is_boolean()) => {
            return Err("incompatible types for comparison".into());
        }
        _ => return Err("invalid type for comparison".into()),
    };
    Ok(match operator {
        "<" => order.is_lt(),
        ">" => order.is_gt(),
        "==" => order.is_eq(),
        "!=" => order.is_ne(),
        "<=" => order.is_le(),
        _ => order.is_ge(),
    })
}

#[cfg(test)]
mod tests;
