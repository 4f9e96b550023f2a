//! Watches: events framed as JSON lines or length-prefixed protobuf.

use super::batched_watch;
use super::list::{check_fields, selectors};
use super::negotiate::{Accept, Encoding, Form};
use super::projections::Numbered;
use super::resources::Call;
use super::respond::{self, Direct};
use super::shared_encodings::SharedEncodings;
use crate::aggregation::placeholder;
use crate::cacher::{EventType, Watch, WatchEvent, WatchOptions};
use crate::flow_control::heavy::{self, Tenant};
use crate::registry::size;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::Response;
use http_body::Frame;
use http_body_util::BodyExt;
use keelson_api_common::RequestInfo;
use keelson_client::Body;
use keelson_client::transport::BoxError;
use keelson_kinds::Kind;
use keelson_kinds::stored::Object;
use keelson_machinery::codec;
use keelson_machinery::status::ApiError;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio_util::sync::WaitForCancellationFutureOwned;

const PROTOBUF_STREAM: &str = "application/vnd.kubernetes.protobuf;stream=watch";
/// The unused capacity that an encoded event may keep.
const SPARE_BYTES_MAX: usize = 8 << 10;

pub fn options(r: &Kind, info: &RequestInfo) -> Result<WatchOptions, ApiError> {
    let (labels, mut fields) = selectors(info)?;
    check_fields(r, &fields)?;
    // `/watch/…/name`, the old form, names one object. The route has made sure that a selector names the same.
    if info.has_name_in_path && fields.is_empty() {
        fields.terms.push(("metadata.name".into(), true, info.name.clone()));
    }
    let timeout = match info.query.text("timeoutSeconds") {
        "" | "0" => Duration::ZERO,
        text => Duration::from_secs(
            text.parse()
                .map_err(|_| ApiError::bad_request(format!("invalid timeoutSeconds {text:?}")))?,
        ),
    };
    let initial = info.query.get("sendInitialEvents").map(|v| !matches!(v, "false" | "0"));
    let matching = info.query.text("resourceVersionMatch");
    if initial.is_some() && matching != "NotOlderThan" {
        let e = keelson_machinery::status::FieldError::forbidden(
            "resourceVersionMatch",
            "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan",
        );
        return Err(ApiError::invalid("meta.k8s.io", "ListOptions", "", &[e]));
    }
    Ok(WatchOptions {
        namespace: info.namespace.clone(),
        labels,
        fields,
        resource_version: info.query.text("resourceVersion").to_owned(),
        resource_version_match: matching.to_owned(),
        send_initial_events: initial,
        allow_bookmarks: info.query.flag("allowWatchBookmarks"),
        include_damaged: false,
        is_of_component: false,
        is_projected: false,
        only_metadata: false,
        catch_up: info.query.flag(keelson_machinery::meta::CATCH_UP_PARAMETER),
        timeout,
        tenant: String::new(),
    })
}

/// Writes one watch's events.
#[derive(Clone)]
struct Framer {
    resource: Arc<Kind>,
    wanted: Accept,
    direct: Option<Direct>,
    fields: Option<Numbered>,
    shared_encodings: SharedEncodings,
    /// A Table's columns are told once.
    columns_told: bool,
}

const TYPES: [(EventType, &str); 3] = [
    (EventType::Added, "ADDED"),
    (EventType::Modified, "MODIFIED"),
    (EventType::Deleted, "DELETED"),
];

impl Framer {
    fn frame(&mut self, event: &WatchEvent) -> Result<Bytes, ApiError> {
        match event {
            WatchEvent::Object {
                kind,
                object,
                encodings,
            } => {
                let name = TYPES.iter().find(|(k, _)| k == kind).map_or("MODIFIED", |(_, n)| n);
                if self.wanted.form == Form::Table {
                    // Whose first event says the columns: not the same for all watchers.
                    return self.object(name, object);
                }
                let mark = self.wanted.encoding as u64 * 2 + u64::from(self.wanted.form == Form::PartialMetadata);
                let key = (
                    self.resource.id,
                    self.fields.as_ref().map_or(0, |(number, _)| number << 3) | mark,
                );
                let mut is_new = false;
                let encoded = encodings.get_or_encode(key, || {
                    is_new = true;
                    self.object(name, object)
                })?;
                if is_new {
                    self.shared_encodings.count(encodings, encoded.len());
                }
                Ok(encoded)
            }
            WatchEvent::Bookmark {
                revision,
                initial_events_end,
            } => self.bookmark(*revision, *initial_events_end),
            WatchEvent::Error(e) => self.tree("ERROR", &e.to_status()),
        }
    }

