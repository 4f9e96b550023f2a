//! The extreme values of each type of field.
use keelson_machinery::schema::{Field, Kind, Shape};
use serde_json::{Value, json};

/// Around the ends of RFC 3339, of Go's zero time, of nanoseconds in 64 bits, and of `jiff`. `_` is a fraction's place.
const TIMES: [&str; 11] = [
    "0000-01-01T00:00:00_+23:59",
    "0000-01-01T00:00:00_Z",
    "0001-01-01T00:00:00_Z",
    "0001-01-01T00:00:00_+01:00",
    "1969-12-31T23:59:59_Z",
    "2262-04-12T00:00:00_Z",
    "9999-12-30T22:00:00_Z",
    "9999-12-30T22:00:01_Z",
    "9999-12-31T23:59:59_Z",
    "9999-12-31T23:59:59_-23:00",
    "9999-12-31T23:59:59_-24:60",
];

/// Strings that [`body`] replaces by JSON which no tree holds.
fn texts() -> [(&'static str, String); 5] {
    let nested = |depth| format!("{}{{}}{}", "{\"f:a\":".repeat(depth), "}".repeat(depth));
    [
        ("@120 levels", nested(119)),
        ("@127 levels", nested(126)),
        ("@500 levels", nested(499)),
        ("@huge number", r#"{"f:a":1e999}"#.to_owned()),
        ("@half a pair", r#"{"f:\ud800":{}}"#.to_owned()),
    ]
}

/// The text of a request for `object`.
pub fn body(object: &Value) -> Vec<u8> {
    let replace = |body: String, (mark, text): (&str, String)| body.replace(&format!("\"{mark}\""), &text);
    texts().into_iter().fold(object.to_string(), replace).into()
}

/// Objects with keys to which a reader might give a meaning.
fn special_keys() -> [Value; 3] {
    ["\0a", "\0fieldsV1", "$serde_json::private::RawValue"].map(|key| json!({key: "}"}))
}

/// For a place that takes any JSON.
pub fn any_json() -> Vec<Value> {
    let plain = [json!({}), json!({"a": [null, u64::MAX, i64::MIN, f64::MAX, 5e-324]})];
    let marks = texts().map(|(mark, _)| json!(mark));
    plain.into_iter().chain(special_keys()).chain(marks).collect()
}

/// Of a field, or of one of its items.
pub fn values(field: &Field) -> Vec<Value> {
    let times = |fraction| TIMES.map(|time| json!(time.replace('_', fraction))).into();
    let values = match field.kind {
        Kind::Time => return times(""),
        Kind::MicroTime => return times(".999999"),
        Kind::FieldsV1 | Kind::RawExtension | Kind::AnyJson => return any_json(),
        Kind::Int32 => json!([i32::MIN, i32::MAX]),
        Kind::Int64 => json!([i64::MIN, i64::MAX]),
        Kind::Double => json!([f64::MIN, f64::MAX, 5e-324]),
        Kind::Duration => json!(["2562047h47m16.854775807s", "-2562047h47m16.854775807s"]),
        Kind::Quantity => json!(["9223372036854775807", "-8Ei", "1e99", "1e-99", 1e30]),
        Kind::IntOrString => json!([i32::MIN, i32::MAX, "", "2147483648%"]),
        Kind::Bytes => json!(["", "/w==", "YQ==\n"]),
        Kind::Strings => json!([[], [null]]),
        Kind::Message(_) | Kind::SchemaOrArray | Kind::SchemaOrBool | Kind::SchemaOrStrings => json!([{}]),
        Kind::String | Kind::Bool => json!([]),
    };
    values.as_array().unwrap().clone()
}

/// Of a list or map as a whole; `key` is valid in a map.
pub fn collections(field: &Field, key: &str) -> Vec<Value> {
    match (field.shape, field.kind) {
        (Shape::Single, _) => Vec::new(),
        (Shape::List, _) => vec![json!([]), json!([null])],
        (Shape::Map, Kind::String) => [json!({}), json!({key: null})]
            .into_iter()
            .chain(special_keys())
            .collect(),
        (Shape::Map, _) => vec![json!({}), json!({key: null})],
    }
}
