//! Lists that are made of trees: tables, metadata, YAML, converted versions.
//!
//! A tree can be a hundred times as large as its bytes, so each item is encoded before the next is decoded.

use super::negotiate::{Encoding, JSON, YAML};
use super::respond;
use http::Response;
use keelson_client::Body;
use keelson_machinery::schema::{self, Field};
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use keelson_machinery::{codec, resources};
use serde_json::Value;

/// Responds with `head`, which has `items` under `key`. Protobuf falls back to JSON for a kind that has none.
pub fn respond(
    mut head: Value,
    key: &str,
    items: impl Iterator<Item = Result<Value, ApiError>>,
    encoding: Encoding,
) -> Result<Response<Body>, ApiError> {
    head[key] = Value::Array(Vec::new());
    if encoding == Encoding::Protobuf
        && let Some(field) = items_field(&head, key)
    {
        return Ok(respond::bytes(
            200,
            encoding.content_type(),
            protobuf(&head, field, items)?,
        ));
    }
    let (mut items, is_yaml) = (items.peekable(), encoding == Encoding::Yaml);
    if items.peek().is_none() {
        return respond::text(200, respond::json_text(&head), encoding);
    }
    let (mut out, end) = around_items(head, key, is_yaml)?;
    for item in items {
        put_item(&item?, is_yaml, &mut out)?;
    }
    out.extend(end);
    Ok(respond::bytes(200, if is_yaml { YAML } else { JSON }, out))
}

/// The text of a list before and after its items, of which there must be some.
pub fn around_items(mut head: Value, key: &str, is_yaml: bool) -> Result<(Vec<u8>, Vec<u8>), ApiError> {
    head[key] = Value::Array(Vec::new());
    if is_yaml {
        let (mut before, mut text) = (String::new(), String::new());
        for (name, value) in head.as_object().into_iter().flatten() {
            match name == key {
                true => before = std::mem::take(&mut text) + key + ":\n",
                false => {
                    text += &keelson_yaml::to_string(&serde_json::json!({name: value})).map_err(ApiError::internal)?
                }
            }
        }
        return Ok((before.into(), text.into()));
    }
    let mut text = respond::json_text(&head);
    // Within a string its quotes would be escaped.
    let empty = format!("\"{key}\":[]");
    let at = text.windows(empty.len()).rposition(|part| part == empty.as_bytes());
    let at = at.ok_or_else(|| ApiError::internal("a list has no place for its items"))?;
    let end = text.split_off(at + empty.len() - 1);
    Ok((text, end))
}

/// Appends an item. `out` may begin behind the one before it.
pub fn put_item(item: &Value, is_yaml: bool, out: &mut Vec<u8>) -> Result<(), ApiError> {
    if !is_yaml {
        codec::list_json_next(out);
        codec::value_to_json(item, out);
        return Ok(());
    }
    // By way of JSON: a tree may hold more than what is to be seen.
    let json = respond::json_text(item);
    match serde_json::from_slice::<Value>(&json) {
        Ok(plain) => out.extend(
            keelson_yaml::to_string(&vec![plain].into())
                .map_err(ApiError::internal)?
                .into_bytes(),
        ),
        // Embedded JSON may hold what no tree does. JSON is YAML too.
        Err(_) => out.extend(format!("- {}\n", String::from_utf8_lossy(&json)).into_bytes()),
    }
    Ok(())
}

fn items_field(head: &Value, key: &str) -> Option<&'static Field> {
    let (api_version, kind) = (text(&head["apiVersion"]), text(&head["kind"]));
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    schema::get(resources::type_of(group, version, kind)?).field(key)
}

fn protobuf(
    head: &Value,
    field: &Field,
    items: impl Iterator<Item = Result<Value, ApiError>>,
) -> Result<Vec<u8>, ApiError> {
    let empty = respond::proto(head)?.unwrap_or_default();
    let mut raw = codec::unwrap_envelope(&empty).map_err(ApiError::internal)?.raw.to_vec();
    let id = field
        .message()
        .ok_or_else(|| ApiError::internal("the items of a list have no type"))?;
    for item in items {
        let mut message = Vec::new();
        codec::value_to_proto(id, &item?, &mut message).map_err(ApiError::internal)?;
        codec::wire::put_bytes(field.tag, &message, &mut raw);
    }
    let mut out = Vec::with_capacity(raw.len() + 64);
    codec::wrap_envelope(text(&head["apiVersion"]), text(&head["kind"]), &raw, &mut out);
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;
    use serde_json::json;

    async fn body(response: Result<Response<Body>, ApiError>) -> bytes::Bytes {
        response.unwrap().into_body().collect().await.unwrap().to_bytes()
    }

    #[tokio::test]
    async fn a_list_in_parts_is_the_list_as_a_whole() {
        let item = json!({"metadata": {"name": "a", "annotations": {"long": "one\ntwo\n\n".repeat(30)}}});
        for (api_version, kind, key) in [
            ("v1", "ConfigMapList", "items"),
            ("meta.k8s.io/v1", "PartialObjectMetadataList", "items"),
            ("meta.k8s.io/v1", "Table", "rows"),
            ("example.com/v1", "ThingList", "items"),
        ] {
            for count in [0, 1, 3] {
                let head = json!({"apiVersion": api_version, "kind": kind, "metadata": {"resourceVersion": "7"}});
                let mut whole = head.clone();
                whole[key] = vec![item.clone(); count].into();
                for encoding in [Encoding::Json, Encoding::Protobuf, Encoding::Yaml] {
                    let items = (0..count).map(|_| Ok(item.clone()));
                    let parts = body(respond(head.clone(), key, items, encoding)).await;
                    if encoding == Encoding::Yaml {
                        assert_eq!(super::super::yaml::parse(&parts).unwrap().0, whole, "{kind}");
                    } else {
                        assert_eq!(parts, body(respond::value(200, &whole, encoding)).await, "{kind}");
                    }
                }
            }
        }
    }
}