    fn object(&mut self, name: &str, o: &Object) -> Result<Bytes, ApiError> {
        if let Some(direct) = self.direct {
            let damaged = super::list_stream::damaged;
            let (message, api_version) = (direct.message(o).map_err(damaged)?, self.resource.api_version());
            let gvk = direct.gvk().unwrap_or((&api_version, &self.resource.kind));
            if self.wanted.encoding == Encoding::Protobuf {
                let mut raw = Vec::with_capacity(message.len() + 24);
                codec::splice_resource_version(&message, o.revision, &mut raw).map_err(damaged)?;
                let mut enveloped = Vec::with_capacity(raw.len() + 64);
                codec::wrap_envelope(gvk.0, gvk.1, &raw, &mut enveloped);
                return Ok(proto_frame(name, &enveloped));
            }
            let mut out = Vec::with_capacity(o.value.len() * 2 + 64);
            out.extend_from_slice(b"{\"type\":\"");
            out.extend_from_slice(name.as_bytes());
            out.extend_from_slice(b"\",\"object\":");
            let view = codec::View {
                gvk: Some(gvk),
                resource_version: Some(o.revision),
                fields: self
                    .fields
                    .as_ref()
                    .filter(|_| !o.is_damaged)
                    .map(|(_, fields)| &**fields),
            };
            codec::project_to_json(direct.type_id, &message, view, &mut out).map_err(damaged)?;
            out.extend_from_slice(b"}\n");
            // Only its length is charged while it waits.
            if out.capacity() - out.len() > SPARE_BYTES_MAX {
                out.shrink_to_fit();
            }
            return Ok(out.into());
        }
        if self.wanted.form == Form::Object && self.resource.custom().is_some() {
            let mut out = Vec::with_capacity(o.value.len() + 64);
            out.extend_from_slice(format!("{{\"type\":\"{name}\",\"object\":").as_bytes());
            o.put_custom_json(&mut out);
            out.extend_from_slice(b"}\n");
            return Ok(out.into());
        }
        let value = o.tree(&self.resource)?;
        let value = match self.wanted.form {
            Form::Object => value,
            Form::PartialMetadata => respond::partial(&value),
            Form::Table => {
                let meta = json!({"resourceVersion": value["metadata"]["resourceVersion"]});
                let columns = !std::mem::replace(&mut self.columns_told, true);
                respond::table(&self.resource, &[value], &meta, self.wanted, columns)
            }
        };
        self.tree(name, &value)
    }

    fn bookmark(&self, revision: u64, end: bool) -> Result<Bytes, ApiError> {
        let mut metadata = json!({"resourceVersion": revision.to_string(), "creationTimestamp": null});
        if end {
            metadata["annotations"] = json!({"k8s.io/initial-events-end": "true"});
        }
        let value = match self.wanted.form {
            Form::Table => {
                let row = json!({"cells": [], "object": {"kind": &self.resource.kind, "apiVersion": self.resource.api_version(), "metadata": metadata}});
                json!({"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": metadata, "columnDefinitions": null, "rows": [row]})
            }
            Form::PartialMetadata => {
                json!({"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": metadata})
            }
            Form::Object => {
                json!({"kind": &self.resource.kind, "apiVersion": self.resource.api_version(), "metadata": metadata})
            }
        };
        self.tree("BOOKMARK", &value)
    }

    fn tree(&self, name: &str, value: &Value) -> Result<Bytes, ApiError> {
        event_from_tree(self.wanted.encoding, name, value)
    }
}

fn event_from_tree(encoding: Encoding, name: &str, value: &Value) -> Result<Bytes, ApiError> {
    if encoding == Encoding::Protobuf
        && let Some(enveloped) = respond::proto(value)?
    {
        return Ok(proto_frame(name, &enveloped));
    }
    let mut out = format!("{{\"type\":\"{name}\",\"object\":").into_bytes();
    codec::value_to_json(value, &mut out);
    out.extend_from_slice(b"}\n");
    Ok(out.into())
}

/// Returns the event that ends a watch of this content type with an error. A batched watch has no such event.
pub(super) fn error_event(content_type: &http::HeaderValue, error: &ApiError) -> Option<Result<Bytes, ApiError>> {
    let encoding = match content_type.to_str().ok()? {
        PROTOBUF_STREAM => Encoding::Protobuf,
        "application/json" => Encoding::Json,
        _ => return None,
    };
    Some(event_from_tree(encoding, "ERROR", &error.to_status()))
}

/// Four bytes of length, big-endian, then the event.
fn proto_frame(name: &str, enveloped: &[u8]) -> Bytes {
    let mut out = vec![0; 4];
    codec::watch_event_proto(name, enveloped, &mut out);
    let length = u32::try_from(out.len() - 4).unwrap_or(u32::MAX);
    out[..4].copy_from_slice(&length.to_be_bytes());
    out.into()
}

