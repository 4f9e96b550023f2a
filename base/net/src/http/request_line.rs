//! Escapes the characters of an HTTP/1 target that Go and nginx take and hyper refuses: `"`, `<`, `>` and `` ` ``.
//!
//! Browsers escape them, but `curl 'http://host/query?q=up{job="a"}'` does not. Only request lines change. Where the next
//! one begins is hyper's word alone, so the two cannot disagree. After a body of unknown length, an upgrade or pipelined
//! requests, the connection's bytes pass as they are.

use bytes::Bytes;
use http::{Method, Request, Version, header};
use hyper::body::Body;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The place of the next request line cannot be known. hyper accepts no body of this length.
const UNKNOWN: u64 = u64::MAX;
/// No request has been noted since the last length was taken. hyper accepts no body of this length either.
const NO_REQUEST: u64 = u64::MAX - 1;

/// The length of the latest request's body, on its way from hyper to the [`Escaping`] connection.
#[derive(Clone)]
pub struct BodyLength(Arc<AtomicU64>);

impl BodyLength {
    /// Call it when hyper has parsed a request, before anything reads the body.
    pub fn note(&self, request: &Request<impl Body>) {
        let stays_http_1 = request.version() < Version::HTTP_2
            && request.method() != Method::CONNECT
            && !request.headers().contains_key(header::UPGRADE);
        // Otherwise hyper has parsed two requests without a read between them, and this is the length of the second.
        let is_first = self.0.load(Ordering::Relaxed) == NO_REQUEST;
        let length = request.body().size_hint().exact().filter(|_| stays_http_1 && is_first);
        self.0.store(length.unwrap_or(UNKNOWN), Ordering::Relaxed);
    }

    fn take(&self) -> Option<u64> {
        Some(self.0.swap(NO_REQUEST, Ordering::Relaxed)).filter(|length| *length < NO_REQUEST)
    }
}

/// What the next byte belongs to.
#[derive(Clone, Copy)]
enum Position {
    Method,
    Path,
    Query,
    HeaderStart,
    Header,
    /// So many bytes have followed the head, and hyper has yet to say how long the body is.
    AfterHead(u64),
    /// So many bytes of the body are still to come.
    Body(u64),
    Unknown,
}

impl Position {
    /// Moves over `bytes`, and returns what takes their place if any must be escaped.
    fn advance(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        use Position::*;
        let (mut escaped, mut copied, mut at) = (Vec::new(), 0, 0);
        while let Some(&byte) = bytes.get(at) {
            let left = (bytes.len() - at) as u64;
            let step;
            (*self, step) = match (*self, byte) {
                (Unknown, _) => (Unknown, left),
                (AfterHead(passed), _) => (AfterHead(passed + left), left),
                (Body(missing), _) if missing > left => (Body(missing - left), left),
                (Body(missing), _) => (Method, missing),
                (Method, b' ') => (Path, 1),
                (Path, b'?') => (Query, 1),
                (Path, b'<' | b'>' | b'`') | (Query, b'<' | b'>' | b'"') => {
                    escaped.extend_from_slice(&bytes[copied..at]);
                    escaped.extend_from_slice(percent_encoding::percent_encode_byte(byte).as_bytes());
                    copied = at + 1;
                    (*self, 1)
                }
                (Path | Query | Header, b'\n') | (HeaderStart, b'\r') => (HeaderStart, 1),
                (HeaderStart, b'\n') => (AfterHead(0), 1),
                (HeaderStart | Header, _) => {
                    let rest = bytes[at..].iter().take_while(|byte| **byte != b'\n');
                    (Header, rest.count() as u64)
                }
                (Method | Path | Query, _) => (*self, 1),
            };
            at += step as usize;
        }
        (copied > 0).then(|| [&escaped[..], &bytes[copied..]].concat())
    }
}

/// A client's connection, with its request lines escaped.
pub struct Escaping<S> {
    stream: S,
    position: Position,
    body_length: BodyLength,
    /// Escaped bytes that hyper has not read yet.
    pending: Bytes,
}

