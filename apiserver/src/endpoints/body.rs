//! Request bodies: read within a bound, decoded to trees, checked for fields that do not exist.

use super::negotiate::{self, Encoding};
use super::yaml;
use crate::flow_control::heavy;
use bytes::Bytes;
use http_body_util::BodyExt;
use keelson_api_common::limits::{LIGHT_BYTES_MAX, UNMEASURED_BYTES_MAX};
use keelson_client::Body;
use keelson_kinds::custom::Custom;
use keelson_kinds::decode::{Decoded, Fields, Validation, check};
use keelson_kinds::go_json;
use keelson_machinery::limits::{MAPS_MAX, TEXT_BYTES_MAX, VALUES_MAX};
use keelson_machinery::schema::TypeId;
use keelson_machinery::size::Size;
use keelson_machinery::status::ApiError;
use keelson_machinery::{codec, resources, strict};
use keelson_upstream::KubernetesVersion;
use serde_json::Value;

/// Largest request body, bytes (upstream: MaxRequestBodyBytes).
pub const BODY_BYTES_MAX: usize = 3 << 20;
/// How much of a body of unknown kind the error quotes.
const QUOTED_BYTES_MAX: usize = 30;
const NO_KIND: &str = "couldn't get version/kind; json parse error";

/// The largest tree that a body of YAML can become. `None` if it is JSON, which can be measured, or if it is small.
pub fn yaml_size_max(headers: &http::HeaderMap, body: &[u8]) -> Option<Size> {
    let content = headers.get(http::header::CONTENT_TYPE)?.as_bytes();
    let media_type = content.split(|byte| *byte == b';').next()?;
    if !media_type.windows(4).any(|part| part.eq_ignore_ascii_case(b"yaml")) {
        return None;
    }
    let may_have_aliases = body.contains(&b'*') && body.contains(&b'&');
    let is_json = || serde_json::from_slice::<serde::de::IgnoredAny>(body).is_ok();
    if (body.len() <= UNMEASURED_BYTES_MAX && !may_have_aliases) || is_json() {
        return None;
    }
    // A map with a member takes at least four bytes.
    let bytes = if may_have_aliases { usize::MAX } else { body.len() };
    Some(Size {
        maps: MAPS_MAX.min(bytes / 4),
        values: VALUES_MAX.min(bytes / 2),
        text_bytes: TEXT_BYTES_MAX.min(bytes),
        depth: 0,
    })
}

pub async fn read(mut body: Body) -> Result<Bytes, ApiError> {
    let mut out = bytes::BytesMut::new();
    let announced = usize::try_from(http_body::Body::size_hint(&body).lower()).unwrap_or_default();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|e| ApiError::bad_request(format!("the request's body could not be read: {e}")))?;
        let Ok(data) = frame.into_data() else { continue };
        if out.len() + data.len() > BODY_BYTES_MAX {
            let why = format!("Request entity too large: limit is {BODY_BYTES_MAX}");
            return Err(ApiError::new(413, "RequestEntityTooLarge", why));
        }
        if out.len() + data.len() > LIGHT_BYTES_MAX {
            // All at once: growing by doubling would leave twice the body's size with the allocator.
            let whole = announced.clamp(out.len() + data.len(), BODY_BYTES_MAX);
            if let Err(refusal) = heavy::hold(whole) {
                let left = BODY_BYTES_MAX - out.len() - data.len();
                drop((out, data));
                discard(body, left).await;
                return Err(refusal);
            }
            heavy::move_off().await;
            out.reserve(whole - out.len());
        }
        out.extend_from_slice(&data);
    }
    Ok(out.freeze())
}

/// Reads the rest of a refused body. An HTTP/1 client that is still sending would see a broken connection instead of the
/// refusal, and connect again at once.
async fn discard(mut body: Body, bytes_max: usize) {
    heavy::move_off().await;
    let mut bytes = 0;
    while bytes <= bytes_max
        && let Some(Ok(frame)) = body.frame().await
    {
        bytes += frame.data_ref().map_or(0, Bytes::len);
    }
}

