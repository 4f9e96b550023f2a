//! The rewriter of HTTP/1 request lines, compared with hyper alone.

use crate::seeds::Target;
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::TokioIo;
use keelson_net::http::{BodyLength, Escaping};
use std::cell::RefCell;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The first byte says how the rest arrives on a connection: see [`Client`].
///
/// A request that hyper accepts alone is the same behind the rewriter, and so is a first request once its line is
/// escaped. No header value or body holds bytes that the client has not sent.
pub fn request_line(input: &[u8]) {
    let Some((pace, sent)) = input.split_first() else {
        return;
    };
    let (rewritten, body_length) = Escaping::new(Client::new(sent, *pace));
    let requests = serve(rewritten, Some(body_length));
    let expected = serve(Client::new(&with_first_line_escaped(sent), *pace), None);
    assert!(requests.starts_with(&expected), "{requests:#?} are not {expected:#?}");
    let was_sent = |part: &[u8]| part.is_empty() || sent.windows(part.len()).any(|window| window == part);
    for request in requests {
        assert!(request.headers.values().all(|value| was_sent(value.as_bytes())));
        assert!(request.headers.contains_key("transfer-encoding") || was_sent(&request.body));
    }
}

fn with_first_line_escaped(sent: &[u8]) -> Vec<u8> {
    let start = sent.iter().position(|byte| *byte == b' ').unwrap_or(sent.len());
    let length = sent[start..].iter().take_while(|byte| **byte != b'\n').count();
    let mut escaped = sent[..start].to_vec();
    let mut refused = b"<>`";
    for byte in &sent[start..start + length] {
        if *byte == b'?' {
            refused = b"<>\"";
        }
        if refused.contains(byte) {
            escaped.extend(format!("%{byte:02X}").bytes());
        } else {
            escaped.push(*byte);
        }
    }
    escaped.extend(&sent[start + length..]);
    escaped
}

/// A request as a handler sees it.
#[derive(Debug, PartialEq)]
struct ParsedRequest {
    line: String,
    headers: HeaderMap,
    body: Bytes,
}

/// Returns the complete requests that hyper reads from `stream`, until it fails or waits for more.
fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, body_length: Option<BodyLength>) -> Vec<ParsedRequest> {
    let requests = RefCell::new(Vec::new());
    let service = hyper::service::service_fn(|request: Request<Incoming>| {
        if let Some(body_length) = &body_length {
            body_length.note(&request);
        }
        async {
            let (head, body) = request.into_parts();
            let body = body.collect().await?.to_bytes();
            requests.borrow_mut().push(ParsedRequest {
                line: format!("{} {} {:?}", head.method, head.uri, head.version),
                headers: head.headers,
                body,
            });
            Ok::<_, hyper::Error>(Response::new(Empty::<Bytes>::new()))
        }
    });
    let mut connection =
        pin!(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    let woken = Arc::new(Woken(AtomicBool::new(true)));
    let waker = Waker::from(woken.clone());
    while woken.0.swap(false, Ordering::Relaxed) {
        if connection.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
            break;
        }
    }
    requests.take()
}

/// A waker that records whether the connection wants to be polled again.
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A connection that delivers its bytes in pieces, stays open after the last one, and discards the responses.
struct Client<'a> {
    unsent: &'a [u8],
    piece_bytes: usize,
    pauses_between_pieces: bool,
    is_paused: bool,
}

impl<'a> Client<'a> {
    /// The lowest bit of `pace` chooses pauses, and the others the size of a piece.
    fn new(unsent: &'a [u8], pace: u8) -> Self {
        Client {
            unsent,
            piece_bytes: usize::from(pace / 2) + 1,
            pauses_between_pieces: pace % 2 == 1,
            is_paused: false,
        }
    }
}

impl AsyncRead for Client<'_> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context, buffer: &mut ReadBuf) -> Poll<io::Result<()>> {
        if self.unsent.is_empty() {
            return Poll::Pending;
        }
        if std::mem::take(&mut self.is_paused) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let length = self.piece_bytes.min(self.unsent.len()).min(buffer.remaining());
        buffer.put_slice(&self.unsent[..length]);
        self.unsent = &self.unsent[length..];
        self.is_paused = self.pauses_between_pieces;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Client<'_> {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

pub(crate) fn target() -> Target {
    let decoy = "GET /?<\"> HTTP/1.1\r\n\r\n";
    let post = format!("POST /a HTTP/1.1\r\nContent-Length: 22\r\n\r\n{decoy}");
    let connections = [
        format!("GET /`<?q=up{{job=\"a\"}} HTTP/1.1\r\nNote: <\">\r\n\r\n{post}{decoy}"),
        format!("\r\n\nGET /a HTTP/1.0\nConnection: keep-alive\n\n\r\n{post}{post}"),
        format!("PUT /?\" HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n16;a=<\r\n{decoy}\r\n0\r\nA: <\r\n\r\n{post}"),
        format!("PUT /a HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 22\r\n\r\n{decoy}{post}"),
        format!("GET http://a/b?c#d HTTP/1.1\r\nConnection: upgrade\r\nUpgrade: a\r\n\r\n{post}"),
        format!("OPTIONS * HTTP/1.1\r\n\r\nCONNECT a:1 HTTP/1.1\r\n\r\n{decoy}"),
    ];
    let at_each_pace = |sent: &String| [1, 14, 255].map(|pace| [&[pace], sent.as_bytes()].concat());
    let seeds = connections.iter().flat_map(at_each_pace).collect();
    ("request_line", request_line, seeds)
}