impl<S> Escaping<S> {
    /// The server must [`BodyLength::note`] each request of this connection.
    pub fn new(stream: S) -> (Self, BodyLength) {
        let body_length = BodyLength(Arc::new(NO_REQUEST.into()));
        let escaping = Escaping {
            stream,
            position: Position::Method,
            body_length: body_length.clone(),
            pending: Bytes::new(),
        };
        (escaping, body_length)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Escaping<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context, buffer: &mut ReadBuf) -> Poll<io::Result<()>> {
        if self.pending.is_empty() {
            // hyper passes a request on before it reads again.
            if let Position::AfterHead(passed) = self.position {
                let missing = self.body_length.take().and_then(|length| length.checked_sub(passed));
                self.position = missing.map_or(Position::Unknown, Position::Body);
            }
            let before = buffer.filled().len();
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            let Some(escaped) = self.position.advance(&buffer.filled()[before..]) else {
                return Poll::Ready(Ok(()));
            };
            buffer.set_filled(before);
            self.pending = escaped.into();
        }
        let length = self.pending.len().min(buffer.remaining());
        buffer.put_slice(&self.pending.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Escaping<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context,
        slices: &[IoSlice],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::{BodyExt, Full};
    use hyper::body::Incoming;
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Looks like a request, and must pass unchanged wherever it is not one.
    const DECOY: &str = "GET /?<\"> HTTP/1.1\r\n\r\n";

    /// What hyper reads from messages that arrive in pieces of `size` bytes, each after the response to the last.
    async fn parsed(messages: &[String], size: usize) -> Vec<String> {
        let (mut client, server) = tokio::io::duplex(size);
        let (server, body_length) = Escaping::new(server);
        let (seen, mut all) = tokio::sync::mpsc::unbounded_channel();
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            body_length.note(&request);
            let seen = seen.clone();
            async move {
                let (head, body) = request.into_parts();
                let (body, note) = (body.collect().await?.to_bytes(), head.headers.get("note"));
                let note = note.map_or("", |note| note.to_str().unwrap());
                let text = format!("{} {note}{}", head.uri, String::from_utf8_lossy(&body));
                seen.send(text).unwrap();
                Ok::<_, hyper::Error>(http::Response::new(Full::new(Bytes::from("$"))))
            }
        });
        tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(server), service));
        for message in messages {
            client.write_all(message.as_bytes()).await.unwrap();
            while client.read_u8().await.unwrap() != b'$' {}
        }
        Vec::from_iter(std::iter::from_fn(|| all.try_recv().ok()))
    }

    #[tokio::test]
    async fn only_targets_change_wherever_the_bytes_are_cut() {
        let (length, long) = (DECOY.len(), "<".repeat(4000));
        let messages = [
            "GET /`\"<?`\"> HTTP/1.1\r\nNote: <\">\r\n\r\n".to_owned(),
            format!("POST /?a=\" HTTP/1.1\r\nContent-Length: {length}\r\n\r\n{DECOY}"),
            "\r\nGET /?b=\" HTTP/1.1\n\n".to_owned(),
            format!("GET /?{long} HTTP/1.1\r\n\r\n"),
            format!("POST /?c=\" HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{length:x}\r\n{DECOY}\r\n0\r\n\r\n"),
            format!("POST /d HTTP/1.1\r\nContent-Length: {length}\r\n\r\n{DECOY}"),
        ];
        let expected = [
            "/%60\"%3C?`%22%3E <\">".to_owned(),
            format!("/?a=%22 {DECOY}"),
            "/?b=%22 ".to_owned(),
            format!("/?{} ", "%3C".repeat(4000)),
            format!("/?c=%22 {DECOY}"),
            format!("/d {DECOY}"),
        ];
        for size in (1..70).chain([1 << 16]) {
            let parsed = tokio::time::timeout(std::time::Duration::from_secs(60), parsed(&messages, size));
            assert_eq!(parsed.await.unwrap(), expected, "pieces of {size}");
        }
    }

    #[tokio::test]
    async fn the_body_of_a_pipelined_request_is_no_request_line() {
        // Some of these bodies are longer than the second request's head, and could pass for the first one's body.
        for padding in 0..60 {
            let body = format!("{}{DECOY}{DECOY}", "x".repeat(padding));
            let length = body.len();
            let both = format!("GET /a HTTP/1.1\r\n\r\nPOST /b HTTP/1.1\r\nContent-Length: {length}\r\n\r\n");
            let parsed = parsed(&[both, body.clone()], 1 << 16).await;
            assert_eq!(parsed, ["/a ".to_owned(), format!("/b {body}")]);
        }
    }
}
