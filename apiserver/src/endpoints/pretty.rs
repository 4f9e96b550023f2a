//! Indented JSON, for people who read responses with curl or a browser (upstream: `isPrettyPrint`).

use super::negotiate::JSON;
use crate::flow_control::heavy::Tenant;
use bytes::{Buf, Bytes};
use http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, Response};
use http_body::Frame;
use http_body_util::BodyExt;
use keelson_api_common::RequestInfo;
use keelson_client::Body;
use keelson_client::transport::BoxError;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// A response is indented while it is sent, in pieces of about this size.
const PIECE_BYTES: usize = 64 << 10;
/// Deeper levels are not indented further, which bounds how much a response grows.
const LEVELS_MAX: usize = 64;

/// Whether the client gets indented JSON.
pub fn is_wanted(info: &RequestInfo, headers: &HeaderMap) -> bool {
    let header = |name| {
        headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    match (info.path.as_str(), info.query.text("pretty")) {
        (path, _) if path.starts_with("/openapi") || path.starts_with("/.well-known") => false,
        _ if header(ACCEPT).contains("pretty=1") => true,
        (_, "") => ["curl", "Wget", "Mozilla/5.0"]
            .iter()
            .any(|name| header(USER_AGENT).starts_with(name)),
        (_, flag) => matches!(flag, "1" | "t" | "T" | "true" | "True" | "TRUE"),
    }
}

/// A small document that is indented for every client.
pub fn document(value: &serde_json::Value) -> Response<Body> {
    super::respond::bytes(200, JSON, format!("{value:#}"))
}

/// Indents the body as Go does, if it is JSON. The indented copy is charged to `recipient`.
pub fn indent(mut response: Response<Body>, recipient: Option<&Tenant>) -> Response<Body> {
    let content_type = response.headers().get(CONTENT_TYPE);
    if !content_type.is_some_and(|value| value.as_bytes().starts_with(JSON.as_bytes())) {
        return response;
    }
    response.headers_mut().remove(CONTENT_LENGTH);
    response.map(|body| {
        let indented = Indented {
            body,
            rest: Bytes::new(),
            indenter: Indenter::default(),
        };
        match recipient {
            Some(tenant) => tenant.count_unsent(indented.boxed()),
            None => indented.boxed(),
        }
    })
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Position {
    #[default]
    Outside,
    /// After `{` or `[`. An empty pair stays on its line.
    Opened,
    InString,
    AfterBackslash,
}

#[derive(Default)]
struct Indenter {
    position: Position,
    level: usize,
}

impl Indenter {
    fn break_line(&self, out: &mut Vec<u8>) {
        out.push(b'\n');
        out.resize(out.len() + 2 * self.level.min(LEVELS_MAX), b' ');
    }

    fn push(&mut self, byte: u8, out: &mut Vec<u8>) {
        self.position = match (self.position, byte) {
            (Position::InString, b'\\') => Position::AfterBackslash,
            (Position::InString, b'"') => Position::Outside,
            (Position::InString | Position::AfterBackslash, _) => Position::InString,
            _ if byte.is_ascii_whitespace() => return,
            _ => return self.push_outside(byte, out),
        };
        out.push(byte);
    }

    fn push_outside(&mut self, byte: u8, out: &mut Vec<u8>) {
        let closes = matches!(byte, b'}' | b']');
        self.level = self.level.saturating_sub(closes.into());
        if closes != (std::mem::take(&mut self.position) == Position::Opened) {
            self.break_line(out);
        }
        out.push(byte);
        match byte {
            b'{' | b'[' => (self.position, self.level) = (Position::Opened, self.level + 1),
            b'"' => self.position = Position::InString,
            b',' => self.break_line(out),
            b':' => out.push(b' '),
            _ => {}
        }
    }
}

struct Indented {
    body: Body,
    /// What is left of the body's last frame.
    rest: Bytes,
    indenter: Indenter,
}

impl http_body::Body for Indented {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let (this, mut out) = (self.get_mut(), Vec::new());
        while out.is_empty() {
            if this.rest.is_empty() {
                // The body may wait until its last frame is dropped.
                this.rest = Bytes::new();
                match ready!(Pin::new(&mut this.body).poll_frame(cx)) {
                    Some(Ok(frame)) => this.rest = frame.into_data().unwrap_or_default(),
                    end => return Poll::Ready(end),
                }
            }
            while out.len() < PIECE_BYTES && this.rest.has_remaining() {
                this.indenter.push(this.rest.get_u8(), &mut out);
            }
        }
        Poll::Ready(Some(Ok(Frame::data(out.into()))))
    }
}
