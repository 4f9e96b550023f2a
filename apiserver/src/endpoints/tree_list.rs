//! Lists that are made of trees: tables, metadata, YAML, converted versions.
//!
//! A tree can be a hundred times as large as its bytes, so each item is encoded before the next is decoded.

use super::negotiate::Encoding;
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
    if encoding == Encoding::Yaml {
        return Ok(respond::bytes(200, encoding.content_type(), yaml(&head, key, items)?));
    }
    let mut out = respond::json_text(&head);
    // Within a string its quotes would be escaped.
    let empty = format!("\"{key}\":[]");
    let at = out.windows(empty.len()).rposition(|part| part == empty.as_bytes());
    let at = at.ok_or_else(|| ApiError::internal("a list has no place for its items"))?;
    let end = out.split_off(at + empty.len() - 1);
    for (i, item) in items.enumerate() {
        out.extend((i > 0).then_some(b','));
        codec::value_to_json(&item?, &mut out);
    }
    out.extend(end);
    respond::text(200, out, Encoding::Json)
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
        // A record of bytes: its tag and its length as varints.
        for mut number in [((field.tag as usize) << 3) | 2, message.len()] {
            while number >= 0x80 {
                raw.push(number as u8 | 0x80);
                number >>= 7;
            }
            raw.push(number as u8);
        }
        raw.append(&mut message);
    }
    let mut out = Vec::with_capacity(raw.len() + 64);
    codec::wrap_envelope(text(&head["apiVersion"]), text(&head["kind"]), &raw, &mut out);
    Ok(out)
}

fn yaml(head: &Value, key: &str, items: impl Iterator<Item = Result<Value, ApiError>>) -> Result<String, ApiError> {
    let mut sequence = String::new();
    for item in items {
        // By way of JSON: a tree may hold more than what is to be seen.
        let json = respond::json_text(&item?);
        let block = serde_json::from_slice::<Value>(&json).map(|plain| keelson_yaml::to_string(&vec![plain].into()));
        match block {
            Ok(block) => sequence += &block.map_err(ApiError::internal)?,
            // Embedded JSON may hold what no tree does. JSON is YAML too.
            Err(_) => sequence.extend(["- ", &*String::from_utf8_lossy(&json), "\n"]),
        }
    }
    let mut out = String::new();
    for (name, value) in head.as_object().into_iter().flatten() {
        if name == key && !sequence.is_empty() {
            out.extend([key, ":\n", &sequence]);
        } else {
            out += &keelson_yaml::to_string(&serde_json::json!({name: value})).map_err(ApiError::internal)?;
        }
    }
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
