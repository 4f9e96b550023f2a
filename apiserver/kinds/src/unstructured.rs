//! Type errors of strategic merge patches. Upstream converts their result from a tree and not from JSON, so its messages
//! differ from those of other requests (`runtime.DefaultUnstructuredConverter`).
use keelson_machinery::schema::{self, Kind, Shape, TypeId};
use serde_json::Value;

/// The message for the first value of a wrong type in `patch`, if `json_error` is about such a value.
pub fn type_error(id: TypeId, patch: &Value, json_error: &str) -> Option<String> {
    let (_, go_type) = json_error
        .strip_prefix("json: cannot unmarshal ")?
        .rsplit_once(" of type ")?;
    find(Shape::Single, Kind::Message(id), patch, go_type)
}

fn find(shape: Shape, kind: Kind, value: &Value, go_type: &str) -> Option<String> {
    let found = match value {
        Value::Null => return None,
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_i64() => "int64",
        Value::Number(_) => "float64",
        Value::String(_) => "string",
        Value::Array(_) => "slice",
        Value::Object(_) => "map",
    };
    let item = |item| find(Shape::Single, kind, item, go_type);
    match (shape, kind, value) {
        (Shape::List, _, Value::Array(items)) => items.iter().find_map(item),
        (Shape::Map, _, Value::Object(items)) => items.values().find_map(item),
        (Shape::Map, ..) => Some(format!("cannot restore map from {found}")),
        (Shape::Single, Kind::String | Kind::Bytes, Value::String(_)) => None,
        (Shape::List, ..) | (_, Kind::Bytes, _) => Some(format!("cannot restore slice from {found}")),
        (_, Kind::Message(id), Value::Object(members)) => members.iter().find_map(|(name, member)| {
            let field = schema::get(id).field(name)?;
            find(field.shape, field.kind, member, go_type)
        }),
        _ => match (kind, found) {
            (Kind::Message(_), _) => Some(format!("cannot restore struct from: {found}")),
            (Kind::Bool, "bool") | (Kind::Int32 | Kind::Int64, "int64") => None,
            (Kind::String, "int64") | (Kind::Int32 | Kind::Int64, "float64") => {
                Some(format!("cannot convert {found} to {go_type}"))
            }
            (Kind::String, _) => Some("unrecognized type: string".into()),
            (Kind::Bool | Kind::Int32 | Kind::Int64, _) => Some(format!("unrecognized type: {go_type}")),
            _ => None,
        },
    }
}
