//! Watches and pod logs over WebSocket, which browsers need. A watch sends one message for each event.

use crate::flow_control::heavy::{FirstFrame, Tenant};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::StreamExt;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Response, StatusCode};
use http_body_util::BodyExt;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use keelson_auth::authenticate::without_token_protocol;
use keelson_client::Body;
use keelson_client::transport::empty;
use keelson_machinery::status::ApiError;
use std::time::Duration;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::{Bytes, Message, Utf8Bytes};

/// How long the connection may take to switch.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of the length before each event of a protobuf watch: a message has one of its own.
const LENGTH_BYTES: usize = 4;

/// The subprotocols of a log. The first is the default.
const LOG_BINARY: &str = "binary.k8s.io";
const LOG_BASE64: &str = "base64.binary.k8s.io";

/// What the frames of a response are, and so how they become messages.
#[derive(Clone, Copy)]
enum Content {
    JsonEvents,
    ProtobufEvents,
    Log,
    Base64Log,
}

impl Content {
    fn message(self, data: Bytes) -> Option<Message> {
        Some(match self {
            Content::JsonEvents | Content::Base64Log => Message::Text(Utf8Bytes::try_from(data).ok()?),
            Content::ProtobufEvents => Message::Binary(data.slice_ref(data.get(LENGTH_BYTES..)?)),
            Content::Log => Message::Binary(data),
        })
    }
}

/// Chooses among the subprotocols that the client offers. A watch accepts any.
fn negotiate(headers: &HeaderMap, response: &Response<Body>) -> Result<(Content, Option<HeaderValue>), ApiError> {
    let lists = headers
        .get_all(header::SEC_WEBSOCKET_PROTOCOL)
        .iter()
        .filter_map(|v| v.to_str().ok());
    let lists: Vec<_> = lists.map(without_token_protocol).collect();
    let offered: Vec<_> = lists
        .iter()
        .flat_map(|list| list.split(','))
        .map(str::trim)
        .filter(|p| !p.is_empty())
        .collect();
    let (content, protocol) = match response.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes) {
        Some(b"application/json") => (Content::JsonEvents, offered.first()),
        Some(b"text/plain" | b"application/x-ndjson") => {
            match offered.iter().find(|p| [LOG_BINARY, LOG_BASE64].contains(p)) {
                None if !offered.is_empty() => {
                    let why = format!("requested protocol(s) are not supported: use {LOG_BINARY} or {LOG_BASE64}");
                    return Err(ApiError::bad_request(why));
                }
                protocol @ Some(&LOG_BASE64) => (Content::Base64Log, protocol),
                protocol => (Content::Log, protocol),
            }
        }
        _ => (Content::ProtobufEvents, offered.first()),
    };
    Ok((content, protocol.and_then(|name| name.parse().ok())))
}

/// Whether the request asks for a WebSocket.
pub fn is_asked(headers: &HeaderMap) -> bool {
    let has = |name, wanted: &str| {
        let values = headers.get_all(name).iter().filter_map(|v| v.to_str().ok());
        values
            .flat_map(|v| v.split(','))
            .any(|v| v.trim().eq_ignore_ascii_case(wanted))
    };
    has(header::CONNECTION, "upgrade") && has(header::UPGRADE, "websocket")
}

/// Sends the body of a watch or a log as messages. A failure stays a plain response.
pub fn carry(
    headers: &HeaderMap,
    upgrade: Option<OnUpgrade>,
    response: Response<Body>,
) -> Result<Response<Body>, ApiError> {
    if response.status() != StatusCode::OK {
        return Ok(response);
    }
    let key = headers.get(header::SEC_WEBSOCKET_KEY);
    let key = key.ok_or_else(|| ApiError::bad_request("a WebSocket needs the header Sec-WebSocket-Key"))?;
    let upgrade =
        upgrade.ok_or_else(|| ApiError::bad_request("this connection cannot be upgraded: HTTP/1.1 is needed"))?;
    let accept = HeaderValue::from_str(&derive_accept_key(key.as_bytes())).map_err(ApiError::internal)?;
    let mut answer = Response::new(empty());
    *answer.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let out = answer.headers_mut();
    out.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    out.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    out.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
    let (content, protocol) = negotiate(headers, &response)?;
    out.extend(protocol.map(|name| (header::SEC_WEBSOCKET_PROTOCOL, name)));
    let mut body = response.into_body();
    // This precedes the count of unsent frames, which a copy would escape.
    if matches!(content, Content::Base64Log) {
        let encode = |data| Bytes::from(BASE64_STANDARD.encode(data));
        body = body.map_frame(move |frame| frame.map_data(encode)).boxed();
    }
    if let Some(tenant) = Tenant::current().filter(|tenant| !tenant.is_exempt()) {
        tenant.admit_response(&body)?;
        body = tenant.limit_unsent(body, FirstFrame::OnDemand);
    }
    tokio::spawn(crate::audit::extend(run(upgrade, body, content)));
    Ok(answer)
}

async fn run(upgrade: OnUpgrade, body: Body, content: Content) {
    let Ok(Ok(connection)) = tokio::time::timeout(SWITCH_TIMEOUT, upgrade).await else {
        return tracing::debug!("a client asked for a WebSocket and did not switch");
    };
    let messages = body.into_data_stream().map(move |data| content.message(data.ok()?));
    keelson_websocket::send_all(TokioIo::new(connection), messages.boxed()).await;
}
