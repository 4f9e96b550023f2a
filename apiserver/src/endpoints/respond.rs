//! Answers: single objects, Status errors, Tables, metadata only; JSON, YAML and protobuf.

use super::negotiate::{Accept, Encoding, Form, Include, JSON};
use crate::registry::Written;
use bytes::Bytes;
use futures::stream::BoxStream;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use keelson_client::Body;
use keelson_client::transport::full;
use keelson_kinds::{Kind, printers, stored};
use keelson_machinery::schema::TypeId;
use keelson_machinery::status::ApiError;
use keelson_machinery::{codec, resources};
use keelson_storage::Revision;
use serde_json::{Value, json};

pub fn bytes(code: u16, content_type: &str, body: impl Into<Bytes>) -> Response<Body> {
    let mut r = Response::new(full(body.into()));
    *r.status_mut() = StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    if let Ok(v) = HeaderValue::from_str(content_type) {
        r.headers_mut().insert(http::header::CONTENT_TYPE, v);
    }
    r.headers_mut().insert(
        http::header::CACHE_CONTROL,
        HeaderValue::from_static("no-cache, private"),
    );
    r
}

/// A response whose body is written while it is sent. An error breaks it off.
pub fn stream(content_type: &str, pieces: BoxStream<'static, Result<Bytes, ApiError>>) -> Response<Body> {
    // The lock only makes the body `Sync`.
    let mut pieces = parking_lot::Mutex::new(pieces);
    let frames = futures::stream::poll_fn(move |cx| {
        let polled = pieces.get_mut().as_mut().poll_next(cx);
        polled
            .map_ok(http_body::Frame::data)
            .map_err(|error| error.message.into())
    });
    bytes(200, content_type, Bytes::new()).map(|_| Body::new(http_body_util::StreamBody::new(frames)))
}

/// How the stored message of an object is sent without a tree.
#[derive(Clone, Copy)]
pub struct Direct {
    /// The type that it is read as.
    pub type_id: TypeId,
    is_metadata: bool,
}

/// `apiVersion` and `kind` of an object's metadata alone.
pub const PARTIAL: (&str, &str) = ("meta.k8s.io/v1", "PartialObjectMetadata");

impl Direct {
    /// `None` if `form` needs a tree. So does the metadata of another version, whose annotations may differ.
    pub fn new(kind: &Kind, form: Form) -> Option<Direct> {
        let type_id = match (kind.served_as_stored()?, form) {
            (id, Form::Object) => id,
            (_, Form::PartialMetadata) => resources::type_of("meta.k8s.io", "v1", PARTIAL.1)?,
            (_, Form::Table) => return None,
        };
        Some(Direct {
            type_id,
            is_metadata: form == Form::PartialMetadata,
        })
    }

    /// `apiVersion` and `kind`, if they are not the object's own.
    pub fn gvk(self) -> Option<(&'static str, &'static str)> {
        self.is_metadata.then_some(PARTIAL)
    }

    /// The message to send, but for its resourceVersion.
    pub fn message(self, object: &stored::Object) -> Result<Bytes, codec::Error> {
        let raw = object.raw();
        Ok(raw.slice_ref(self.cut(&raw)?))
    }

    fn cut(self, raw: &[u8]) -> Result<&[u8], codec::Error> {
        match self.is_metadata {
            true => codec::partial_metadata(raw),
            false => Ok(raw),
        }
    }
}

/// Whether the client has what this tag stands for already (RFC 9110, 13.1.2).
pub fn is_known(headers: &HeaderMap, tag: &str) -> bool {
    let known = headers.get_all(http::header::IF_NONE_MATCH).iter();
    known
        .filter_map(|v| v.to_str().ok())
        .flat_map(|v| v.split(','))
        .any(|v| v.trim() == tag)
}

pub fn not_modified() -> Response<Body> {
    bytes(304, JSON, Bytes::new())
}

pub fn tagged(mut r: Response<Body>, tag: &str) -> Response<Body> {
    if let Ok(v) = HeaderValue::from_str(tag) {
        r.headers_mut().insert(http::header::ETAG, v);
    }
    r
}

/// JSON with the fields in the order of Go's types.
pub fn json_value(code: u16, value: &Value) -> Response<Body> {
    bytes(code, JSON, json_text(value))
}

pub fn json_text(value: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    codec::value_to_json(value, &mut out);
    out
}

/// The text of a custom object.
fn custom_text(o: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    codec::custom_to_json(o, &mut out);
    out
}

/// JSON text in the encoding.
pub fn text(code: u16, json: Vec<u8>, encoding: Encoding) -> Result<Response<Body>, ApiError> {
    if encoding != Encoding::Yaml {
        return Ok(bytes(code, JSON, json));
    }
    // Embedded JSON may hold what no tree does. JSON is YAML too.
    let Ok(plain) = codec::parse_tree(&json) else {
        return Ok(bytes(code, encoding.content_type(), json));
    };
    let text = keelson_yaml::to_string(&plain).map_err(ApiError::internal)?;
    Ok(bytes(code, encoding.content_type(), text))
}

