//! The parts of a field's path, and their order (upstream: structured-merge-diff, `fieldpath/element.go` and
//! `value/value.go`).
use crate::schema_cursor::DefaultValue;
use keelson_machinery::codec::{raw_json, text};
use keelson_machinery::strict::quote;
use serde_json::Value;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt::{Display, Formatter, Result};

/// A value within a path: a key of a list's item, or the item of a set.
#[derive(Clone, Debug)]
pub enum Literal<'a> {
    Int(i64),
    Float(f64),
    String(Cow<'a, str>),
    Bool(bool),
    /// A list, a map or null, which no path of ours has but a client's may.
    Other(Box<Value>),
}

impl<'a> Literal<'a> {
    pub fn of(value: &'a Value) -> Self {
        match value {
            Value::String(s) => Literal::String(Cow::Borrowed(s)),
            Value::Bool(b) => Literal::Bool(*b),
            Value::Number(n) => match n.as_i64() {
                Some(i) => Literal::Int(i),
                None => Literal::Float(n.as_f64().unwrap_or_default()),
            },
            other => Literal::Other(Box::new(other.clone())),
        }
    }

    /// The default of a key field.
    pub(super) fn of_default(default: DefaultValue<'a>) -> Self {
        match default {
            DefaultValue::Value(value) => Literal::of(value),
            // A plain string is borrowed, which the defaults of keys are.
            DefaultValue::Text(text) => match text.strip_prefix('"').and_then(|t| t.strip_suffix('"')) {
                Some(plain) if !plain.contains('\\') => Literal::String(Cow::Borrowed(plain)),
                _ => match serde_json::from_str(text).unwrap_or_default() {
                    Value::Number(n) if n.is_i64() => Literal::Int(n.as_i64().unwrap_or_default()),
                    other => Literal::read(other),
                },
            },
        }
    }

    /// The value as upstream has it after reading it from a path: every number is a float.
    pub(super) fn read(value: Value) -> Literal<'static> {
        match value {
            Value::String(s) => Literal::String(Cow::Owned(s)),
            Value::Bool(b) => Literal::Bool(b),
            Value::Number(n) => Literal::Float(n.as_f64().unwrap_or_default()),
            other => Literal::Other(Box::new(other)),
        }
    }

    /// Appends it as JSON.
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        match self {
            Literal::Int(i) => text::put_int(*i, out),
            Literal::Float(f) => text::put_double(*f, out),
            Literal::String(s) => raw_json::put_string(s, out),
            Literal::Bool(b) => out.extend_from_slice(if *b { b"true" } else { b"false" }),
            Literal::Other(value) => raw_json::put_canonical(value, out),
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Literal::Int(_) | Literal::Float(_) => 0,
            Literal::String(_) => 1,
            Literal::Bool(_) => 2,
            Literal::Other(value) => rank(value),
        }
    }
}

/// How values of different types are ordered.
fn rank(value: &Value) -> u8 {
    match value {
        Value::Number(_) => 0,
        Value::String(_) => 1,
        Value::Bool(_) => 2,
        Value::Array(_) => 3,
        Value::Object(_) => 4,
        Value::Null => 5,
    }
}

fn compare_floats(a: f64, b: f64) -> Ordering {
    a.partial_cmp(&b).unwrap_or(Ordering::Equal)
}

/// The order of any two JSON values. Nesting is bounded by the parser that made them.
fn compare_values(a: &Value, b: &Value) -> Ordering {
    match (a, b) {
        (Value::Array(a), Value::Array(b)) => {
            let differs = a.iter().zip(b).map(|(a, b)| compare_values(a, b)).find(|o| o.is_ne());
            differs.unwrap_or_else(|| a.len().cmp(&b.len()))
        }
        (Value::Object(a), Value::Object(b)) => {
            let both = a.iter().zip(b);
            let differs = both.map(|(a, b)| a.0.cmp(b.0).then_with(|| compare_values(a.1, b.1)));
            let differs = differs.into_iter().find(|o| o.is_ne());
            differs.unwrap_or_else(|| a.len().cmp(&b.len()))
        }
        _ if rank(a) < 3 && rank(b) < 3 => Literal::of(a).cmp(&Literal::of(b)),
        _ => rank(a).cmp(&rank(b)),
    }
}

impl Ord for Literal<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Literal::Int(a), Literal::Int(b)) => a.cmp(b),
            (Literal::Int(a), Literal::Float(b)) => compare_floats(*a as f64, *b),
            (Literal::Float(a), Literal::Int(b)) => compare_floats(*a, *b as f64),
            (Literal::Float(a), Literal::Float(b)) => compare_floats(*a, *b),
            (Literal::String(a), Literal::String(b)) => a.cmp(b),
            (Literal::Bool(a), Literal::Bool(b)) => a.cmp(b),
            (Literal::Other(a), Literal::Other(b)) => compare_values(a, b),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}
