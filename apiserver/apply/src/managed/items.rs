//! The items of lists that merge: by which path each is known (upstream: structured-merge-diff, `typed/helpers.go`).
use super::element::{Element, Literal};
use crate::schema_cursor::{Keys, List, SchemaCursor};
use serde_json::Value;

/// The element of one item. `node` is that of the item.
pub(super) fn element<'a>(
    list: List<'a>,
    node: Option<SchemaCursor<'a>>,
    item: &'a Value,
) -> Result<Element<'a>, String> {
    match list {
        List::Map(keys) => by_keys(keys, node, item),
        List::Set | List::Atomic => by_value(item),
    }
}

fn by_value(item: &Value) -> Result<Element<'_>, String> {
    let wrong = match item {
        Value::Object(_) => "associative list without keys has an element that's a map type",
        Value::Array(_) => "not supported: associative list with lists as elements",
        Value::Null => "associative list without keys has an element that's an explicit null",
        scalar => return Ok(Element::Value(Literal::of(scalar))),
    };
    Err(wrong.to_owned())
}

fn by_keys<'a>(keys: Keys<'a>, node: Option<SchemaCursor<'a>>, item: &'a Value) -> Result<Element<'a>, String> {
    let map = match item {
        Value::Object(map) => map,
        Value::Null => return Err("associative list with keys may not have a null element".to_owned()),
        _ => return Err("associative list with keys may not have non-map elements".to_owned()),
    };
    let mut fields = Vec::with_capacity(keys.len());
    for key in keys.iter() {
        let default = || node?.default_of(key).map(Literal::of_default);
        let value = map.get(key).map(Literal::of).or_else(default);
        fields.extend(value.map(|v| (key.into(), v)));
    }
    if fields.is_empty() {
        let names: Vec<String> = keys.iter().map(keelson_machinery::strict::quote).collect();
        return Err(format!(
            "associative list with keys has an element that omits all key fields [{}] (and doesn't have default values for any key fields)",
            names.join(" ")
        ));
    }
    if fields.len() > 1 {
        fields.sort_by(|a: &(std::borrow::Cow<str>, _), b| a.0.cmp(&b.0));
    }
    Ok(Element::Key(fields))
}