pub async fn respond(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    let (registry, r, info, mut wanted) = (&call.api.registry, &call.resource, call.info, call.wanted);
    // Lines of YAML would have no end: upstream refuses it for streams.
    if wanted.encoding == Encoding::Yaml {
        wanted.encoding = Encoding::Json;
    }
    let mut options = options(r, info)?;
    placeholder::hide_from_selection(r, call.headers, &mut options.labels);
    options.include_damaged = super::list::includes_damaged(info, wanted);
    let (cacher, direct) = (registry.cacher(r)?, Direct::new(r, wanted.form));
    let fields = match direct {
        Some(direct) => call.api.projections.for_watch(info, &call.user, direct.type_id)?,
        None => None,
    };
    options.is_projected = fields.is_some();
    options.is_of_component = fields.is_some() || super::projections::is_component(&call.user);
    // The garbage collector would get every heartbeat. Of other kinds it uses the current resourceVersion.
    options.only_metadata =
        fields.is_some() && wanted.form == Form::PartialMetadata && r.is("coordination.k8s.io", "leases");
    if let Some((_, fields)) = &fields
        && wanted.form == Form::Object
        && batched_watch::is_accepted(call.headers)
        && !options.catch_up
        && let Some(tenant) = info.authorized_tenant.get()
        && let Some(member) = cacher.subscribe(&options, fields, tenant).await?
    {
        return Ok(batched_watch::respond(
            member,
            options.deadline(),
            registry.watch_token(),
        ));
    }
    options.tenant = heavy::charged_tenant(&call.user).to_owned();
    let events = cacher.watch(options).await?;
    let backlog = crate::flow_control::pacing::Backlog(events.backlog());
    let framer = Framer {
        direct,
        fields,
        shared_encodings: call.api.shared_encodings.clone(),
        resource: r.clone(),
        wanted,
        columns_told: false,
    };
    let mut response = Response::new(BodyExt::boxed(Events {
        events: Some(events),
        ended: Box::pin(registry.watch_token().cancelled_owned()),
        framer,
        tenant: (wanted.form == Form::Table).then(Tenant::current).flatten(),
        table: Mutex::default(),
    }));
    response.extensions_mut().insert(backlog);
    if let Some(long_turns) = crate::flow_control::pacing::LongTurns::for_user(&call.user) {
        response.extensions_mut().insert(long_turns);
    }
    let content_type = match wanted.encoding {
        Encoding::Protobuf => PROTOBUF_STREAM,
        _ => "application/json",
    };
    response
        .headers_mut()
        .insert(http::header::CONTENT_TYPE, http::HeaderValue::from_static(content_type));
    response.headers_mut().insert(
        http::header::CACHE_CONTROL,
        http::HeaderValue::from_static("no-cache, private"),
    );
    Ok(response)
}

/// The body of a watch: ends when its events do, or after an event that cannot be written.
struct Events {
    events: Option<Watch>,
    ended: Pin<Box<WaitForCancellationFutureOwned>>,
    framer: Framer,
    /// Set for tables. Each watcher decodes the object for its own, which counts against its tenant.
    tenant: Option<Tenant>,
    /// The table that is being written. The lock only makes the body `Sync`.
    table: Mutex<Option<BoxFuture<'static, Result<Bytes, ApiError>>>>,
}

impl Events {
    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, ApiError>>> {
        if let Some(table) = self.table.get_mut() {
            let written = std::task::ready!(table.as_mut().poll(cx));
            *self.table.get_mut() = None;
            return Poll::Ready(Some(written));
        }
        let Some(events) = &mut self.events else {
            return Poll::Ready(None);
        };
        let next = match events.poll_recv(cx) {
            Poll::Pending => self.ended.as_mut().poll(cx).map(|()| None),
            ready => ready,
        };
        let Some(event) = std::task::ready!(next) else {
            return Poll::Ready(None);
        };
        let (Some(tenant), WatchEvent::Object { object, .. }) = (&self.tenant, &event) else {
            return Poll::Ready(Some(self.framer.frame(&event)));
        };
        let (stored, mut framer) = (object.value.unpack(), self.framer.clone());
        self.framer.columns_told = true;
        let write = async move {
            size::before_decoding(&stored).await?;
            framer.frame(&event)
        };
        *self.table.get_mut() = Some(Box::pin(tenant.clone().run(Box::pin(write))));
        self.poll_event(cx)
    }
}

impl http_body::Body for Events {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        let Some(written) = std::task::ready!(this.poll_event(cx)) else {
            this.events = None;
            return Poll::Ready(None);
        };
        let bytes = written.unwrap_or_else(|e| {
            tracing::error!(resource = ?this.framer.resource, error = %e, "encode a watch event");
            this.events = None;
            this.framer.tree("ERROR", &e.to_status()).unwrap_or_default()
        });
        Poll::Ready(Some(Ok(Frame::data(bytes))))
    }
}