/// A tree in the encoding; falls back to JSON for kinds that have no protobuf (Table).
pub fn value(code: u16, value: &Value, encoding: Encoding) -> Result<Response<Body>, ApiError> {
    crate::audit::record_status(value);
    match encoding {
        Encoding::Json => Ok(json_value(code, value)),
        // By way of JSON, as upstream: the tree may hold more than what is to be seen.
        Encoding::Yaml => text(code, json_text(value), encoding),
        Encoding::Protobuf => match proto(value)? {
            Some(b) => Ok(bytes(code, encoding.content_type(), b)),
            None => Ok(json_value(code, value)),
        },
    }
}

/// Enveloped protobuf of a tree that names its kind.
pub fn proto(value: &Value) -> Result<Option<Vec<u8>>, ApiError> {
    let (api_version, kind) = (
        value["apiVersion"].as_str().unwrap_or(""),
        value["kind"].as_str().unwrap_or(""),
    );
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let id = resources::type_of(group, version, kind).or_else(|| resources::type_of("meta.k8s.io", "v1", kind));
    let Some(id) = id else { return Ok(None) };
    let mut raw = Vec::new();
    codec::value_to_proto(id, value, &mut raw).map_err(ApiError::internal)?;
    let mut out = Vec::with_capacity(raw.len() + 64);
    codec::wrap_envelope(api_version, kind, &raw, &mut out);
    Ok(Some(out))
}

/// One object in the form that was asked for.
pub fn object(code: u16, r: &Kind, o: &Value, wanted: Accept) -> Result<Response<Body>, ApiError> {
    match wanted.form {
        Form::Object if r.custom().is_some() => text(code, custom_text(o), wanted.encoding),
        Form::Object => value(code, o, wanted.encoding),
        Form::PartialMetadata => value(code, &partial(o), wanted.encoding),
        Form::Table => value(
            code,
            &table(r, std::slice::from_ref(o), &list_meta_of(o), wanted, true),
            wanted.encoding,
        ),
    }
}

/// One object as a write left it.
pub fn written(code: u16, r: &Kind, o: &Written, wanted: Accept) -> Result<Response<Body>, ApiError> {
    let _span = keelson_trace::Span::child("SerializeObject");
    match o {
        Written::Stored { bytes, revision } => stored_object(code, r, bytes, *revision, wanted),
        Written::Tree(tree) => object(code, r, tree, wanted),
    }
}

/// One stored object. Where it can, it goes from the stored bytes into the answer without a tree in between.
pub fn stored_object(
    code: u16,
    r: &Kind,
    value: &Bytes,
    revision: Revision,
    wanted: Accept,
) -> Result<Response<Body>, ApiError> {
    let is_plain = wanted.encoding != Encoding::Yaml && value.starts_with(&codec::MAGIC);
    let Some(direct) = Direct::new(r, wanted.form).filter(|_| is_plain) else {
        return object(code, r, &stored::decode(r, value, revision)?, wanted);
    };
    let damaged = |e: codec::Error| ApiError::internal(format!("a stored object of {:?} is damaged: {e}", r.plural));
    let raw = codec::unwrap_envelope(value)
        .and_then(|envelope| direct.cut(envelope.raw))
        .map_err(damaged)?;
    let api_version = r.api_version();
    let gvk = direct.gvk().unwrap_or((&api_version, &r.kind));
    let mut out = Vec::with_capacity(raw.len() * 2 + 64);
    if wanted.encoding == Encoding::Protobuf {
        let mut message = Vec::with_capacity(raw.len() + 24);
        codec::splice_resource_version(raw, revision, &mut message).map_err(damaged)?;
        codec::wrap_envelope(gvk.0, gvk.1, &message, &mut out);
    } else {
        codec::proto_to_json(direct.type_id, raw, Some(gvk), Some(revision), &mut out).map_err(damaged)?;
    }
    Ok(bytes(code, wanted.encoding.content_type(), out))
}

/// The Scale of an object, in the form that was asked for.
pub fn scale(code: u16, r: &Kind, scale: &Value, wanted: Accept) -> Result<Response<Body>, ApiError> {
    match wanted.form {
        Form::Object => value(code, scale, wanted.encoding),
        Form::PartialMetadata => value(code, &partial(scale), wanted.encoding),
        Form::Table => {
            let (columns, row) = printers::scale(r, scale);
            let rows = rows(vec![row], std::slice::from_ref(scale), wanted.include);
            value(code, &table_of(columns, &list_meta_of(scale), rows), wanted.encoding)
        }
    }
}