/// Decodes a body of the expected kind (group, version, kind). Protobuf says its kind in the envelope.
pub fn decode(
    kubernetes: KubernetesVersion,
    bytes: &[u8],
    encoding: Encoding,
    expected: (&str, &str, &str),
    validation: Validation,
) -> Result<Decoded, ApiError> {
    let (group, version, kind) = expected;
    let expected_version = if group.is_empty() {
        version.to_owned()
    } else {
        format!("{group}/{version}")
    };
    if encoding == Encoding::Protobuf {
        let envelope = codec::unwrap_envelope(bytes).map_err(|e| unrecognized(kind, bytes, &e.to_string()))?;
        check_kind(envelope.api_version, envelope.kind, expected)?;
        let id = type_of(group, version, kind)?;
        let mut value = codec::proto_to_value(id, envelope.raw).map_err(|e| ApiError::bad_request(e.to_string()))?;
        keelson_kinds::gated::drop_unknown(id, &mut value, kubernetes);
        value["apiVersion"] = expected_version.into();
        value["kind"] = kind.into();
        return Ok(Decoded {
            value,
            warnings: Vec::new(),
        });
    }
    let (value, duplicates) = if encoding == Encoding::Yaml {
        parse_yaml(kind, bytes)?
    } else {
        strict::parse_json(type_of(group, version, kind)?, bytes).map_err(|e| not_json(kind, bytes, &e))?
    };
    check_type_meta(&value).map_err(|why| unrecognized(expected.2, bytes, &why))?;
    let text = |k: &str| value.get(k).and_then(Value::as_str).unwrap_or("");
    check_kind(text("apiVersion"), text("kind"), expected)?;
    let fields = Fields::BuiltIn(type_of(group, version, kind)?, Some(kubernetes));
    let mut decoded = check(value, fields, duplicates, validation).map_err(|why| refused(expected, &why))?;
    decoded.value["apiVersion"] = expected_version.into();
    decoded.value["kind"] = kind.into();
    Ok(decoded)
}

/// Decodes an object of a custom kind: JSON or YAML.
pub fn decode_custom(
    bytes: &[u8],
    encoding: Encoding,
    expected: (&str, &str, &str),
    custom: &Custom,
    validation: Validation,
) -> Result<Decoded, ApiError> {
    let (value, duplicates) = match encoding {
        Encoding::Protobuf => {
            return Err(ApiError::unsupported_media_type(
                "the body of the request was in an unknown format - accepted media types include: application/json, application/yaml",
            ));
        }
        Encoding::Yaml => parse_yaml(expected.2, bytes)?,
        Encoding::Json => strict::parse_custom_json(bytes).map_err(|e| not_json(expected.2, bytes, &e))?,
    };
    check_type_meta(&value).map_err(|why| unrecognized(expected.2, bytes, &why))?;
    let text = |k: &str| value.get(k).and_then(Value::as_str).unwrap_or("");
    // Nothing is taken from the path here. Validation refuses a wrong kind.
    let (group, version, kind) = expected;
    if text("kind").is_empty() {
        return Err(unrecognized(kind, bytes, "Object 'Kind' is missing"));
    }
    if text("apiVersion").split_once('/') != Some((group, version)) {
        return Err(ApiError::bad_request(format!(
            "the API version in the data ({}) does not match the expected API version ({group}/{version})",
            text("apiVersion")
        )));
    }
    check(value, Fields::Custom(custom), duplicates, validation).map_err(|why| refused(expected, &why))
}

/// The error for a body whose kind cannot be read (upstream: `transformDecodeError`).
fn unrecognized(kind: &str, body: &[u8], why: &str) -> ApiError {
    let head = body.get(..QUOTED_BYTES_MAX).unwrap_or(body);
    let quoted = match head {
        [] => "<empty>".to_owned(),
        [b'{', ..] => String::from_utf8_lossy(head).into_owned(),
        _ => hex::encode(head),
    };
    let more = if head.len() < body.len() { " ..." } else { "" };
    ApiError::bad_request(format!(
        "the object provided is unrecognized (must be of type {kind}): {why} ({quoted}{more})"
    ))
}

fn not_json(kind: &str, body: &[u8], error: &serde_json::Error) -> ApiError {
    unrecognized(kind, body, &format!("{NO_KIND}: {}", go_json::explain(body, error)))
}

fn parse_yaml(kind: &str, body: &[u8]) -> Result<(Value, Vec<String>), ApiError> {
    yaml::parse(body).map_err(|error| match error.code {
        400 => unrecognized(kind, body, &error.message),
        _ => error,
    })
}

