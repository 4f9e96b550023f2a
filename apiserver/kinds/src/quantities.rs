//! Amounts within a body (`100m`, `1Gi`): a text that is none is refused before anything else looks at it, and the rest
//! are written in their one canonical form, so that `0.5` in place of `500m` changes nothing. An amount that Go's types
//! cannot leave out is there, as `0`.
use keelson_machinery::quantity::canonicalize;
use keelson_machinery::schema::{self, Kind, Shape, TypeId};
use serde_json::Value;
use std::sync::LazyLock;

/// Which types have an amount somewhere in them, by their index.
static HOLDERS: LazyLock<Vec<bool>> = LazyLock::new(|| schema::holders(|field| field.kind == Kind::Quantity));

/// An error is the first complaint, in upstream's words.
pub fn read(id: TypeId, object: &mut Value) -> Result<(), String> {
    if HOLDERS.get(usize::from(id.0)) != Some(&true) {
        return Ok(());
    }
    let kind = schema::get(id);
    let Some(object) = object.as_object_mut() else {
        return Ok(());
    };
    for field in kind.fields.iter().filter(|f| is_always_there(f)) {
        object.entry(field.json).or_insert_with(|| "0".into());
    }
    for (key, value) in object {
        let Some(field) = kind.field(key) else { continue };
        match (field.shape, value) {
            (Shape::List, Value::Array(all)) => all.iter_mut().try_for_each(|v| one(field, v))?,
            (Shape::Map, Value::Object(all)) => all.values_mut().try_for_each(|v| one(field, v))?,
            (_, value) => one(field, value)?,
        }
    }
    Ok(())
}

/// Such as `divisor` of a `resourceFieldRef`.
fn is_always_there(field: &schema::Field) -> bool {
    field.kind == Kind::Quantity && field.shape == Shape::Single && !field.pointer && !field.omit_zero
}

fn one(field: &schema::Field, value: &mut Value) -> Result<(), String> {
    let canonical = match (field.kind, &*value) {
        (Kind::Message(id), _) => return read(id, value),
        (Kind::Quantity, Value::String(text)) => canonicalize(text.trim())?,
        (Kind::Quantity, other) if !other.is_null() => canonicalize(&other.to_string())?,
        _ => return Ok(()),
    };
    *value = canonical.into();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_machinery::resources::type_of;
    use serde_json::json;

    #[test]
    fn amounts_are_found_wherever_they_are() {
        let pod = |amount: &str| json!({"spec": {"containers": [{"resources": {"limits": {"cpu": amount}}}]}});
        let id = type_of("", "v1", "Pod").unwrap();
        let mut half = pod("0.5");
        assert_eq!(read(id, &mut half), Ok(()));
        assert_eq!(half, pod("500m"));
        assert!(read(id, &mut pod("x")).is_err());
        let env = |r: Value| json!({"spec": {"containers": [{"env": [{"valueFrom": {"resourceFieldRef": r}}]}]}});
        let mut without = env(json!({"resource": "limits.cpu"}));
        assert_eq!(read(id, &mut without), Ok(()));
        assert_eq!(without, env(json!({"resource": "limits.cpu", "divisor": "0"})));
        let mut claim = json!({"spec": {"resources": {"requests": {"storage": "1 Gi"}}}});
        assert!(read(type_of("", "v1", "PersistentVolumeClaim").unwrap(), &mut claim).is_err());
    }
}