fn list_meta_of(o: &Value) -> Value {
    json!({"resourceVersion": o["metadata"]["resourceVersion"]})
}

/// `meta.k8s.io/v1` PartialObjectMetadata.
pub fn partial(o: &Value) -> Value {
    json!({"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": o["metadata"]})
}

/// A Table. Columns are left out of a watch's later tables.
pub fn table(r: &Kind, items: &[Value], meta: &Value, wanted: Accept, columns: bool) -> Value {
    let t = printers::table(r, items, wanted.table_version);
    let definitions = if columns { t.column_definitions(r) } else { Value::Null };
    table_of(definitions, meta, rows(t.rows, items, wanted.include))
}

/// The row of one object in a Table.
pub fn row(r: &Kind, item: &Value, wanted: Accept) -> Value {
    rows_of(r, std::slice::from_ref(item), wanted).pop().unwrap_or_default()
}

/// Returns the rows of several objects.
pub fn rows_of(kind: &Kind, items: &[Value], wanted: Accept) -> Vec<Value> {
    rows(
        printers::table(kind, items, wanted.table_version).rows,
        items,
        wanted.include,
    )
}

fn rows(rows: Vec<printers::Row>, items: &[Value], include: Include) -> Vec<Value> {
    let row = |(row, o): (printers::Row, &Value)| {
        let mut out = json!({"cells": row.cells});
        if !row.conditions.is_empty() {
            out["conditions"] = row.conditions.into();
        }
        match include {
            Include::None => {}
            Include::Name => out["object"] = name_only(o),
            Include::Object => out["object"] = o.clone(),
            Include::Metadata => out["object"] = partial(o),
        }
        out
    };
    rows.into_iter().zip(items).map(row).collect()
}

/// An object as [`Include::Name`] has it.
pub fn name_only(object: &Value) -> Value {
    let fields =
        ["name", "namespace", "creationTimestamp"].map(|name| Some((name, object["metadata"].get(name)?.clone())));
    Value::from_iter([("metadata", Value::from_iter(fields.into_iter().flatten()))])
}

/// A Table of the given columns and rows.
pub fn table_of(columns: Value, meta: &Value, rows: Vec<Value>) -> Value {
    json!({"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": meta, "columnDefinitions": columns, "rows": rows})
}

/// A failure, in the encoding that was asked for where that is known.
pub fn error(e: &ApiError, encoding: Encoding) -> Response<Body> {
    let status = e.to_status();
    crate::audit::record_status(&status);
    let mut r = match encoding {
        Encoding::Protobuf => match proto(&status) {
            Ok(Some(b)) => bytes(e.code, encoding.content_type(), b),
            _ => json_value(e.code, &status),
        },
        _ => json_value(e.code, &status),
    };
    if let Some(seconds) = e.details.as_ref().and_then(|d| d["retryAfterSeconds"].as_u64())
        && let Ok(v) = HeaderValue::from_str(&seconds.to_string())
    {
        r.headers_mut().insert(http::header::RETRY_AFTER, v);
    }
    r
}

/// Returns a response without its body. The HTTP library sends it whether or not the client reads.
pub fn without_body(mut response: Response<Body>) -> Response<Body> {
    const UNREAD_WARNING: &str = "too many unread responses: bodies are left out until those are read or closed";
    let headers = response.headers_mut();
    for name in [
        http::header::CONTENT_TYPE,
        http::header::CONTENT_LENGTH,
        http::header::WARNING,
    ] {
        headers.remove(name);
    }
    warn(&mut response, &[UNREAD_WARNING.to_owned()]);
    response.map(|_| keelson_client::transport::empty())
}

/// Characters of all warnings together; beyond it each is cut (upstream: endpoints/filters/warning.go).
const WARNINGS_CHARS_MAX: usize = 4 * 1024;
/// Characters of one warning when they are cut.
const WARNING_CHARS_MAX: usize = 256;

/// `Warning: 299 - "text"` headers (RFC 7234).
pub fn warn(r: &mut Response<Body>, warnings: &[String]) {
    let cut = warnings.iter().map(|w| w.chars().count()).sum::<usize>() > WARNINGS_CHARS_MAX;
    let mut written = 0;
    for w in warnings {
        if cut && written >= WARNINGS_CHARS_MAX {
            return;
        }
        let shown = w.chars().filter(|c| !c.is_control());
        let shown: String = shown.take(if cut { WARNING_CHARS_MAX } else { usize::MAX }).collect();
        written += shown.chars().count();
        let quoted = shown.replace('\\', "\\\\").replace('"', "\\\"");
        if let Ok(v) = HeaderValue::from_bytes(format!("299 - \"{quoted}\"").as_bytes()) {
            r.headers_mut().append(http::header::WARNING, v);
        }
    }
}
