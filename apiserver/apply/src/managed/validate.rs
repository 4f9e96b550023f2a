//! Whether an object fits its schema well enough to be merged (upstream: structured-merge-diff,
//! `typed/validate.go`). Messages show values as Go prints them.
use super::compare::Form;
use super::element::{Element, go_float};
use super::items;
use crate::schema_cursor::{List, Scalar, SchemaCursor};
use keelson_machinery::codec::is_original;
use keelson_machinery::limits::PATH_BYTES_MAX;
use keelson_machinery::status::shorten;
use keelson_machinery::strict::{STRICT_ERRORS_MAX, quote};
use keelson_machinery::work;
use serde_json::Value;

/// Whether two items of a list may have one key: stored objects may, applied bodies may not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duplicates {
    Allowed,
    Refused,
}

/// A path and what is wrong there.
type Errors = Vec<(String, String)>;

/// All that is wrong, in upstream's words. Nesting is bounded by the parser that made the tree.
pub fn validate(node: SchemaCursor, value: &Value, duplicates: Duplicates) -> Result<(), String> {
    let mut errors = Errors::new();
    check(node, value, duplicates, &mut errors);
    let line = |(path, message): &(String, String)| match path.as_str() {
        "" => message.clone(),
        path => format!("{path}: {message}"),
    };
    match errors.as_slice() {
        [] => Ok(()),
        [one] => Err(line(one)),
        many => Err(many
            .iter()
            .fold("errors:".to_owned(), |text, e| format!("{text}\n  {}", line(e)))),
    }
}

fn check(node: SchemaCursor, value: &Value, duplicates: Duplicates, errors: &mut Errors) {
    work::step(1);
    if errors.len() >= STRICT_ERRORS_MAX {
        return;
    }
    let mut fail = |message: String| errors.push((String::new(), message));
    match (Form::of(Some(node), Some(value)), value) {
        (_, Value::Null) => {}
        (Form::Scalar, _) => {
            if let Some(message) = node.scalar().and_then(|s| wrong_scalar(s, value)) {
                fail(message);
            }
        }
        (Form::Map, Value::Object(map)) => {
            for (name, value) in map.iter().filter(|(name, _)| !is_original(name)) {
                let Some(below) = node.child(name) else {
                    // Upstream looks no further in this object.
                    errors.push((format!(".{name}"), "field not declared in schema".to_owned()));
                    return;
                };
                within(
                    errors,
                    || Element::field(name),
                    |errors| check(below, value, duplicates, errors),
                );
            }
        }
        (Form::List, Value::Array(values)) => lists(node, values, duplicates, errors),
        (Form::Map, _) => fail(format!("expected map, got &{{{}}}", plain(value))),
        (Form::List, _) => fail(format!("expected list, got &{{{}}}", plain(value))),
    }
}

/// Puts an element before the paths of the errors that `f` adds.
fn within<'a>(errors: &mut Errors, element: impl Fn() -> Element<'a>, f: impl FnOnce(&mut Errors)) {
    let before = errors.len();
    f(errors);
    for (path, _) in errors.iter_mut().skip(before) {
        path.insert_str(0, &shorten(&element().to_string(), PATH_BYTES_MAX));
    }
}

fn lists(node: SchemaCursor, values: &[Value], duplicates: Duplicates, errors: &mut Errors) {
    let (list, item) = (node.list().unwrap_or(List::Atomic), node.item());
    let mut seen = std::collections::BTreeSet::new();
    for (i, value) in values.iter().enumerate() {
        let element = match list {
            List::Atomic => Element::Index(i64::try_from(i).unwrap_or(i64::MAX)),
            _ => match items::element(list, item, value) {
                Ok(element) => element,
                Err(e) => {
                    errors.push((String::new(), format!("element {i}: {e}")));
                    return;
                }
            },
        };
        if let Some(item) = item {
            within(
                errors,
                || element.clone(),
                |errors| check(item, value, duplicates, errors),
            );
        }
        if list != List::Atomic && duplicates == Duplicates::Refused {
            let text = element.to_string();
            if !seen.insert(element) && errors.len() < STRICT_ERRORS_MAX {
                errors.push((String::new(), format!("duplicate entries for key {text}")));
            }
        }
    }
}

fn wrong_scalar(scalar: Scalar, value: &Value) -> Option<String> {
    let fits = match scalar {
        Scalar::String => value.is_string(),
        Scalar::Number => value.is_number(),
        Scalar::Bool => value.is_boolean(),
        Scalar::Any => value.is_string() || value.is_number() || value.is_boolean(),
    };
    (!fits).then(|| match scalar {
        Scalar::String => format!(
            "expected string, got &value.valueUnstructured{{Value:{}}}",
            with_types(value)
        ),
        Scalar::Number => format!("expected numeric (int or float), got {}", go_type(value)),
        Scalar::Bool => format!("expected boolean, got &{{{}}}", plain(value)),
        Scalar::Any => format!("expected any scalar, got &{{{}}}", plain(value)),
    })
}

/// Go's `%T`.
fn go_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "<nil>",
        Value::Bool(_) => "bool",
        Value::Number(_) => "float64",
        Value::String(_) => "string",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
    }
}

/// Go's `%v`.
fn plain(value: &Value) -> String {
    match value {
        Value::Null => "<nil>".to_owned(),
        Value::Bool(b) => b.to_string(),
        Value::Number(n) => go_float(n.as_f64().unwrap_or_default()),
        Value::String(s) => s.clone(),
        Value::Array(items) => format!("[{}]", items.iter().map(plain).collect::<Vec<_>>().join(" ")),
        Value::Object(map) => {
            let members = map.iter().map(|(name, value)| format!("{name}:{}", plain(value)));
            format!("map[{}]", members.collect::<Vec<_>>().join(" "))
        }
    }
}

/// Go's `%#v`.
fn with_types(value: &Value) -> String {
    match value {
        Value::String(s) => quote(s),
        Value::Array(items) => {
            let items = items.iter().map(with_types).collect::<Vec<_>>();
            format!("{}{{{}}}", go_type(value), items.join(", "))
        }
        Value::Object(map) => {
            let members = map
                .iter()
                .map(|(name, value)| format!("{}:{}", quote(name), with_types(value)));
            format!("{}{{{}}}", go_type(value), members.collect::<Vec<_>>().join(", "))
        }
        Value::Null => "interface {}(nil)".to_owned(),
        scalar => plain(scalar),
    }
}
