//! Checks that the object literals in the result of a mutation are named after their places.
use crate::decl::escape;
use crate::value::Map;
use crate::{Error, Value, show};

/// Fails if a literal inside another one is not named after the fields that lead to it, as `Object.spec.containers` is.
///
/// `result` is an apply configuration or a list of JSON patches. [`to_json`](super::to_json) must have accepted it,
/// which limits its size and depth.
pub fn check_type_names(result: &Value) -> Result<(), Error> {
    match result {
        Value::List(patches) => patches.iter().try_for_each(|patch| match patch? {
            Value::Map(patch) => check_outermost(&patch.get_str("value").transpose()?.unwrap_or_default()),
            _ => Ok(()),
        }),
        configuration => check_outermost(configuration),
    }
}

fn check_outermost(value: &Value) -> Result<(), Error> {
    match value {
        Value::Map(Map::Object(object)) => check(value, object.type_name),
        _ => Ok(()),
    }
}

/// Lists and plain maps add nothing to the expected name.
fn check(value: &Value, expected: &str) -> Result<(), Error> {
    match value {
        Value::List(items) => items.iter().try_for_each(|item| check(&item?, expected)),
        Value::Map(Map::Object(object)) if object.type_name != expected => Err(Error::new(format!(
            "type mismatch: unexpected type name {:?}, expected {expected:?}, which matches field name path from root \
             Object type",
            object.type_name
        ))),
        Value::Map(fields @ Map::Object(_)) => fields.keys().iter().try_for_each(|key| {
            let name = show(key);
            let written_name = escape(&name).unwrap_or(name.as_str().into());
            check(
                &fields.get(key)?.unwrap_or_default(),
                &format!("{expected}.{written_name}"),
            )
        }),
        Value::Map(entries @ Map::Values(_)) => entries
            .keys()
            .iter()
            .try_for_each(|key| check(&entries.get(key)?.unwrap_or_default(), expected)),
        _ => Ok(()),
    }
}
