//! Objects with every field set, which show whether a projection has all that its reader needs.

use keelson_machinery::codec::{self, Projection, View};
use keelson_machinery::resources;
use keelson_machinery::schema::{self, Kind, Shape, TypeId};
use serde_json::{Value, json};

/// An object of a `v1` kind as a server sends it: whole, and with only `fields`. No two of its strings are equal.
pub fn full_object(group: &str, kind: &str, fields: &str) -> (Value, Value) {
    let (id, mut raw) = (
        resources::type_of(group, "v1", kind).expect("a built-in kind"),
        Vec::new(),
    );
    codec::value_to_proto(id, &message(id, &mut 0), &mut raw).expect("values of the table's kinds");
    let sent = |fields: Option<&Projection>| {
        let mut text = Vec::new();
        codec::project_to_json(
            id,
            &raw,
            View {
                fields,
                ..View::default()
            },
            &mut text,
        )
        .expect("a valid message");
        serde_json::from_slice(&text).expect("valid JSON")
    };
    (
        sent(None),
        sent(Some(&Projection::parse(id, fields).expect("a valid projection"))),
    )
}

fn message(id: TypeId, count: &mut u32) -> Value {
    let mut object = json!({});
    for field in schema::get(id).flat_fields() {
        *count += 1;
        let value = match field.kind {
            Kind::Message(id) => message(id, count),
            Kind::String => json!(format!("text-{count}")),
            Kind::Quantity => json!(count.to_string()),
            Kind::Int32 | Kind::Int64 | Kind::Double | Kind::IntOrString => json!(count),
            Kind::Bool => json!(true),
            Kind::Bytes => json!("YQ=="),
            Kind::Time => json!("2026-01-02T03:04:05Z"),
            Kind::MicroTime => json!("2026-01-02T03:04:05.000006Z"),
            Kind::Duration => json!("1s"),
            Kind::Strings => json!(["text"]),
            _ => json!({}),
        };
        object[field.json] = match field.shape {
            Shape::Single => value,
            Shape::List => json!([value]),
            Shape::Map => json!({"key": value}),
        };
    }
    object
}