impl PartialOrd for Literal<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl PartialEq for Literal<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}
impl Eq for Literal<'_> {}

/// One step of a path. The order of the variants is that of elements in a set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Element<'a> {
    /// A field of a struct or a key of a map.
    Field(Cow<'a, str>),
    /// An item of a list by its key fields, which are sorted by name.
    Key(Vec<(Cow<'a, str>, Literal<'a>)>),
    /// An item of a set.
    Value(Literal<'a>),
    /// An item by its place. No list of ours is owned so.
    Index(i64),
}

impl<'a> Element<'a> {
    pub fn field(name: &'a str) -> Self {
        Element::Field(Cow::Borrowed(name))
    }
}

/// As error messages show it: `.spec`, `[name="a"]`, `[="x"]`, `[0]`.
impl Display for Element<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Element::Field(name) => write!(f, ".{name}"),
            Element::Key(fields) => {
                f.write_str("[")?;
                for (i, (name, value)) in fields.iter().enumerate() {
                    let comma = if i > 0 { "," } else { "" };
                    write!(f, "{comma}{name}={value}")?;
                }
                f.write_str("]")
            }
            Element::Value(value) => write!(f, "[={value}]"),
            Element::Index(i) => write!(f, "[{i}]"),
        }
    }
}

impl Display for Literal<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Literal::Int(i) => write!(f, "{i}"),
            Literal::Float(x) => f.write_str(&go_float(*x)),
            Literal::String(s) => f.write_str(&quote(s)),
            Literal::Bool(b) => write!(f, "{b}"),
            Literal::Other(value) => write_value(value, f),
        }
    }
}

fn write_value(value: &Value, f: &mut Formatter<'_>) -> Result {
    match value {
        Value::Array(items) => {
            f.write_str("[")?;
            for (i, item) in items.iter().enumerate() {
                f.write_str(if i > 0 { "," } else { "" })?;
                write_value(item, f)?;
            }
            f.write_str("]")
        }
        Value::Object(map) => map.iter().try_for_each(|(name, item)| {
            write!(f, "{name}=")?;
            write_value(item, f)
        }),
        Value::Null => f.write_str("null"),
        scalar => write!(f, "{}", Literal::of(scalar)),
    }
}

/// Go's `%v`: an exponent from 1e+06 on, and below 1e-04.
pub(super) fn go_float(x: f64) -> String {
    let text = format!("{x:e}");
    let Some((digits, exponent)) = text.split_once('e') else {
        return text;
    };
    match exponent.parse::<i32>() {
        Ok(e) if !(-4..6).contains(&e) => {
            let sign = if e < 0 { '-' } else { '+' };
            format!("{digits}e{sign}{:02}", e.abs())
        }
        _ => format!("{x}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn values_have_the_order_of_upstream() {
        let sorted = [
            json!(-1),
            json!(0.5),
            json!(80),
            json!(443),
            json!("443"),
            json!("80"),
            json!(false),
            json!(true),
            json!([1]),
            json!([1, 2]),
            json!({"a": 1}),
            json!({"a": 2}),
            json!(null),
        ];
        for (i, a) in sorted.iter().enumerate() {
            for (j, b) in sorted.iter().enumerate() {
                assert_eq!(Literal::of(a).cmp(&Literal::of(b)), i.cmp(&j), "{a} {b}");
            }
        }
        assert_eq!(Literal::Int(80), Literal::Float(80.0));
    }

    #[test]
    fn as_text() {
        let key = Element::Key(vec![
            ("containerPort".into(), Literal::Float(80.0)),
            ("protocol".into(), Literal::String("TCP".into())),
        ]);
        for (element, text) in [
            (Element::field("spec"), ".spec"),
            (key, r#"[containerPort=80,protocol="TCP"]"#),
            (Element::Value(Literal::String("a\"b".into())), r#"[="a\"b"]"#),
            (Element::Value(Literal::Bool(true)), "[=true]"),
            (Element::Value(Literal::Int(1_000_000)), "[=1000000]"),
            (Element::Value(Literal::Float(1_250_000.0)), "[=1.25e+06]"),
            (Element::Value(Literal::Float(0.25)), "[=0.25]"),
            (Element::Index(2), "[2]"),
        ] {
            assert_eq!(element.to_string(), text);
        }
    }
}