/// Upstream reads `apiVersion` and `kind` first, into a structure without a name.
fn check_type_meta(body: &Value) -> Result<(), String> {
    const HEAD: &str =
        r#"struct { APIVersion string "json:\"apiVersion,omitempty\""; Kind string "json:\"kind,omitempty\"" }"#;
    let wrong = |value: &Value, place: String| {
        let found = match value {
            Value::Null => return Ok(()),
            Value::Bool(_) => "bool",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        };
        Err(format!("{NO_KIND}: json: cannot unmarshal {found} into Go {place}"))
    };
    if !body.is_object() {
        return wrong(body, format!("value of type {HEAD}"));
    }
    for name in ["apiVersion", "kind"]
        .into_iter()
        .filter(|name| !body[name].is_string())
    {
        wrong(&body[name], format!("struct field .{name} of type string"))?;
    }
    match body["apiVersion"].as_str() {
        Some(text) if text.matches('/').count() > 1 => Err(format!("unexpected GroupVersion string: {text}")),
        _ => Ok(()),
    }
}

fn type_of(group: &str, version: &str, kind: &str) -> Result<TypeId, ApiError> {
    resources::type_of(group, version, kind)
        .ok_or_else(|| ApiError::bad_request(format!("no kind {kind:?} is registered for version {group}/{version}")))
}

/// Versions that upstream no longer serves, but still reads.
const FORMER_VERSIONS: &str = "apps/v1beta1 apps/v1beta2 autoscaling/v2beta1 autoscaling/v2beta2 batch/v1beta1 \
    certificates.k8s.io/v1beta1 coordination.k8s.io/v1beta1 discovery.k8s.io/v1beta1 events.k8s.io/v1beta1 \
    networking.k8s.io/v1beta1 node.k8s.io/v1beta1 policy/v1beta1 rbac.authorization.k8s.io/v1beta1 \
    scheduling.k8s.io/v1beta1 storage.k8s.io/v1beta1";

/// What is left out is taken from the request's path, as upstream does.
fn check_kind(api_version: &str, kind: &str, expected: (&str, &str, &str)) -> Result<(), ApiError> {
    let (group, version, expected_kind) = expected;
    let (sent_group, sent_version) = match api_version {
        "" => (group, version),
        core if !core.contains('/') => ("", core),
        other => other.split_once('/').unwrap_or_default(),
    };
    let sent_kind = if kind.is_empty() { expected_kind } else { kind };
    if (sent_group, sent_version, sent_kind) == expected {
        return Ok(());
    }
    let what = format!("{sent_kind} in version {sent_version:?} cannot be handled as a {expected_kind}");
    let is_former = FORMER_VERSIONS.split(' ').any(|v| v == api_version);
    if resources::type_of(sent_group, sent_version, sent_kind).is_none() && !is_former {
        // The place in upstream's source is part of its message.
        return Err(ApiError::bad_request(format!(
            "{what}: no kind {sent_kind:?} is registered for version {api_version:?} in scheme \"pkg/runtime/scheme.go:111\""
        )));
    }
    if (sent_group, sent_kind) == (group, expected_kind) {
        let whole = |version: &str| match group {
            "" => version.to_owned(),
            group => format!("{group}/{version}"),
        };
        return Err(ApiError::bad_request(format!(
            "the API version in the data ({}) does not match the expected API version ({})",
            whole(sent_version),
            whole(version)
        )));
    }
    let package = match group.split('.').next() {
        None | Some("") => "core",
        Some(first) => first,
    };
    Err(ApiError::bad_request(format!(
        "{what}: converting ({sent_version}.{sent_kind}) to ({package}.{expected_kind}): unknown conversion"
    )))
}

fn refused((_, version, kind): (&str, &str, &str), why: &str) -> ApiError {
    ApiError::bad_request(format!(
        "{kind} in version {version:?} cannot be handled as a {kind}: {why}"
    ))
}

/// A body that may be absent (DeleteOptions), in any encoding.
pub fn decode_options(bytes: &[u8], headers: &http::HeaderMap) -> Result<Value, ApiError> {
    if bytes.is_empty() {
        return Ok(Value::Null);
    }
    if bytes.starts_with(&codec::MAGIC) {
        let envelope = codec::unwrap_envelope(bytes).map_err(|e| ApiError::bad_request(e.to_string()))?;
        let id = type_of("meta.k8s.io", "v1", "DeleteOptions").or_else(|_| type_of("", "v1", "DeleteOptions"))?;
        return codec::proto_to_value(id, envelope.raw).map_err(|e| ApiError::bad_request(e.to_string()));
    }
    if negotiate::content(headers)? == Encoding::Yaml {
        return yaml::parse(bytes).map(|(options, _)| options);
    }
    serde_json::from_slice(bytes).map_err(|e| ApiError::bad_request(e.to_string()))
}
